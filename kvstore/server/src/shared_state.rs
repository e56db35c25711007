//! State that the driver and all connections share: status flags, metrics, limits, tokens. Reading it takes no lock on
//! the core.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use runtime::Tasks;

use crate::{
    audit::Refusals,
    core::{Audit, Caller, Core, Failure},
    edge::{Admission, ClientOptions, RequestMemory},
    metrics::Metrics,
    passwords::{self, Passwords},
    pb::etcdserverpb::Member,
    tokens::{self, Tokens},
};

pub(crate) struct SharedState {
    leader: AtomicU64,
    full: AtomicBool,
    corrupt: AtomicBool,
    learner: AtomicBool,
    pub(crate) max_request_bytes: usize,
    pub(crate) member: Member,
    /// `None` with simulated files.
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) metrics: Metrics,
    pub(crate) admission: Admission,
    pub(crate) request_memory: Arc<RequestMemory>,
    pub(crate) clients: ClientOptions,
    pub(crate) tasks: Tasks,
    pub(crate) tokens: Tokens,
    pub(crate) passwords: Passwords,
    refusals: Refusals,
}

// === impl SharedState ===

impl SharedState {
    #[cfg(test)]
    pub(crate) fn new(member: Member, max_request_bytes: usize, tasks: Tasks) -> Self {
        Self::with_metrics(member, max_request_bytes, Metrics::new(), tasks)
    }

    pub(crate) fn with_metrics(member: Member, max_request_bytes: usize, metrics: Metrics, tasks: Tasks) -> Self {
        Self {
            leader: AtomicU64::new(0),
            full: AtomicBool::new(false),
            corrupt: AtomicBool::new(false),
            learner: AtomicBool::new(false),
            max_request_bytes,
            member,
            data_dir: None,
            admission: Admission::new(metrics.connections.clone()),
            request_memory: RequestMemory::new(max_request_bytes, metrics.connections.clone()),
            clients: ClientOptions::default(),
            metrics,
            tasks,
            tokens: tokens::simple(),
            passwords: Passwords::new(passwords::DEFAULT_COST),
            refusals: Refusals::default(),
        }
    }

    /// Replaces the default token provider and password hasher.
    pub(crate) fn with_auth(self, tokens: Tokens, passwords: Passwords) -> Self {
        Self { tokens, passwords, ..self }
    }

    /// Replaces the default client options.
    pub(crate) fn with_clients(self, clients: ClientOptions) -> Self {
        Self { clients, ..self }
    }

    /// Logs an audit event of the core.
    pub(crate) fn audit(&self, audit: &Audit) {
        match audit {
            Audit::Changed { who, what, target, revision } => {
                tracing::info!(target: "audit", who, what = ?what, target, revision, "permissions changed");
            }
            Audit::Refused { caller, failure } => self.refused(caller, "Watch", *failure),
        }
    }

    /// Writes an audit record if the request was refused because of who sent it.
    pub(crate) fn refused(&self, caller: &Caller, what: &str, failure: Failure) {
        if self.refusals.refused(caller, what, failure) {
            self.metrics.refused();
        }
    }

    /// Writes an audit record of a wrong password.
    pub(crate) fn not_authenticated(&self, user: &str, failure: Failure) {
        self.refusals.not_authenticated(user, failure);
        self.metrics.refused();
    }

    /// Sentences about refused requests and closed connections; none if there were none.
    pub(crate) fn refusals(&self) -> Vec<String> {
        self.refusals.summary().into_iter().chain(self.metrics.connections.summary()).collect()
    }

    pub(crate) fn has_leader(&self) -> bool {
        self.leader.load(Ordering::Relaxed) != 0
    }

    /// The NOSPACE alarm is raised: the quota or the disk is full.
    pub(crate) fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// The CORRUPT alarm is raised.
    pub(crate) fn is_corrupt(&self) -> bool {
        self.corrupt.load(Ordering::Relaxed)
    }

    /// Updates the status flags.
    pub(crate) fn observe(&self, core: &Core) {
        let leader = core.leader();
        if self.leader.swap(leader, Ordering::Relaxed) != leader && !core.state().members.is_alone() {
            let (term, leader) = (core.consensus().term(), (leader != 0).then(|| format!("{leader:x}")));
            tracing::info!(term, leader = leader.as_deref().unwrap_or("none"), "the leader has changed");
        }
        self.full.store(core.is_full(), Ordering::Relaxed);
        self.corrupt.store(core.state().check_not_corrupt().is_err(), Ordering::Relaxed);
        let is_learner = core.state().members.get(core.state().member).is_some_and(|member| member.is_learner);
        self.learner.store(is_learner, Ordering::Relaxed);
        self.tokens.share_key(&core.state().members.token_key);
    }

    pub(crate) fn is_learner(&self) -> bool {
        self.learner.load(Ordering::Relaxed)
    }
}
