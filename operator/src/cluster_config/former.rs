//! Deletes what a cluster has left in its store under a former name or id: that name's configuration, and identities of
//! that id. They have no lease, and no other task looks at them.
//!
//! Clusters may share a store, so only a name and id count that one of our agents says it has had. Nothing goes while an operator
//! of the former name runs, and no identity goes while an address has it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kvstore::{Backend, Compare, Error, KeyValue, Op, Range, Txn, follow, list};
use model::{ClusterId, ClusterIdLayout, ClusterName};
use runtime::Backoff;
use tokio::sync::watch;
use wire::cluster_config::{self, ClusterConfig};
use wire::{Source, identity, ip};

/// The pause between two rounds. A round lists all addresses, and the agents of a large cluster take an hour to restart.
const PAUSE: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));

/// Sweeps while this operator leads and an agent names a former cluster, until nothing is left.
pub(super) async fn sweep(
    store: Arc<dyn Backend>,
    own: &ClusterName,
    config: ClusterConfig,
    mut leading: watch::Receiver<bool>,
) {
    let (mut follower, driver) = follow(Arc::clone(&store), wire::own::former_prefix(own));
    let sweep = async {
        while follower.next().await.is_some() {
            let mut pause = PAUSE;
            while leading.wait_for(|leads| *leads).await.is_ok() {
                match round(&*store, own, &config).await {
                    Ok(0) => break,
                    Ok(_) => {}
                    Err(error) => {
                        tracing::debug!(error = error.full(), "cannot look for keys of a former cluster name or id")
                    }
                }
                runtime::sleep(pause.next(1.0)).await;
            }
        }
    };
    tokio::select! {
        () = driver => {}
        () = sweep => {}
    }
}

/// Returns how many keys must wait.
async fn round(store: &dyn Backend, own: &ClusterName, config: &ClusterConfig) -> Result<usize, Error> {
    let prefix = wire::own::former_prefix(own);
    let named = list(store, prefix.clone(), 0).await?.kvs;
    let formers: BTreeSet<_> = named.iter().filter_map(|kv| wire::own::parse_former(split(kv, &prefix)?.1)).collect();
    let (mut waiting, mut ids) = (0, Vec::new());
    for (name, id) in formers {
        if name != *own {
            let operators = store.range(Range::prefix(format!("{}/", wire::own::leader_path(&name))).limit(1)).await?;
            if !operators.kvs.is_empty() {
                waiting += 1;
                continue;
            }
            let key = cluster_config::key(&name);
            // The mirror writes the configurations of other clusters here, too.
            let is_ours = |kv: &KeyValue| {
                kv.key == key
                    && kv.lease.is_none()
                    && cluster_config::decode(&key, &kv.value).is_ok_and(|it| !it.cached)
            };
            for kv in list(store, key.clone(), 0).await?.kvs.into_iter().filter(is_ours) {
                waiting += usize::from(!delete(store, &kv).await?);
            }
        }
        ids.extend(ClusterId::try_new(id).ok().filter(|id| *id != config.id));
    }

    let Some(layout) = ClusterIdLayout::try_new(config.max_connected_clusters).ok().filter(|_| !ids.is_empty()) else {
        return Ok(waiting);
    };
    let (identities, addresses) = (identity::id_prefix(Source::State), ip::prefix(Source::State));
    let of_former = |kv: KeyValue| {
        let (key, name) = split(&kv, &identities)?;
        let number = identity::parse_number(key, name).ok()?;
        (!number.is_reserved() && ids.iter().any(|id| layout.owns(*id, number))).then_some((number, kv))
    };
    let left: Vec<_> = list(store, identities.clone(), 0).await?.kvs.into_iter().filter_map(of_former).collect();
    if !left.is_empty() {
        let claim = |kv: &KeyValue| split(kv, &addresses).and_then(|(key, name)| ip::claim(key, name, &kv.value).ok());
        let claims = list(store, addresses.clone(), 0).await?.kvs;
        let used: BTreeSet<_> = claims.iter().filter_map(claim).map(|(_, number)| number).collect();
        for (number, kv) in left {
            waiting += usize::from(used.contains(&number) || !delete(store, &kv).await?);
        }
    }
    Ok(waiting)
}

/// A key, and what follows the prefix.
fn split<'a>(kv: &'a KeyValue, prefix: &str) -> Option<(&'a str, &'a str)> {
    let key = std::str::from_utf8(&kv.key).ok()?;
    Some((key, key.strip_prefix(prefix)?))
}

/// Deletes a key unless it has changed.
async fn delete(store: &dyn Backend, kv: &KeyValue) -> Result<bool, Error> {
    let delete = Txn::when([Compare::ModRevision(kv.key.clone(), kv.mod_revision)]).then([Op::delete(kv.key.clone())]);
    let is_deleted = store.txn(delete).await?.succeeded;
    if is_deleted {
        tracing::info!(key = %String::from_utf8_lossy(&kv.key), "deleted a key of the cluster's former name or id");
    }
    Ok(is_deleted)
}

#[cfg(test)]
mod tests {
    use kvstore::fake::Fake;

    use super::*;

    #[tokio::test]
    async fn only_what_nobody_uses_any_more_is_deleted() {
        let store = Fake::new();
        let (leader, address) = ("causeway/v1/old/leader/1", "cilium/state/ip/v1/default/10.0.0.1");
        let [former, mirrored, neighbour, own] =
            ["old", "west", "north", "new"].map(|name| format!("cilium/cluster-config/{name}"));
        let [used, current, neighbours] =
            [65_800, 131_100, 262_200].map(|number| format!("cilium/state/identities/v1/id/{number}"));
        for (key, value) in [
            (leader, ""),
            ("causeway/v1/new/former/old/1/node-1", ""),
            (&neighbour, r#"{"id":4}"#),
            (&neighbours, "k8s:app=web;"),
            (address, r#"{"IP":"10.0.0.1","ID":65800}"#),
            (&former, r#"{"id":1}"#),
            (&mirrored, r#"{"id":3,"capabilities":{"cached":true}}"#),
            (&own, r#"{"id":2}"#),
            (&used, "k8s:app=web;"),
            (&current, "k8s:app=web;"),
        ] {
            store.put(key.to_owned().into(), value.into(), None).await.unwrap();
        }
        let config =
            ClusterConfig { id: ClusterId::try_new(2).unwrap(), max_connected_clusters: 255, ..Default::default() };
        let round = async || round(&store, &"new".parse().unwrap(), &config).await.unwrap();
        for key in [leader, address] {
            assert_eq!(round().await, 1, "it waits for {key}");
            assert!(!list(&store, used.clone(), 0).await.unwrap().kvs.is_empty(), "{key} is still there");
            store.delete(key.into()).await.unwrap();
        }
        assert_eq!(round().await, 0);
        let left: Vec<_> = list(&store, "cilium/", 0).await.unwrap().kvs.into_iter().map(|kv| kv.key).collect();
        assert_eq!(left, [own, neighbour, mirrored, current, neighbours]);
    }
}
