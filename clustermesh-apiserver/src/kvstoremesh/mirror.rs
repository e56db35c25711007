//! The task that mirrors one cluster: follows its prefixes, passes events to the core, and writes to our store.
//!
//! It keeps no values in memory. If our store loses keys, the task therefore mirrors the cluster again from the start,
//! on new leases. The old leases keep their keys alive until that is complete. Then they end, together with all keys
//! that were not written again. A restart of the process works the same way, and then deletes what is left over.

mod alarms;
mod follow;
mod lease_names;
mod leftovers;
mod list_permit;

use std::hash::RandomState;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use clustermesh::{Gate, Reads, RemoteSink};
use futures_util::stream::{FuturesUnordered, StreamExt};
use kvstore::{Backend, Cause, Error, Header, Op};
use model::{ClusterName, Prefix};
use reflector::{ClaimsVersion, StoreHealth};
use tables::Synced;
use tokio::sync::{broadcast, mpsc, watch};
use wire::cluster_config::ClusterConfig;
use wire::key::Resource;

use self::alarms::Alarms;
use self::follow::{Follow, Report};
use self::lease_names::LeaseNames;
use self::leftovers::Leftovers;
use self::list_permit::ListPermit;
use super::core::{Action, Change, Core};
use super::key_loss::{self, KeyLoss};
use super::key_rules::Rules;
use super::{Shared, Task, pending};

/// Resources that are deleted when their cluster is lost for too long: those with backends, whose pods may be gone.
const REVOKED: [Resource; 3] = [Resource::Services, Resource::EndpointSlices, Resource::ServiceExports];

pub(super) struct Mirror {
    name: ClusterName,
    shared: Arc<Shared>,
    health: Arc<StoreHealth>,
    gates: Vec<Gate>,
    content: Content,
    follows: Vec<Follow>,
    followers: FuturesUnordered<Task<()>>,
    /// The number of followers started so far. Each gets the next number.
    started: u64,
    /// Each follower gets a clone.
    report: mpsc::Sender<Report>,
    reports: mpsc::Receiver<Report>,
    permit: ListPermit,
    writing: Option<Task<Result<Header, Error>>>,
    /// Whether the last transaction failed. Further failures are then not logged.
    failing: bool,
    leases: LeaseNames,
    leftovers: Leftovers,
    /// Names of leases that our store no longer has.
    lost_leases: mpsc::UnboundedReceiver<Bytes>,
    lost_keys: broadcast::Receiver<KeyLoss>,
    /// Ends an earlier deletion of this cluster, which may still be running, and returns the leases that it left.
    returning: Option<Task<Vec<Bytes>>>,
    outage: Outage,
    alarms: Alarms,
    /// The same for each core, so that a new one knows the keys of the one before.
    hasher: RandomState,
    /// Resources that wait for the first list of the cluster's nodes, by which they are judged; `None` once it is there.
    after_nodes: Option<Vec<(Resource, Arc<dyn Backend>)>>,
    /// Changes when refused claims may be valid.
    claims_version: Option<watch::Receiver<ClaimsVersion>>,
    /// Refused claims are not checked again before this time.
    next_claims_check: Option<Instant>,
}

/// What our store has of the cluster.
enum Content {
    /// The cluster's configuration was not read yet.
    Unknown,
    /// Keys of another cluster that had the same name.
    Foreign,
    Mirrored {
        config: ClusterConfig,
        core: Box<Core>,
    },
}

/// The current outage of the cluster, if there is one.
#[derive(Default)]
struct Outage {
    /// Since when there is no connection.
    closed: Option<Instant>,
    /// Whether its services were deleted because of this outage.
    revoked: bool,
}

// === impl Content ===

impl Content {
    fn core(&self) -> Option<&Core> {
        if let Self::Mirrored { core, .. } = self { Some(core) } else { None }
    }

    fn core_mut(&mut self) -> Option<&mut Core> {
        if let Self::Mirrored { core, .. } = self { Some(core) } else { None }
    }

    fn config(&self) -> Option<&ClusterConfig> {
        if let Self::Mirrored { config, .. } = self { Some(config) } else { None }
    }
}

// === impl Mirror ===

