//! Gives ranges of pod addresses to the nodes that ask for them: from one pool with `--ipam=cluster-pool`, and from
//! several with `--ipam=multi-pool`.
//!
//! ```text
//!   agent ──ipam/requests/<node> (leased)──> leader: RangeAllocator decides ──one transaction──> ipam/nodes/<node> ──> agent
//! ```
//! Each transaction requires that no range was given out since the decision (`ipam/turn`). So ranges never
//! overlap, even if two operators decide at the same time. Decisions need complete data: nodes and addresses
//! come from tables that were listed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ipam::{ClusterPool, InvalidClusterPool, RangeAllocator, RangeDecision, RangeState};
use kvstore::{Backend, Compare, Error, Op, Txn, list};
use model::{ClusterName, DEFAULT_POOL, IpFamily, NodeName, PodRange, Prefix, Source};
use statedb::{Reader, Writer};
use tables::{Alarm, Export, IpClaim, IpPool, NodeObject, NodeRow, PoolRanges, ServiceRow};
use wire::own;

/// How often to look for nodes that ask.
const EVERY: Duration = Duration::from_secs(2);

/// Nodes per transaction. Each needs at most two compares and one operation.
const BATCH: usize = 50;

#[derive(Clone)]
pub(crate) struct Inputs {
    pub(crate) store: Arc<dyn Backend>,
    pub(crate) cluster: ClusterName,
    /// The default pool, from the options.
    pub(crate) pools: Vec<ClusterPool>,
    /// It is part of the default pool while a node has a range of it.
    pub(crate) displaced_pool: Option<ClusterPool>,
    /// The pools of CiliumPodIPPool objects; `None` if they are not used.
    pub(crate) ip_pools: Option<Reader<IpPool>>,
    /// How long keys outlive their writer.
    pub(crate) lease_ttl: Duration,
    pub(crate) nodes: Reader<NodeRow>,
    /// The CiliumNode objects of an API server. A node keeps the ranges that its object has.
    pub(crate) cilium_nodes: Option<Reader<NodeObject>>,
    /// The Services of an API server, which gives them addresses without regard to our pools.
    pub(crate) services: Option<Reader<ServiceRow>>,
    pub(crate) ips: Reader<IpClaim>,
    pub(crate) alarms: Writer<Alarm>,
}

/// Runs until dropped. Does nothing without pools.
pub(crate) async fn run(inputs: Inputs) {
    if inputs.pools.is_empty() && inputs.ip_pools.is_none() {
        std::future::pending::<()>().await;
    }
    let mut handout = RangeAllocator::new(inputs.lease_ttl);
    loop {
        if let Some(pools) = &inputs.ip_pools {
            pools.wait_for(|rows| rows.is_initialised()).await;
        }
        if let Some(objects) = &inputs.cilium_nodes {
            objects.wait_for(|rows| rows.is_initialised()).await;
        }
        if let Some(services) = &inputs.services {
            services.wait_for(|rows| rows.is_initialised()).await;
        }
        let pools = inputs.pools();
        inputs.nodes.wait_for(|rows| rows.is_initialised()).await;
        inputs.ips.wait_for(|rows| rows.is_initialised()).await;
        if let Err(error) = inputs.turn(&mut handout, pools).await {
            tracing::warn!(error = error.full(), "cannot hand out pod address ranges");
        }
        runtime::sleep(EVERY).await;
    }
}

/// Agents that encrypt recognise the pods of unknown nodes by them.
pub(crate) fn export_pools(cluster: &ClusterName, pools: &[ClusterPool], exports: &Writer<Export>) {
    let ranges = pools.iter().flat_map(ClusterPool::ranges);
    let ranges: Vec<_> = ranges.map(|range| PodRange::new(DEFAULT_POOL, *range)).collect();
    if !ranges.is_empty() {
        let value = own::encode_ranges(&ranges).into();
        exports.upsert(Export { key: own::pod_pools_key(cluster).into(), value, leased: false });
    }
}

// === impl Inputs ===

