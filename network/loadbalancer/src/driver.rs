//! The task that finds the backends of services without EndpointSlices, by their selectors.

use std::collections::BTreeSet;
use std::time::Duration;

use model::{ClusterName, IpEntry, ServiceName, Source};
use statedb::{Change, Initializer, Reader, Row, Writer};
use tables::{BackendSet, BackendSource, Identity, IpClaim, ServiceRow};

use crate::SelectorBackends;

/// The tables that [`run_selector_backends`] reads and writes, and its settings.
pub struct BackendInputs {
    /// Services.
    pub services: Reader<ServiceRow>,
    /// Addresses from the stores.
    pub ips: Reader<IpClaim>,
    /// Labels of identities.
    pub identities: Reader<Identity>,
    /// Receives the resulting backends. Also read, because services with EndpointSlices are skipped.
    pub backends: Writer<BackendSet>,
    /// Our own cluster. Addresses of other clusters are ignored.
    pub cluster: ClusterName,
    /// How long to wait for the store after a start before continuing without its addresses. `None` means forever. Use
    /// this if the result is written to a store, where readers would take a part of the backends for all of them.
    pub store_timeout: Option<Duration>,
}

/// Finds the backends of services without EndpointSlices; runs until the future is dropped.
pub fn run_selector_backends(tables: BackendInputs) -> impl Future<Output = ()> + Send + 'static {
    // Announce before the first await, so that nobody considers the table initialised before it is.
    let announced = tables.backends.announce("selector");
    select(tables, announced)
}