impl Mirror {
    pub(super) fn new(
        shared: &Arc<Shared>,
        name: &ClusterName,
        health: Arc<StoreHealth>,
        broken: &watch::Sender<u64>,
    ) -> Self {
        let (report, reports) = mpsc::channel(1);
        Self {
            gates: Resource::ALL.map(|_| Gate::new(broken.clone())).into(),
            health,
            content: Content::Unknown,
            follows: Vec::new(),
            followers: FuturesUnordered::new(),
            started: 0,
            report,
            reports,
            permit: ListPermit::default(),
            writing: None,
            failing: false,
            leases: LeaseNames::new(name.clone(), shared.next_generation()),
            leftovers: Leftovers::default(),
            lost_leases: shared.leases.lost_keys(format!("{name}/")),
            lost_keys: shared.losses.subscribe(),
            returning: Some(Box::pin(Arc::clone(&shared.drains).take_back(name.clone()))),
            outage: Outage::default(),
            alarms: Alarms::new(name.clone(), shared.alarms.clone()),
            hasher: RandomState::new(),
            after_nodes: shared.claims.as_ref().map(|_| Vec::new()),
            claims_version: shared.claims.as_ref().map(|claims| claims.registry.versions()),
            next_claims_check: None,
            name: name.clone(),
            shared: Arc::clone(shared),
        }
    }

    fn new_core(&self, config: &ClusterConfig) -> Core {
        let Shared { layout, claims, .. } = &*self.shared;
        let judge = claims.as_ref().map(|claims| claims.judge(&self.name, config.id));
        Core::new(runtime::now(), Rules::new(self.name.clone(), config.id, *layout, judge), self.hasher.clone())
    }

    /// Follows each resource that the cluster exports, and marks all others as complete.
    fn follow(&mut self, config: &ClusterConfig) {
        for resource in Resource::ALL {
            let there = self.follows.iter().position(|follow| follow.resource == resource);
            let wanted = Reads::Everything.includes(resource, config);
            if wanted && there.is_none() {
                let follow = self.begin_follow(resource, config);
                self.follows.push(follow);
            }
            let Some(core) = self.content.core_mut().filter(|_| !wanted) else { continue };
            if let Some(index) = there {
                self.follows.swap_remove(index);
                core.revoke(resource);
            }
            core.handle_listed(resource);
        }
    }

    fn begin_follow(&mut self, resource: Resource, config: &ClusterConfig) -> Follow {
        self.started += 1;
        let store = Arc::new(self.gates[resource as usize].clone());
        let limits = self.shared.quotas.of(resource, self.shared.layout);
        let (follow, follower) =
            Follow::new(self.started, resource, store, limits, config, &self.name, self.report.clone());
        self.followers.push(Box::pin(follower));
        follow
    }

    /// Mirrors the cluster again from the start.
    fn start_over(&mut self, why: &str) {
        let Content::Mirrored { config, core } = &self.content else { return };
        tracing::warn!(cluster = %self.name, why, "writing all keys of the remote cluster again");
        self.leases.renew(core.slots(), self.shared.next_generation());
        let config = config.clone();
        self.follows.clear();
        let (before, mut core) = (core, self.new_core(&config));
        core.succeed(before);
        core.configure(&config);
        self.content = Content::Mirrored { config: config.clone(), core: Box::new(core) };
        self.follow(&config);
        self.permit.ask(&self.shared.list_permits);
    }

    fn begin_write(&mut self) {
        if self.writing.is_some() || self.returning.is_some() {
            return;
        }
        let Some(core) = self.content.core_mut() else { return };
        let changes = core.poll_write(runtime::now(), super::now_text);
        if changes.is_empty() {
            return;
        }
        let slot = changes.iter().find_map(|(_, change)| match change.action {
            Action::Put { slot, .. } => Some(slot),
            _ => None,
        });
        let changes: Vec<Change> = changes.iter().map(|(_, change)| change.clone()).collect();
        let lease = slot.map(|slot| self.leases.of(slot));
        let shared = Arc::clone(&self.shared);
        self.writing = Some(Box::pin(async move { write(&shared, lease, changes).await }));
    }

    fn handle_written(&mut self, answer: Result<Header, Error>) {
        let Some(core) = self.content.core_mut() else { return };
        let now = runtime::now();
        match answer {
            Ok(header) => {
                self.failing = false;
                core.handle_written(now, header.revision);
                if core.is_synced() {
                    self.leases.abandon_old(&self.shared.leases);
                }
            }
            Err(error) => {
                let left_out = core.handle_failed(now, &error.cause, rand::random());
                self.shared.metrics.sync_errors.with_label_values(&["cache", self.name.as_str()]).inc();
                // Log only the first failure: hundreds of mirrors retry every few seconds.
                if left_out || !std::mem::replace(&mut self.failing, true) {
                    let error = error.full();
                    tracing::warn!(cluster = %self.name, error, left_out, "cannot write mirrored keys to our store");
                }
            }
        }
    }

