//! Gives addresses to Services whose objects have none.
//!
//! ```text
//!   services (k8s) ──> leader: ServiceAllocator decides ──one transaction──> services/addresses/<service> ──> agents
//! ```
//! Each transaction requires that no address was given out since the decision (`services/turn`),
//! as for ranges of pod addresses.
//!
//! Objects from a Kubernetes API server already contain their addresses, so they get none here.

mod alarms;
mod options;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ipam::{ServiceAllocator, ServiceDecision, ServiceState};
use kvstore::{Backend, Compare, Error, Op, Txn, list};
use model::{ClusterName, Families, Prefix, Source};
use statedb::{Reader, Row, Snapshot, Writer};
use tables::{Alarm, IpPool, NodeRow, ServiceRow};
use wire::own;

pub use options::ServiceRanges;

/// How often to look at the store although no object has changed: released addresses may be free again, and
/// somebody may have deleted keys.
const EVERY: Duration = Duration::from_secs(30);

/// The delay after the store did not answer, another operator decided at the same time, or work is left.
const AGAIN: Duration = Duration::from_secs(1);

/// The delay from a change to the next look, so that many changes need only one list.
const BURST: Duration = Duration::from_millis(200);

/// Services per transaction, with one operation each; etcd allows 128. Also, how many Services lose their addresses
/// before new ones are given out again.
const BATCH: usize = 100;

#[derive(Clone)]
pub(crate) struct Inputs {
    pub(crate) store: Arc<dyn Backend>,
    pub(crate) cluster: ClusterName,
    pub(crate) ranges: ServiceRanges,
    /// The ranges of pod addresses from the options.
    pub(crate) pod_ranges: Vec<Prefix>,
    /// The ranges of pod addresses from CiliumPodIPPool objects.
    pub(crate) ip_pools: Reader<IpPool>,
    pub(crate) services: Reader<ServiceRow>,
    pub(crate) nodes: Reader<NodeRow>,
    pub(crate) alarms: Writer<Alarm>,
}

/// Runs until the future is dropped.
pub(crate) async fn run(inputs: Inputs) {
    let services = inputs.services.clone();
    services.wait_for(Snapshot::is_initialised).await;
    inputs.nodes.wait_for(Snapshot::is_initialised).await;
    let (mut service_changes, mut node_changes) = (services.watch(), inputs.nodes.watch());
    let mut handout = ServiceAllocator::default();
    loop {
        let pause = match inputs.turn(&mut handout, &services.snapshot()).await {
            Ok(true) => EVERY,
            Ok(false) => AGAIN,
            Err(error) => {
                tracing::warn!(error = error.full(), "cannot hand out service addresses");
                AGAIN
            }
        };
        tokio::select! {
            () = service_changes.changed() => runtime::sleep(BURST).await,
            () = node_changes.changed() => runtime::sleep(BURST).await,
            () = runtime::sleep(pause) => {}
        }
    }
}

// === impl Inputs ===

impl Inputs {
    /// Decides once and writes the result. Returns false if work is left, or if another
    /// operator decided at the same time.
    async fn turn(&self, handout: &mut ServiceAllocator, services: &Snapshot<ServiceRow>) -> Result<bool, Error> {
        let Some(mut seen) = self.objects(services) else { return Ok(true) };
        let mut turn = self.look(&mut seen).await?;
        let decisions = handout.plan(runtime::now(), &seen);
        alarms::say(&self.alarms, &decisions, &seen.ranges);
        let writes = decisions.iter().filter_map(|decision| Some((decision, self.write(decision)?)));
        let is_new = |(decision, _): &(&ServiceDecision, Op)| matches!(decision, ServiceDecision::Assign(..));
        let (given, freed): (Vec<_>, Vec<_>) = writes.partition(is_new);
        let turn_key: Bytes = own::services_turn_key(&self.cluster).into();
        // One delete per transaction: agents take many deletes at one revision for data loss,
        // keep the rows, and raise an alarm.
        for batch in given.chunks(BATCH).chain(freed.chunks(1).take(BATCH)) {
            let compare = match turn {
                Some(revision) => Compare::ModRevision(turn_key.clone(), revision),
                None => Compare::Version(turn_key.clone(), 0),
            };
            let ops = batch.iter().map(|(_, op)| op.clone()).chain([Op::put(turn_key.clone(), "", None)]);
            let done = self.store.txn(Txn::when([compare]).then(ops)).await?;
            if !done.succeeded {
                return Ok(false);
            }
            turn = Some(done.header.revision);
            for (decision, _) in batch {
                tracing::info!("service addresses: {decision}");
            }
        }
        Ok(freed.len() <= BATCH)
    }

