//! Keeps node ports and addresses of load balancers in the store, for Services from a directory.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvstore::{Backend, Compare, Error, Op, Txn, list};
use model::{Assigned, ClusterName, Service, ServiceName};
use wire::own;

use super::Objects;
use crate::database::Tables;

/// How often to look although no object has changed: somebody may have deleted keys.
const EVERY: Duration = Duration::from_secs(10);
const AGAIN: Duration = Duration::from_secs(1);
/// How long a Service that is gone keeps what it had. It may only be moving to another file.
const RELEASE_DELAY: Duration = Duration::from_secs(10);

struct Assigner<'a> {
    store: &'a dyn Backend,
    cluster: &'a ClusterName,
    objects: Objects<'a>,
    /// The last decision, which a store that lost its keys gets back.
    last: BTreeMap<ServiceName, Assigned>,
    gone_since: BTreeMap<ServiceName, Instant>,
}

/// Runs until the future is dropped.
pub(crate) async fn run(store: &dyn Backend, cluster: &ClusterName, tables: &Tables) {
    let objects = Objects::read(tables).await;
    let mut assigner = Assigner { store, cluster, objects, last: BTreeMap::new(), gone_since: BTreeMap::new() };
    loop {
        let is_done = assigner.turn().await.unwrap_or_else(|error| {
            tracing::warn!(error = error.full(), "cannot hand out node ports and addresses of load balancers");
            false
        });
        tokio::select! {
            () = assigner.objects.changed() => {}
            () = runtime::sleep(if is_done { EVERY } else { AGAIN }) => {}
        }
    }
}

impl Assigner<'_> {
    /// Decides once, and writes the result. Returns false if another operator has written meanwhile.
    async fn turn(&mut self) -> Result<bool, Error> {
        let (prefix, turn_key) =
            (own::service_exposures_prefix(self.cluster), Bytes::from(own::exposure_turn_key(self.cluster)));
        let keys = list(self.store, own::exposure_prefix(self.cluster), 0).await?.kvs;
        let mut turn = keys.iter().find(|kv| kv.key == turn_key).map_or(0, |kv| kv.mod_revision);
        let read = |kv: &kvstore::KeyValue| {
            let key = std::str::from_utf8(&kv.key).ok()?;
            Some((key.strip_prefix(&prefix)?.parse().ok()?, own::decode_service_exposure(key, &kv.value).ok()?))
        };
        let stored: BTreeMap<ServiceName, Assigned> = keys.iter().filter_map(read).collect();
        let wanted = self.decide(&stored);

        let deletes =
            stored.keys().filter(|name| !wanted.contains_key(name)).map(|name| Op::delete(format!("{prefix}{name}")));
        let changed = wanted.iter().filter(|(name, assigned)| stored.get(name) != Some(assigned));
        let puts = changed
            .map(|(name, assigned)| Op::put(format!("{prefix}{name}"), own::encode_service_exposure(assigned), None));
        // One by one, because agents take many deletes at one revision for a loss.
        for op in deletes.chain(puts).collect::<Vec<_>>() {
            let txn = Txn::when([Compare::ModRevision(turn_key.clone(), turn)])
                .then([op, Op::put(turn_key.clone(), "", None)]);
            let done = self.store.txn(txn).await?;
            if !done.succeeded {
                return Ok(false);
            }
            turn = done.header.revision;
        }
        self.last = wanted;
        Ok(true)
    }

    fn decide(&mut self, stored: &BTreeMap<ServiceName, Assigned>) -> BTreeMap<ServiceName, Assigned> {
        let (rows, now) = (self.objects.tables.services.read.snapshot(), runtime::now());
        let mut held = self.last.clone();
        held.extend(stored.clone());
        let mut services: Vec<_> =
            rows.iter().map(|row| (&*row.service, held.remove(&row.service.name).unwrap_or_default())).collect();

        // What is left belongs to Services that are gone.
        let may_lack_some = self.objects.may_lack_some();
        self.gone_since.retain(|name, _| held.contains_key(name) && !may_lack_some);
        held.retain(|name, _| now < *self.gone_since.entry(name.clone()).or_insert(now) + RELEASE_DELAY);

        let held_back: Vec<_> = held.values().flat_map(|gone| gone.load_balancer_ips.clone()).collect();
        self.objects.assign_ips(
            &mut services,
            |service: &Service| service.traits.exposure.wants_balancer_ips(),
            &held_back,
        );
        ipam::assign_node_ports(&mut services, held.values().flat_map(Assigned::ports).collect());
        services.retain(|(_, assigned)| *assigned != Assigned::default());
        held.extend(services.into_iter().map(|(service, assigned)| (service.name.clone(), assigned)));
        held
    }
}