    fn handle_events(&mut self, (number, events, violation): &Report) {
        let now = runtime::now();
        // Ignore events of a follower that was ended meanwhile.
        let Some(index) = self.follows.iter().position(|follow| follow.number == *number) else { return };
        let (Some(core), follow) = (self.content.core_mut(), &mut self.follows[index]) else { return };
        follow.violation = *violation;
        if events.is_empty() {
            return;
        }
        follow.learn(now, events, &self.health);
        let (resource, name) = (follow.resource, &self.name);
        let rejected = &self.shared.metrics.rejected;
        core.handle_events(resource, &follow.source, events, |key, refused| {
            rejected.with_label_values(&[name.as_str(), resource.path(), refused.rule]).inc();
            tracing::debug!(cluster = %name, resource = resource.path(), key, why = refused.why, "rejected a key");
        });
        if resource == Resource::Nodes && events.contains(&kvstore::Event::ListDone) {
            for (resource, store) in self.after_nodes.take().into_iter().flatten() {
                self.gates[resource as usize].open(store);
            }
        }
    }

    fn look_for_leftovers(&mut self) {
        let core = self.content.core().filter(|core| core.is_synced() && self.outage.closed.is_none());
        let is_trusted = self.follows.iter().all(|follow| follow.doubt.unproven().is_none());
        self.leftovers
            .update(&self.shared, core.is_some() && is_trusted, || core.map(Core::written).unwrap_or_default());
    }

    /// Handles everything that is due by now.
    fn handle_timeout(&mut self) {
        let now = runtime::now();
        self.follows.iter_mut().for_each(|follow| follow.decide(now, &self.health));
        self.permit.handle_timeout(now, self.content.core().is_some_and(Core::is_synced));
    }

    /// Deletes the cluster's services: it is lost for so long that its backends may be gone.
    fn revoke(&mut self) {
        tracing::warn!(
            cluster = %self.name,
            "the remote cluster has been unreachable for too long: removed its services"
        );
        self.shared.metrics.revocations.with_label_values(&[self.name.as_str()]).inc();
        let Some(config) = self.content.config().cloned() else { return };
        for index in 0..self.follows.len() {
            let resource = self.follows[index].resource;
            if REVOKED.contains(&resource) {
                self.content.core_mut().into_iter().for_each(|core| core.revoke(resource));
                self.follows[index] = self.begin_follow(resource, &config);
            }
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let now = runtime::now();
        let doubts = self.follows.iter().filter_map(|follow| follow.doubt.poll_timeout(now));
        let write = self.content.core().and_then(|core| core.poll_timeout(now));
        doubts.chain(write).chain(self.permit.poll_timeout()).chain(self.leftovers.poll_timeout()).min()
    }
}

impl RemoteSink for Mirror {
    fn pin(&mut self, cidrs: &[Prefix]) {
        if let Some(claims) = &self.shared.claims {
            claims.registry.pin(&self.name, cidrs);
        }
    }

    fn read(&mut self, config: &ClusterConfig) {
        let mut core = match std::mem::replace(&mut self.content, Content::Unknown) {
            Content::Mirrored { core, .. } => core,
            Content::Unknown => Box::new(self.new_core(config)),
            Content::Foreign => {
                let mut core = Box::new(self.new_core(config));
                core.clear();
                core
            }
        };
        core.configure(config);
        self.content = Content::Mirrored { config: config.clone(), core };
        self.follow(config);
    }

    fn open(&mut self, resource: Resource, store: Arc<dyn Backend>) {
        self.outage.closed = None;
        self.permit.ask_first(&self.shared.list_permits);
        match (&mut self.after_nodes, resource) {
            (Some(waiting), Resource::Ip | Resource::Services | Resource::EndpointSlices) => {
                waiting.push((resource, store))
            }
            _ => self.gates[resource as usize].open(store),
        }
    }

    fn unreachable(&mut self, since: Option<Instant>) {
        if since.is_none() {
            self.outage.revoked = false;
        } else if !self.outage.revoked && self.shared.withdrawal.is_due(runtime::now(), since, self.outage.closed) {
            self.outage.revoked = true;
            self.revoke();
        }
    }