async fn select(tables: BackendInputs, announced: Initializer<BackendSet>) {
    let mut core = SelectorBackends::default();
    let mut services = tables.services.changes();
    let mut ips = tables.ips.changes();
    let mut identities = tables.identities.changes();
    let backends = tables.backends.reader();
    let mut slices = backends.changes();
    let mut announced = Some(announced);
    let grace = tables.store_timeout.map(|store_timeout| runtime::now() + store_timeout);
    loop {
        let mut look_at: BTreeSet<ServiceName> = BTreeSet::new();
        let (changed, all_services) = services.drain_with_snapshot();
        look_at.extend(changed.iter().map(|change| change.row().key()));
        let is_slice = |change: &Change<BackendSet>| change.row().source != BackendSource::Selector;
        look_at
            .extend(slices.drain().iter().filter(|change| is_slice(change)).map(|change| change.row().service.clone()));
        let held = backends.snapshot();
        for name in look_at {
            let key = name.to_string();
            let sliced = held.by("service", key.as_str()).any(|set| set.source != BackendSource::Selector);
            let service = all_services.get(&name).filter(|_| !sliced).map(|row| row.service.clone());
            core.handle_service(name, service);
        }
        let (known_changes, known) = identities.drain_with_snapshot();
        let (changed, all_ips) = ips.drain_with_snapshot();
        // Use addresses restored from disk until the store responds, so that services do not lose backends at a
        // restart.
        let own = |claim: &IpClaim| {
            claim.origin.cluster == tables.cluster && matches!(claim.origin.source, Source::Kvstore | Source::Restored)
        };
        let mut touched: BTreeSet<_> =
            changed.iter().map(Change::row).filter(|row| own(row)).map(|row| row.entry.prefix).collect();
        for change in &known_changes {
            touched.extend(all_ips.by("identity", change.row().id.get()).map(|row| row.entry.prefix));
        }
        for prefix in touched {
            let claims = all_ips.range(|(key, _)| key.cmp(&prefix)).filter(|row| own(row));
            let best = claims.max_by_key(|row| row.origin.source);
            // An identity that is deleted while an address has it was lost, and its users write it again.
            let labels =
                |entry: &IpEntry| known.get(&entry.identity).map(|it| it.labels.clone()).or_else(|| core.labels(entry));
            let entry = best.and_then(|row| Some((row.entry.clone(), labels(&row.entry)?)));
            core.handle_address(prefix, entry);
        }
        tables.backends.write(|txn| {
            for (name, set) in core.resolve() {
                match set {
                    Some(set) => drop(txn.upsert(set)),
                    None => drop(txn.delete(&(name, BackendSource::Selector))),
                }
            }
        });
        // Only wait for our own store, but for its whole list. Addresses restored from disk do not replace that list:
        // after a crash they lack the newest backends, which the kernel still serves.
        let answered = !all_ips.pending().chain(known.pending()).any(|source| source == tables::KVSTORE);
        let waited = grace.is_some_and(|grace| runtime::now() >= grace);
        if announced.is_some()
            && all_services.is_initialised()
            && (answered || waited)
            && let Some(announced) = announced.take()
        {
            announced.done();
        }
        tokio::select! {
            () = services.wait() => {}
            () = ips.wait() => {}
            () = identities.wait() => {}
            () = slices.wait() => {}
            () = runtime::sleep_until(grace), if announced.is_some() && !waited => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{NumericIdentity, TargetPort};
    use statedb::table;
    use tables::Origin;

    use super::*;
    use crate::selector_backends::tests::{address, service};

    /// Whether the backends are complete after one minute, while the store is still listing. There is one address, from
    /// the given source.
    async fn complete(source: Source, store_timeout: Option<Duration>) -> bool {
        let ((ips, ip_reader), (identities, identity_reader)) = (table(), table::<Identity>());
        let (backends, reader) = table();
        let _listing = (ips.announce(tables::KVSTORE), identities.announce(tables::KVSTORE));
        let cluster: ClusterName = "east".parse().unwrap();
        let entry = IpEntry::new("10.0.0.7/32".parse().unwrap(), NumericIdentity::new(65_600));
        ips.upsert(IpClaim { entry, origin: Origin::new(source, cluster.clone()) });
        let inputs = BackendInputs {
            services: table().1,
            ips: ip_reader,
            identities: identity_reader,
            backends,
            cluster,
            store_timeout,
        };
        let story = async {
            tokio::time::sleep(Duration::from_secs(60)).await;
            reader.snapshot().is_initialised()
        };
        tokio::select! {
            () = run_selector_backends(inputs) => unreachable!("it never ends"),
            complete = story => complete,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn neither_half_a_list_nor_the_copy_on_disk_is_all_backends() {
        assert!(!complete(Source::Kvstore, None).await, "an operator waits for the whole list");
        assert!(!complete(Source::Restored, None).await, "the copy may be older than the kernel's maps");
        assert!(complete(Source::Kvstore, Some(Duration::from_secs(10))).await, "an agent goes on in the end");
    }

    #[tokio::test(start_paused = true)]
    async fn a_backend_outlasts_its_identitys_key_and_not_another_identity() {
        let ((ips, ip_reader), (identities, identity_reader)) = (table(), table::<Identity>());
        let ((services, service_reader), (backends, reader)) = (table(), table::<BackendSet>());
        let cluster: ClusterName = "east".parse().unwrap();
        let origin = Origin::new(Source::Kvstore, cluster.clone());
        let (mut entry, labels) = address("shop", "cart").unwrap();
        services.upsert(ServiceRow { service: service(TargetPort::Number(80)) });
        identities.upsert(Identity { id: entry.identity, labels, origin: origin.clone(), create_revision: 1 });
        ips.upsert(IpClaim { entry: entry.clone(), origin: origin.clone() });
        let (services, store_timeout) = (service_reader, None);
        let inputs =
            BackendInputs { services, ips: ip_reader, identities: identity_reader, backends, cluster, store_timeout };
        let count = async || {
            tokio::time::sleep(Duration::from_secs(1)).await;
            reader.snapshot().iter().map(|set| set.backends.len()).sum::<usize>()
        };
        let story = async {
            assert_eq!(count().await, 1);
            identities.delete(&entry.identity);
            assert_eq!(count().await, 1);
            entry.identity = NumericIdentity::new(1001);
            ips.upsert(IpClaim { entry, origin });
            assert_eq!(count().await, 0);
        };
        tokio::select! { () = run_selector_backends(inputs) => unreachable!("it never ends"), () = story => {} }
    }
}
