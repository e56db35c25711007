//! Brings the kernel's maps to what the tables say: change by change, and by comparing everything at the start, after a
//! failure and on a timer.
//!
//! It holds no clock and no task; [`crate::driver`] does. Nothing is ever deleted from the kernel
//! because a table is not filled yet: a comparison prunes only tables whose sources have all
//! reported (invariant 4), a round deletes only what the table itself deleted.

mod resync;
mod strays;

use self::strays::Strays;
use crate::{
    conntrack,
    flows::{Crowded, FlowsOfEndpoints, Inspection},
    kernel::{Kernel, KernelError},
    nat,
    plan::{
        Op, apply,
        round::{Input, Planner},
    },
};
use model::{EndpointId, NumericIdentity};
use statedb::{Change, Changes, Reader, Snapshot, Writer};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
};
use tables::{Endpoint, EndpointState, Excess, Frontend, IpcacheRow, PolicyMapRow, PolicyProgress, Realized};

/// The tables it reads.
#[derive(Clone)]
pub struct Tables {
    pub endpoints: Reader<Endpoint>,
    pub ipcache: Reader<IpcacheRow>,
    pub policy: Reader<PolicyMapRow>,
    pub progress: Reader<PolicyProgress>,
    pub frontends: Reader<Frontend>,
}

/// Positions in the tables' changes.
pub(crate) struct Feeds {
    pub(crate) endpoints: Changes<Endpoint>,
    pub(crate) ipcache: Changes<IpcacheRow>,
    pub(crate) policy: Changes<PolicyMapRow>,
    pub(crate) frontends: Changes<Frontend>,
    pub(crate) progress: Changes<PolicyProgress>,
}

/// How the last round went.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Revisions of the tables that the kernel reflects.
    pub policy_revision: u64,
    pub ipcache_revision: u64,
    pub frontends_revision: u64,
    /// Policy sets that do not fit: their endpoints are locked down.
    pub overflowed: Vec<Overflow>,
    /// Endpoints that wait for their policy or their addresses.
    pub waiting: usize,
    /// Every table was compared with the kernel after its sources had all reported.
    pub pruned: bool,
    /// Why the last round failed.
    pub error: Option<String>,
    /// Collections of expired flows so far.
    pub gc: GcStatus,
    /// Maps of flows that are nearly full.
    pub crowded: Vec<Crowded>,
}

/// Collections of expired flows so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GcStatus {
    pub completed: u64,
    pub failed: u64,
    /// What the last one left and deleted.
    pub last: conntrack::Collected,
    pub last_nat: nat::NatCollected,
    /// How long the last one took.
    pub last_duration: std::time::Duration,
}

/// A policy set that does not fit its map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overflow {
    /// The identity whose endpoints are locked down.
    pub set: u32,
    /// In what its policy is too large.
    pub excess: Excess,
    /// Rows that fit.
    pub max: u32,
}

impl fmt::Display for Overflow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.set, self.excess.what(self.max))
    }
}

/// The reconciler of every map.
pub struct Reconciler<K> {
    kernel: K,
    pub(crate) feeds: Feeds,
    realized: Writer<Realized>,
    planner: Planner,
    /// Endpoints that wait for policy or addresses.
    waiting: BTreeSet<EndpointId>,
    /// Endpoints whose programs must be detached.
    leaving: BTreeMap<EndpointId, Endpoint>,
    /// Endpoints that are gone, with the addresses whose flows must be deleted before another endpoint gets them.
    with_flows: BTreeMap<EndpointId, Vec<IpAddr>>,
    /// The revision of the endpoints up to which their ways to egress gateways are in the kernel.
    egress_revision: u64,
    /// The kernel may differ from the plan: compare everything.
    dirty: bool,
    pruned: Pruned,
    strays: Strays,
    status: Status,
}

/// Which tables were compared after they were complete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Pruned {
    endpoints: bool,
    ipcache: bool,
    policy: bool,
    frontends: bool,
}

/// One version of each table.
struct Versions {
    endpoints: Snapshot<Endpoint>,
    ipcache: Snapshot<IpcacheRow>,
    policy: Snapshot<PolicyMapRow>,
    frontends: Snapshot<Frontend>,
    progress: PolicyProgress,
}

impl Versions {
    /// Why policy has given up a set.
    fn excess(&self, set: u32) -> Option<Excess> {
        self.policy.range(|key| key.set.get().cmp(&set)).next()?.excess
    }
}