impl Inputs {
    async fn turn(
        &self,
        handout: &mut RangeAllocator,
        mut pools: BTreeMap<Arc<str>, Vec<ClusterPool>>,
    ) -> Result<(), Error> {
        let (seen, turn) = self.look().await?;
        if let Some(pool) = self.displaced_pool.as_ref().filter(|pool| seen.has_range_of(pool)) {
            pools.entry(DEFAULT_POOL.into()).or_default().push(pool.clone());
        }
        handout.set_pools(pools);
        let decisions = handout.plan(runtime::now(), &seen);
        let full = |decision: &RangeDecision| match decision {
            RangeDecision::Full(node, pool) => Some(format!("{node} (pool {pool})")),
            _ => None,
        };
        self.say(&decisions.iter().filter_map(full).collect::<Vec<_>>());
        let batch = decisions.chunks(BATCH).next().unwrap_or_default();
        let turn_key: Bytes = own::ipam_turn_key(&self.cluster).into();
        let mut compares = vec![match turn {
            Some(revision) => Compare::ModRevision(turn_key.clone(), revision),
            None => Compare::Version(turn_key.clone(), 0),
        }];
        let mut ops = Vec::new();
        for decision in batch {
            match decision {
                RangeDecision::Assign(node, ranges) => {
                    ops.push(Op::put(own::ipam_node_key(&self.cluster, node), own::encode_ranges(ranges), None));
                }
                RangeDecision::Reclaim(node) => {
                    compares.push(Compare::Version(own::ipam_request_key(&self.cluster, node).into(), 0));
                    compares.push(Compare::Version(wire::node::key(&self.cluster, node).into(), 0));
                    ops.push(Op::delete(own::ipam_node_key(&self.cluster, node)));
                }
                RangeDecision::Full(..) => {}
            }
        }
        if seen.first_store.is_none() && !(ops.is_empty() && seen.assigned.is_empty()) {
            ops.push(Op::put(own::ipam_first_store_key(&self.cluster), format!("{:x}", seen.cluster_id), None));
        }
        if ops.is_empty() {
            return Ok(());
        }
        ops.push(Op::put(turn_key, "", None));
        if self.store.txn(Txn::when(compares).then(ops)).await?.succeeded {
            for decision in batch {
                tracing::info!("pod address ranges: {decision}");
            }
        }
        Ok(())
    }

    /// The requests and ranges in the store at one revision, and the revision at which a range was last given out.
    async fn look(&self) -> Result<(RangeState, Option<i64>), Error> {
        let listed = list(&*self.store, own::ipam_prefix(&self.cluster), 0).await?;
        let (requests, nodes) = (own::ipam_requests_prefix(&self.cluster), own::ipam_nodes_prefix(&self.cluster));
        let turn_key = own::ipam_turn_key(&self.cluster);
        let first_store_key = own::ipam_first_store_key(&self.cluster);
        let (cluster_id, revision) = (listed.header.cluster_id, listed.header.revision);
        let mut seen = RangeState { cluster_id, revision, ..RangeState::default() };
        let mut turn = None;
        for kv in &listed.kvs {
            let Ok(key) = std::str::from_utf8(&kv.key) else { continue };
            let name = |prefix: &str| key.strip_prefix(prefix).and_then(|name| NodeName::try_new(name).ok());
            if key == turn_key {
                turn = Some(kv.mod_revision);
            } else if key == first_store_key {
                seen.first_store = str::from_utf8(&kv.value).ok().and_then(|id| u64::from_str_radix(id, 16).ok());
            } else if let Some(node) = name(&requests) {
                seen.requests.insert(node, own::decode_demand(&kv.value));
            } else if let Some(node) = name(&nodes) {
                // Unreadable ranges count as none. Only ranges that the node publishes itself stay reserved for it.
                let ranges = own::decode_ranges(&kv.value).unwrap_or_else(|| {
                    tracing::error!(key, "cannot read the pod address ranges of a node");
                    Vec::new()
                });
                seen.assigned.insert(node, ranges);
            }
        }
        seen.published = self.published();
        seen.reserved = self.services_in_pool();
        let ours = |claim: &IpClaim| claim.origin.cluster == self.cluster;
        seen.addresses = self.ips.snapshot().iter().filter(|row| ours(row)).map(|row| row.entry.prefix).collect();
        Ok((seen, turn))
    }

