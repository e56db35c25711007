//! Keeps namespaces private by default if the operator of any server says so. Servers have their own files, and any of them may lead.
//!
//! Each such operator has a key without a lease, which holds also while it is down. It deletes the key when it starts without the option.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kvstore::{Backend, Event, Following};
use model::ClusterName;
use statedb::Writer;
use tables::Alarm;
use tokio::sync::watch;

const ALARM: &str = "operator/private-by-default";
const RETRY: Duration = Duration::from_secs(1);

pub(crate) struct Inputs {
    pub(crate) store: Arc<dyn Backend>,
    pub(crate) cluster: ClusterName,
    pub(crate) host: String,
    /// This operator's option.
    pub(crate) is_global: bool,
    /// Gets what holds for the cluster.
    pub(crate) global_by_default: watch::Sender<Option<bool>>,
    pub(crate) alarms: Writer<Alarm>,
}

/// Runs until dropped.
pub(crate) async fn keep(inputs: Inputs) {
    let prefix = wire::own::private_by_default_prefix(&inputs.cluster);
    let own_key = format!("{prefix}{}", inputs.host);
    let mut following = Following::new(Arc::clone(&inputs.store), prefix.clone());
    let mut keys = BTreeSet::new();
    let mut is_listed = false;
    loop {
        for event in following.next().await {
            match event {
                Event::Created(kv) | Event::Modified(kv) => {
                    _ = keys.insert(String::from_utf8_lossy(&kv.key).into_owned())
                }
                Event::Deleted { key, .. } => _ = keys.remove(&*String::from_utf8_lossy(&key)),
                Event::ListDone => is_listed = true,
                // A store that was replaced may lack it.
                Event::StoreUnknown if !inputs.is_global => _ = keys.remove(&own_key),
                _ => {}
            }
        }
        if !is_listed {
            continue;
        }
        let others = keys.iter().filter(|key| **key != own_key).filter_map(|key| key.strip_prefix(&prefix));
        inputs.announce(&Vec::from_iter(others), &prefix);
        if keys.contains(&own_key) == inputs.is_global {
            inputs.write(&own_key).await;
        }
    }
}

impl Inputs {
    fn announce(&self, private_hosts: &[&str], prefix: &str) {
        let now = Some(self.is_global && private_hosts.is_empty());
        self.global_by_default.send_if_modified(|known| std::mem::replace(known, now) != now);
        if self.is_global && !private_hosts.is_empty() {
            let message = format!(
                "only annotated namespaces are exported, because the operator of {} has \
                 clustermesh-default-global-namespace: false. Give all servers the same in operator.yaml; for one that is \
                 gone, run `causeway kvstore delete {prefix}HOST`",
                runtime::printable(&private_hosts.join(", "))
            );
            self.alarms.upsert(Alarm::notice(ALARM, message));
        } else {
            self.alarms.delete(&ALARM.into());
        }
    }

    async fn write(&self, key: &str) {
        loop {
            let written = match self.is_global {
                true => self.store.delete(key.to_owned().into()).await.map(drop),
                false => self.store.put(key.to_owned().into(), "".into(), None).await.map(drop),
            };
            let Err(error) = written else { return };
            tracing::warn!(key, error = error.full(), "cannot tell the other operators which namespaces are global");
            runtime::sleep(RETRY).await;
        }
    }
}
