//! Raises alarms for services that need a cluster IP but have none, and therefore cannot be reached.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::ServiceName;
use statedb::{Reader, Row, Snapshot, Writer};
use tables::{Alarm, ServiceAddresses, ServiceRow};

/// A running operator assigns an address within one second. After this time, probably none is running.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The probable cause if the store has been read. The same text is used for all services, so it names none.
const NOT_GIVEN: &str = "no operator gave an address to it. Check that one runs, that its --k8s-manifests has the Service, and that \
                         its log names no full range; or write a clusterIP into the Service";

/// The cause if the store has not been read.
const NOT_READ: &str =
    "the store has its address, and was not read since this agent started: see KVStore in the status";

/// The services without an address, and since when each lacks one.
#[derive(Debug, Default)]
struct Waiting(BTreeMap<ServiceName, Instant>);

/// The services that need an address and have none.
pub(crate) fn lacking<'a>(
    services: &'a Snapshot<ServiceRow>,
    addresses: &'a Snapshot<ServiceAddresses>,
) -> impl Iterator<Item = ServiceName> + 'a {
    let lacks = |row: &ServiceRow| addresses.get(&row.key()).is_none_or(|given| given.ips.is_empty());
    services.iter().filter(move |row| row.service.wants_address() && lacks(row)).map(|row| row.key())
}

/// Updates the alarms; runs until the future is dropped.
pub(crate) async fn run(services: Reader<ServiceRow>, addresses: Reader<ServiceAddresses>, alarms: Writer<Alarm>) {
    let (mut services_changed, mut addresses_changed) = (services.watch(), addresses.watch());
    let mut waiting = Waiting::default();
    let mut alarmed: BTreeSet<Arc<str>> = BTreeSet::new();
    loop {
        let now = runtime::now();
        let given = addresses.snapshot();
        let late = waiting.handle(now, lacking(&services.snapshot(), &given));
        let cause = if given.is_initialised() { NOT_GIVEN } else { NOT_READ };
        let due: BTreeMap<Arc<str>, Alarm> = late.iter().map(|name| alarm(name, cause)).collect();
        alarms.write(|txn| {
            for gone in alarmed.iter().filter(|name| !due.contains_key(*name)) {
                txn.delete(gone);
            }
            alarmed = due.keys().cloned().collect();
            for alarm in due.into_values() {
                txn.upsert(alarm);
            }
        });
        tokio::select! {
            () = services_changed.changed() => {}
            () = addresses_changed.changed() => {}
            () = runtime::sleep_until(waiting.poll_timeout(now)) => {}
        }
    }
}

fn alarm(name: &ServiceName, cause: &'static str) -> (Arc<str>, Alarm) {
    let message = format!("service {name} has no address, so nobody reaches it: {cause}");
    let alarm = Alarm::new(format!("services/{name}/no-address"), message).with_cause(cause);
    (Arc::clone(&alarm.name), alarm)
}

// === impl Waiting ===

impl Waiting {
    /// Updates the services without an address. Returns those that have waited longer than [`TIMEOUT`].
    fn handle(&mut self, now: Instant, lacking: impl Iterator<Item = ServiceName>) -> Vec<ServiceName> {
        let mut before = std::mem::take(&mut self.0);
        self.0 = lacking.map(|name| (name.clone(), before.remove(&name).unwrap_or(now))).collect();
        let is_late = |since: &Instant| now.saturating_duration_since(*since) >= TIMEOUT;
        self.0.iter().filter(|(_, since)| is_late(since)).map(|(name, _)| name.clone()).collect()
    }

    /// The time at which the next service reaches [`TIMEOUT`].
    fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        self.0.values().map(|since| *since + TIMEOUT).filter(|at| *at > now).min()
    }
}

#[cfg(test)]
mod tests {
    use statedb::table;

    use super::*;
    use crate::balance::tests::service;

    #[tokio::test(start_paused = true)]
    async fn a_service_that_nobody_gives_an_address_is_an_alarm_until_it_has_one() {
        let ((services, rows), (addresses, given)) = (table::<ServiceRow>(), table::<ServiceAddresses>());
        let (alarms, alarmed) = table::<Alarm>();
        let store = addresses.announce("kvstore");
        services.upsert(service("shop/web", None));
        services.upsert(service("shop/cart", Some("10.96.0.9")));
        let story = async {
            runtime::sleep(TIMEOUT - Duration::from_secs(1)).await;
            assert!(alarmed.snapshot().is_empty(), "an operator may be at work on it");
            runtime::sleep(Duration::from_secs(2)).await;
            let alarm =
                |part: &'static str| alarmed.wait_for(move |rows| rows.len() == 1 && rows.text().contains(part));
            alarm("service shop/web has no address, so nobody reaches it: the store has its address").await;
            store.done();
            alarm("no operator gave an address to it").await;
            let (cluster, ips) = ("east".parse().unwrap(), vec!["172.30.179.96".parse().unwrap()]);
            addresses.upsert(ServiceAddresses { cluster, service: "shop/web".parse().unwrap(), ips });
            alarmed.wait_for(Snapshot::is_empty).await;
        };
        tokio::select! {
            () = run(rows.clone(), given.clone(), alarms) => panic!("it ended"),
            done = tokio::time::timeout(Duration::from_secs(60), story) => done.unwrap(),
        }
    }
}