    /// The cluster IPs that lie in the default pool. Later Services can still get the address of a pod, so they raise an alarm.
    fn services_in_pool(&self) -> Vec<Prefix> {
        let services = self.services.as_ref().map(Reader::snapshot);
        let addresses = services.iter().flat_map(|rows| rows.iter()).flat_map(|row| row.service.cluster_ips.clone());
        let is_in_pool =
            |address: &Prefix| self.pools.iter().flat_map(ClusterPool::ranges).any(|it| it.covers(*address));
        let found: Vec<Prefix> = addresses.map(Prefix::from).filter(is_in_pool).collect();
        match found.first() {
            None => drop(self.alarms.delete(&"ipam/services".into())),
            Some(address) => {
                let message = format!(
                    "the pool of pods overlaps the range of Services, such as {}: nodes get no range that has a Service now, \
                     but a later Service may hide a pod; choose another --cluster-pool-ipv4-cidr",
                    address.addr()
                );
                self.alarms.upsert(Alarm::notice("ipam/services", message));
            }
        }
        found
    }

    fn published(&self) -> BTreeMap<NodeName, Vec<Prefix>> {
        let rows = self.nodes.snapshot();
        let ours = rows.iter().filter(|row| row.node.cluster == self.cluster && row.node.source == Source::Kvstore);
        let objects = self.cilium_nodes.as_ref().map(Reader::snapshot);
        let objects = objects.iter().flat_map(|rows| rows.iter());
        let mut ranges: BTreeMap<_, _> =
            objects.map(|row| (row.name.clone(), [&row.pod_cidrs[..], &row.pool_cidrs].concat())).collect();
        // What a running agent says replaces what its object says.
        ranges.extend(ours.map(|row| (row.node.name.clone(), row.node.pod_cidrs().collect())));
        ranges
    }

    /// The pools by name. Invalid pools, and pools that share addresses with another one, are left
    /// out until somebody corrects them.
    fn pools(&self) -> BTreeMap<Arc<str>, Vec<ClusterPool>> {
        let mut pools: BTreeMap<Arc<str>, Vec<ClusterPool>> = BTreeMap::new();
        if !self.pools.is_empty() {
            pools.insert(DEFAULT_POOL.into(), self.pools.clone());
        }
        let mut problems = Vec::new();
        for row in self.ip_pools.iter().flat_map(|rows| rows.snapshot().iter().cloned().collect::<Vec<_>>()) {
            match families(&row) {
                _ if pools.contains_key(&row.name) => {
                    problems.push(format!("pool {} is already defined by the operator's options", row.name))
                }
                Err(error) => problems.push(format!("pool {}: {error}", row.name)),
                Ok(cut) => match pools.iter().find(|(_, other)| share_addresses(&cut, other)) {
                    Some((other, _)) => problems.push(format!("pool {} shares addresses with pool {other}", row.name)),
                    None => drop(pools.insert(Arc::clone(&row.name), cut)),
                },
            }
        }
        let name = || "ipam/pools".into();
        match problems.is_empty() {
            true => drop(self.alarms.delete(&name())),
            false => drop(self.alarms.upsert(Alarm::new(name(), problems.join("; ")))),
        }
        pools
    }

    fn say(&self, full: &[String]) {
        let name = || "ipam/cluster-pool".into();
        if full.is_empty() {
            self.alarms.delete(&name());
            return;
        }
        let message = format!(
            "no pod address range is left for {}: enlarge their pools (--cluster-pool-ipv4-cidr)",
            full.join(", ")
        );
        self.alarms.upsert(Alarm::new(name(), message));
        tracing::error!(nodes = full.join(", "), "no pod address range is left for these nodes");
    }
}

fn families(row: &IpPool) -> Result<Vec<ClusterPool>, InvalidClusterPool> {
    let cut = |(ranges, family): (&Option<PoolRanges>, IpFamily)| {
        let ranges = ranges.as_ref()?;
        Some(ClusterPool::try_new(ranges.cidrs.clone(), ranges.mask_size, family))
    };
    [&row.ipv4, &row.ipv6].into_iter().zip(IpFamily::ALL).filter_map(cut).collect()
}

fn share_addresses(one: &[ClusterPool], other: &[ClusterPool]) -> bool {
    let ranges = |pools: &[ClusterPool]| pools.iter().flat_map(|pool| pool.ranges().to_vec()).collect::<Vec<_>>();
    let others = ranges(other);
    ranges(one).iter().any(|range| others.iter().any(|theirs| theirs.covers(*range) || range.covers(*theirs)))
}