    fn close(&mut self) {
        if self.gates.iter().any(Gate::is_open) {
            self.outage.closed = Some(runtime::now());
        }
        self.after_nodes.iter_mut().for_each(Vec::clear);
        self.gates.iter().for_each(Gate::close);
    }

    fn drain(&mut self) {
        self.content.core_mut().into_iter().for_each(Core::release_claims);
        self.after_nodes = self.shared.claims.as_ref().map(|_| Vec::new());
        self.content = Content::Foreign;
        self.follows.clear();
    }

    fn remove(mut self) {
        self.shared.mirrors.delete(&self.name);
        self.alarms.update(&[], None);
        self.shared.claims.iter().for_each(|claims| claims.release(&self.name));
        let leases = self.leases.all(self.content.core().into_iter().flat_map(Core::slots));
        self.shared.drains.begin(self.name.clone(), leases);
    }

    async fn run(&mut self) {
        let before = self.synced();
        self.alarms.update(&self.follows, self.content.core());
        if let Some(core) = self.content.core() {
            self.shared.mirrors.upsert(core.status());
        }
        loop {
            self.begin_write();
            self.look_for_leftovers();
            let timeout = self.poll_timeout();
            let full = self.content.core().is_none_or(Core::is_full);
            let claims = self.content.core().map_or(0, Core::refused_claims);
            let lists = self.permit.allows();
            tokio::select! {
                leases = pending(&mut self.returning) => {
                    self.returning = None;
                    self.leases.inherit(leases);
                }
                answer = pending(&mut self.writing) => {
                    self.writing = None;
                    self.handle_written(answer);
                }
                found = self.leftovers.found() => {
                    self.content.core_mut().into_iter().for_each(|core| core.delete_leftovers(&found));
                }
                () = self.permit.granted() => {}
                Some(()) = self.followers.next(), if lists => {}
                Some(report) = self.reports.recv(), if !full => self.handle_events(&report),
                _ = reflector::claims_changed(&mut self.claims_version, self.next_claims_check), if claims > 0 => {
                    self.next_claims_check = reflector::rest_after(claims);
                    self.content.core_mut().into_iter().for_each(Core::judge_again);
                }
                Some(lease) = self.lost_leases.recv() => {
                    if self.leases.is_current(&lease) {
                        self.start_over("our store has lost one of its leases");
                    }
                }
                loss = self.lost_keys.recv() => {
                    if self.content.core().is_some_and(|core| key_loss::concerns(&loss, &self.name, core)) {
                        self.start_over("our store has lost its keys");
                    }
                }
                () = self.health.nodes_wanted() => {
                    self.follows.iter_mut().for_each(Follow::list_nodes);
                }
                () = runtime::sleep_until(timeout) => {}
            }
            self.handle_timeout();
            if self.synced() != before {
                return;
            }
        }
    }

    fn synced(&self) -> Synced {
        let Content::Mirrored { config, core } = &self.content else { return Synced::default() };
        let is_read = |resource| Reads::Everything.includes(resource, config);
        let optional = |resource| is_read(resource).then(|| core.has_synced(resource));
        Synced {
            nodes: core.has_synced(Resource::Nodes),
            endpoints: core.has_synced(Resource::Ip),
            identities: core.has_synced(Resource::Identities),
            services: core.has_synced(Resource::Services),
            endpoint_slices: optional(Resource::EndpointSlices),
            service_exports: optional(Resource::ServiceExports),
        }
    }
}

/// Writes changes in one transaction. `name` is the name of the lease for them.
async fn write(shared: &Shared, name: Option<Bytes>, changes: Vec<Change>) -> Result<Header, Error> {
    let lease = match &name {
        Some(name) => Some(shared.leases.lease_for(name).await?),
        None => None,
    };
    let op = |change: Change| match change.action {
        Action::Put { value, .. } => Op::put(change.key, value, lease),
        Action::Delete { .. } => Op::delete(change.key),
        Action::DeletePrefix => Op::DeletePrefix { prefix: change.key },
    };
    let answer = shared.writes.txn(changes.into_iter().map(op).collect()).await;
    if let (Err(error), Some(lease)) = (&answer, lease)
        && error.cause == Cause::LeaseNotFound
    {
        shared.leases.handle_lease_not_found(lease);
    }
    answer
}