    fn write(&self, decision: &ServiceDecision) -> Option<Op> {
        match decision {
            ServiceDecision::Assign(name, ips) => {
                let value = own::encode_service_addresses(ips);
                Some(Op::put(own::service_addresses_key(&self.cluster, name), value, None))
            }
            ServiceDecision::Release(name) => Some(Op::delete(own::service_addresses_key(&self.cluster, name))),
            ServiceDecision::Lacks(..) | ServiceDecision::Outside(..) | ServiceDecision::Shared(..) => None,
        }
    }

    /// Reads objects and nodes. `None` while no node has pod addresses: it is not known yet
    /// of which families they will be.
    fn objects(&self, services: &Snapshot<ServiceRow>) -> Option<ServiceState> {
        let nodes = self.nodes.snapshot();
        let ours = || nodes.iter().filter(|row| row.node.cluster == self.cluster && row.node.source == Source::Kvstore);
        let pods: Vec<Prefix> = ours().flat_map(|row| row.node.pod_cidrs().collect::<Vec<_>>()).collect();
        let has = |ipv4| pods.iter().any(|range| range.is_ipv4() == ipv4);
        let ranges = self.ranges.in_force(Families { ipv4: has(true), ipv6: has(false) });
        if pods.is_empty() {
            return None;
        }
        let of_family = |ipv4| ranges.iter().any(|range| range.prefix().is_ipv4() == ipv4);
        let cluster = Families { ipv4: of_family(true), ipv6: of_family(false) };
        let pools = self.ip_pools.snapshot();
        let pools = pools.iter().flat_map(|pool| pool.ipv4.iter().chain(&pool.ipv6)).flat_map(|ranges| &ranges.cidrs);
        let hosts = ours().flat_map(|row| row.node.addresses.iter().map(|address| Prefix::host(address.ip)));
        let wanting = services.iter().filter(|row| row.service.wants_address());
        Some(ServiceState {
            services: services.iter().map(|row| row.key()).collect(),
            wanting: wanting.map(|row| (row.key(), row.service.address_families(cluster))).collect(),
            // Alarms of the crate `k8s`: an object was refused, or a directory cannot be read. Notices do not count,
            // because their objects are in use.
            incomplete: self
                .alarms
                .reader()
                .snapshot()
                .iter()
                .any(|alarm| alarm.degrades && alarm.name.starts_with("k8s/")),
            written: services.iter().flat_map(|row| row.service.cluster_ips.clone()).collect::<BTreeSet<_>>(),
            in_use: pods.iter().chain(&self.pod_ranges).chain(pools).copied().chain(hosts).collect(),
            ranges,
            ..ServiceState::default()
        })
    }

    /// Adds the addresses in the store, all at one revision. Returns the revision at which
    /// an address was last given out.
    async fn look(&self, seen: &mut ServiceState) -> Result<Option<i64>, Error> {
        let listed = list(&*self.store, own::services_prefix(&self.cluster), 0).await?;
        (seen.cluster_id, seen.revision) = (listed.header.cluster_id, listed.header.revision);
        let (prefix, turn_key) = (own::service_addresses_prefix(&self.cluster), own::services_turn_key(&self.cluster));
        let mut turn = None;
        for kv in &listed.kvs {
            let Ok(key) = std::str::from_utf8(&kv.key) else { continue };
            if key == turn_key {
                turn = Some(kv.mod_revision);
            } else if let Some(service) = key.strip_prefix(&prefix).and_then(|name| name.parse().ok()) {
                let ips = own::decode_service_addresses(key, &kv.value).unwrap_or_else(|error| {
                    tracing::error!(%error, "cannot read the addresses of a service: it gets new ones");
                    Vec::new()
                });
                seen.assigned.insert(service, ips);
            }
        }
        Ok(turn)
    }
}