impl<K: Kernel> Reconciler<K> {
    /// Starts with a comparison of everything.
    pub fn new(kernel: K, tables: &Tables, realized: Writer<Realized>) -> Self {
        let feeds = Feeds {
            endpoints: tables.endpoints.changes(),
            ipcache: tables.ipcache.changes(),
            policy: tables.policy.changes(),
            frontends: tables.frontends.changes(),
            progress: tables.progress.changes(),
        };
        Self {
            kernel,
            feeds,
            realized,
            planner: Planner::default(),
            waiting: BTreeSet::new(),
            leaving: BTreeMap::new(),
            with_flows: BTreeMap::new(),
            egress_revision: u64::MAX,
            dirty: true,
            pruned: Pruned::default(),
            strays: Strays::default(),
            status: Status::default(),
        }
    }

    /// Brings the kernel to what the tables say now.
    ///
    /// # Errors
    /// The first refusal of the kernel; the next call compares everything.
    pub fn round(&mut self) -> Result<&Status, KernelError> {
        self.round_without_flows()?;
        let Some(flows) = self.flows_to_delete() else { return Ok(&self.status) };
        flows.delete(&mut self.kernel)?;
        self.note_deleted(&flows);
        self.round_without_flows()
    }

    /// The same, but leaves [`Self::flows_to_delete`] to the caller.
    pub(crate) fn round_without_flows(&mut self) -> Result<&Status, KernelError> {
        let result = self.try_round();
        self.status.waiting = self.waiting.len();
        match result {
            Ok(()) => {
                self.status.error = None;
                Ok(&self.status)
            }
            Err(error) => {
                self.dirty = true;
                self.status.error = Some(error.to_string());
                Err(error)
            }
        }
    }

    pub(crate) fn flows_to_delete(&self) -> Option<FlowsOfEndpoints> {
        (!self.with_flows.is_empty()).then(|| FlowsOfEndpoints(self.with_flows.clone()))
    }

    pub(crate) fn note_deleted(&mut self, flows: &FlowsOfEndpoints) {
        for id in flows.0.keys() {
            self.with_flows.remove(id);
            self.realized.delete(id);
        }
    }

    /// From now on, an endpoint does not start before its row's revision has been named here.
    pub fn set_egress_revision(&mut self, revision: u64) {
        self.egress_revision = revision;
    }

    /// The next round compares everything.
    pub fn compare_next(&mut self) {
        self.dirty = true;
    }

    pub fn status(&self) -> &Status {
        &self.status
    }

    /// `None`: it failed.
    pub(crate) fn note_inspection(&mut self, inspection: Option<Inspection>) {
        let gc = &mut self.status.gc;
        let Some(Inspection { collected, crowded, took, .. }) = inspection else { return gc.failed += 1 };
        if let Some(collected) = collected {
            (gc.completed, (gc.last, gc.last_nat), gc.last_duration) = (gc.completed + 1, collected, took);
        }
        self.status.crowded = crowded;
    }

    /// The host's ends of the endpoints that run.
    pub(crate) fn interfaces(&self) -> impl Iterator<Item = &str> {
        self.planner.running.values().map(|running| &*running.row.host_ifname)
    }

    pub fn kernel(&mut self) -> &mut K {
        &mut self.kernel
    }

    /// Stops; the kernel stays as it is.
    pub fn into_kernel(self) -> K {
        self.kernel
    }

    fn try_round(&mut self) -> Result<(), KernelError> {
        // Progress is read first, so that the policy revision that it names is among the changes that are read below.
        let (_, progress) = self.feeds.progress.drain_with_snapshot();
        let policy_before = self.feeds.policy.drain();
        let (ipcache_changes, ipcache) = self.feeds.ipcache.drain_with_snapshot();
        let (policy_after, policy) = self.feeds.policy.drain_with_snapshot();
        let (frontend_changes, frontends) = self.feeds.frontends.drain_with_snapshot();
        let (endpoint_changes, endpoints) = self.feeds.endpoints.drain_with_snapshot();
        let versions = Versions {
            endpoints,
            ipcache,
            policy,
            frontends,
            progress: progress.get(&()).map_or_else(PolicyProgress::default, |row| (**row).clone()),
        };
        let complete = Pruned {
            endpoints: versions.endpoints.is_initialised(),
            ipcache: versions.ipcache.is_initialised(),
            policy: versions.policy.is_initialised(),
            frontends: versions.frontends.is_initialised(),
        };
        // Removed endpoints are detached first: nothing else depends on them.
        for change in &endpoint_changes {
            self.note_endpoint(change);
        }
        self.remove_leaving()?;
        if self.dirty {
            self.resync(&versions, complete)?;
            self.dirty = false;
        } else {
            self.strays.claim(&ipcache_changes);
            let input = Input { policy_before, ipcache: ipcache_changes, policy_after, frontends: frontend_changes };
            let round = self.planner.round(input, &versions.policy);
            for error in round.errors {
                tracing::error!(%error, "service is not in the datapath");
            }
            self.apply(round.grow, &versions)?;
            for set in round.recheck {
                self.resync_set(set, &versions)?;
            }
            self.run_waiting(&versions)?;
            self.apply(round.shrink, &versions)?;
            if complete != self.pruned {
                self.prune(&versions, complete)?;
            }
        }
        if complete.policy && complete.endpoints && self.waiting.is_empty() {
            let left = self.planner.drop_left(&versions.policy);
            apply(&mut self.kernel, left)?;
        }
        self.pruned = complete;
        self.status.overflowed = self.overflows(&versions);
        self.status.policy_revision = versions.policy.revision();
        self.status.ipcache_revision = versions.ipcache.revision();
        self.status.frontends_revision = versions.frontends.revision();
        self.status.pruned = complete == Pruned { endpoints: true, ipcache: true, policy: true, frontends: true };
        Ok(())
    }

    /// Applies a plan. When a policy set has no room, its endpoints are locked down and everything else is compared.
    fn apply(&mut self, plan: Vec<Op>, versions: &Versions) -> Result<(), KernelError> {
        match apply(&mut self.kernel, plan) {
            Err(KernelError::Full { map: crate::MapId::PolicySet(set) }) => {
                self.overflow(set)?;
                self.resync(versions, self.pruned)
            }
            other => other,
        }
    }

    fn overflow(&mut self, set: u32) -> Result<(), KernelError> {
        tracing::error!(set, "policy does not fit its map: all traffic of its endpoints is denied");
        let ops = self.planner.set_overflowed(set, true);
        apply(&mut self.kernel, ops)
    }

    fn overflows(&self, versions: &Versions) -> Vec<Overflow> {
        let overflow = |set: &u32| {
            // The kernel may have refused a set that policy lets pass: an earlier agent has made its map smaller.
            let rows = || Excess::Rows(versions.policy.range(|key| key.set.get().cmp(set)).count() as u32);
            Overflow { set: *set, excess: versions.excess(*set).unwrap_or_else(rows), max: self.kernel.policy_max() }
        };
        self.planner.overflowed.iter().map(overflow).collect()
    }

    fn note_endpoint(&mut self, change: &Change<Endpoint>) {
        let row = change.row();
        let leaves = matches!(change, Change::Delete(_)) || row.state == EndpointState::Disconnecting;
        if leaves {
            self.waiting.remove(&row.id);
            self.leaving.insert(row.id, (**row).clone());
            return;
        }
        let runs = self.planner.running.get(&row.id.0);
        let same = runs.is_some_and(|runs| {
            Some(runs.identity) == row.identity.map(NumericIdentity::get)
                && runs.row.host_ifindex == row.host_ifindex
                && runs.row.ips().eq(row.ips())
                && (runs.row.mac, runs.row.host_mac) == (row.mac, row.host_mac)
        });
        if !same {
            self.waiting.insert(row.id);
        }
    }

    /// Detaches the programs, and deletes the rows.
    fn remove_leaving(&mut self) -> Result<(), KernelError> {
        for row in self.leaving.values() {
            self.kernel.detach(&row.host_ifname)?;
            let ops = self.planner.stop(row);
            apply(&mut self.kernel, ops)?;
        }
        for (id, row) in std::mem::take(&mut self.leaving) {
            self.with_flows.entry(id).or_insert_with(|| row.ips().collect());
        }
        Ok(())
    }

    /// Starts every waiting endpoint whose policy and addresses are in the kernel.
    fn run_waiting(&mut self, versions: &Versions) -> Result<(), KernelError> {
        for id in self.waiting.clone() {
            let Some(row) = versions.endpoints.get(&id) else {
                self.waiting.remove(&id);
                continue;
            };
            let Some(identity) = row.identity else { continue };
            let known = versions.progress.endpoints.min(self.egress_revision) >= row.revision();
            let inherits =
                self.with_flows.iter().any(|(gone, ips)| *gone == id || row.ips().any(|ip| ips.contains(&ip)));
            let addressed =
                row.ips().all(|ip| versions.ipcache.get(&ip.into()).is_some_and(|claim| claim.identity == identity));
            if !known || inherits || !addressed || row.host_ifindex == 0 {
                continue;
            }
            let ops = self.planner.run(row, identity.get());
            apply(&mut self.kernel, ops)?;
            self.kernel.attach(&row.host_ifname, row.host_ifindex)?;
            self.waiting.remove(&id);
            self.realized.upsert(Realized { id, identity });
        }
        Ok(())
    }
}
