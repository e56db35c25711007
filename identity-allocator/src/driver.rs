//! The task that runs [`Core`] on the tables and the store.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use kvstore::{Backend, Cause, Error, LeaseId, Leases, TxnResult};
use model::{ClusterName, Labels, Source};
use statedb::{Change, Reader, Writer};
use tables::{Identity, IdentityGrant, IdentityRequest};

use crate::{Attempt, Core, Effect, Outcome, batch, numbers_file, reservation, txn};

/// Maximum number of concurrent transactions. Attempts that arrive meanwhile go into the next one. With two
/// transactions, the nodes' attempts would split into two halves, and each log sync of the store would serve only half
/// as many.
const AT_ONCE: usize = 1;

/// Minimum interval between writes of the file. Each write saves all numbers, so changes in quick succession are
/// combined.
const SAVE_INTERVAL: Duration = Duration::from_millis(200);
/// The interval is also at least this many times the duration of the last write. Otherwise, a node with thousands of
/// numbers would do nothing else.
const SAVE_SHARE: u32 = 20;

/// The tables, the store and the settings of the allocator.
pub struct Inputs {
    /// The label sets that endpoints use.
    pub requests: Reader<IdentityRequest>,
    /// The numbers in the store, from our own watch of `id/`.
    pub identities: Reader<Identity>,
    /// The answers to the requests.
    pub grants: Writer<IdentityGrant>,
    /// The store.
    pub store: Arc<dyn Backend>,
    /// The leases of slave keys.
    pub leases: Arc<Leases>,
    /// Our own cluster.
    pub cluster: ClusterName,
    /// The numbers that this cluster may allocate.
    pub range: RangeInclusive<u32>,
    /// The address that identifies this node in slave keys: IPv4 if the node has one.
    pub node_ip: IpAddr,
    /// The file in which the numbers in use are saved.
    pub file: PathBuf,
}

struct Answered {
    outcomes: Vec<(Attempt, Outcome)>,
    /// What the store has reserved now, if an attempt was outdated.
    stored: Option<reservation::Stored>,
}

/// Runs until the future is dropped.
pub async fn run(inputs: Inputs) {
    let mut core = Core::new(inputs.range.clone(), rand::random());
    match numbers_file::load(&inputs.file) {
        Ok(restored) => restored.into_iter().for_each(|(labels, number)| core.handle_restored(labels, number)),
        Err(error) => {
            tracing::error!(
                error = runtime::chain(&error),
                "cannot read the identity numbers that were in use before the restart"
            )
        }
    }
    let mut requests = inputs.requests.changes();
    let mut identities = inputs.identities.changes();
    let mut lost = inputs.leases.lost_keys(wire::identity::value_prefix_all());
    // The file already has the restored numbers.
    let (mut saved, mut save_at) = (core.held_version(), runtime::now());
    let (mut due, mut out) = (VecDeque::new(), FuturesUnordered::new());
    loop {
        let now = runtime::now();
        for change in requests.drain() {
            let labels = change.row().labels.clone();
            match change {
                Change::Upsert(_) => core.handle_request(now, labels),
                Change::Delete(_) => core.handle_release(&labels),
            }
        }
        let (changed, snapshot) = identities.drain_with_snapshot();
        for change in changed {
            let row = change.row();
            // Rows restored from disk do not prove that the store has the number.
            if row.origin.cluster != inputs.cluster || row.origin.source != Source::Kvstore {
                continue;
            }
            match &change {
                Change::Upsert(row) => core.handle_known(now, row.id, row.labels.clone(), row.create_revision),
                Change::Delete(row) => core.handle_unknown(now, row.id),
            }
        }
        // Only wait for our own store. If a remote cluster is down, our pods must still start.
        if !snapshot.pending().any(|source| source == tables::KVSTORE) {
            core.handle_synced(now);
        }
        core.handle_timeout(now);
        while let Some(effect) = core.poll_effect() {
            match effect {
                Effect::Try(attempt) => due.push_back(attempt),
                Effect::Forget(labels) => forget(&inputs, &labels).await,
                Effect::Grant(labels, grant) => drop(inputs.grants.upsert(IdentityGrant { labels, grant })),
                Effect::Withdraw(labels) => drop(inputs.grants.delete(&labels)),
            }
        }
        if core.held_version() != saved && now >= save_at {
            let began = runtime::now();
            match numbers_file::save(&inputs.file, core.held()) {
                Ok(()) => saved = core.held_version(),
                Err(error) => {
                    tracing::error!(error = runtime::chain(&error), "cannot save the identity numbers in use")
                }
            }
            save_at = now + SAVE_INTERVAL.max((runtime::now() - began) * SAVE_SHARE);
        }
        while out.len() < AT_ONCE && !due.is_empty() {
            out.push(answer(&inputs, batch::next(&mut due)));
        }
        let timeout = [core.poll_timeout(), (core.held_version() != saved).then_some(save_at)];
        let timeout = timeout.into_iter().flatten().min();
        tokio::select! {
            Some(answered) = out.next() => {
                if let Some(stored) = answered.stored {
                    core.handle_reservation(stored.reservation);
                }
                for (attempt, outcome) in answered.outcomes {
                    core.handle_outcome(runtime::now(), attempt, outcome);
                }
            }
            () = requests.wait() => {}
            () = identities.wait() => {}
            Some(key) = lost.recv() => {
                let parsed = std::str::from_utf8(&key).ok().and_then(wire::identity::parse_value_key);
                let labels = parsed.and_then(|(labels, _)| wire::labels::decode("", labels.as_bytes()).ok());
                if let Some(labels) = labels {
                    core.handle_keys_lost(runtime::now(), &labels);
                }
            }
            () = runtime::sleep_until(timeout) => {}
        }
    }
}

async fn answer(inputs: &Inputs, attempts: Vec<Attempt>) -> Answered {
    let mut outcomes = attempt_all(inputs, attempts).await;
    if outcomes.iter().all(|(_, outcome)| *outcome != Outcome::Outdated) {
        return Answered { outcomes, stored: None };
    }
    let read = reservation::read(&*inputs.store, &inputs.cluster).await;
    if let Err(error) = &read {
        let outdated = outcomes.iter_mut().filter(|(_, outcome)| *outcome == Outcome::Outdated);
        outdated.for_each(|(_, outcome)| *outcome = Outcome::Failed(error.full()));
    }
    Answered { outcomes, stored: read.ok() }
}

/// Runs all attempts in one transaction. If the store rejects it, for example because of its own limits, runs them one
/// by one.
async fn attempt_all(inputs: &Inputs, attempts: Vec<Attempt>) -> Vec<(Attempt, Outcome)> {
    let mut outcomes = Vec::new();
    let (mut batch, mut leases) = (Vec::new(), Vec::new());
    for attempt in attempts {
        match inputs.leases.lease_for(&txn::slave_key(&attempt.labels, inputs.node_ip)).await {
            Ok(lease) => {
                batch.push(attempt);
                leases.push(lease);
            }
            Err(error) => outcomes.push((attempt, Outcome::Failed(error.full()))),
        }
    }
    if batch.is_empty() {
        return outcomes;
    }
    let one_lease = leases.iter().all(|lease| Some(lease) == leases.first());
    match ask(inputs, &batch, &leases).await {
        Err(error)
            if batch.len() > 1
                && (matches!(error.cause, Cause::Refused(_) | Cause::TooLarge(_))
                    // The error does not say which lease is missing.
                    || (error.cause == Cause::LeaseNotFound && !one_lease)) =>
        {
            for (attempt, lease) in batch.into_iter().zip(leases) {
                let answer = ask(inputs, std::slice::from_ref(&attempt), &[lease]).await;
                outcomes.extend(judge(vec![attempt], answer));
            }
        }
        answer => outcomes.extend(judge(batch, answer)),
    }
    outcomes
}

async fn ask(inputs: &Inputs, batch: &[Attempt], leases: &[LeaseId]) -> Result<TxnResult, Error> {
    let build = |(attempt, lease): (&Attempt, &LeaseId)| txn::build(attempt, &inputs.cluster, inputs.node_ip, *lease);
    let answer = inputs.store.txn(batch::together(batch.iter().zip(leases).map(build).collect())).await;
    if let Err(error) = &answer
        && error.cause == Cause::LeaseNotFound
        && let Some((lease, others)) = leases.split_first()
        && others.iter().all(|other| other == lease)
    {
        inputs.leases.handle_lease_not_found(*lease);
    }
    answer
}

fn judge(batch: Vec<Attempt>, answer: Result<TxnResult, Error>) -> impl Iterator<Item = (Attempt, Outcome)> {
    let outcomes = match answer {
        Ok(answer) => batch::outcomes(&batch, answer),
        Err(error) => vec![Outcome::Failed(error.full()); batch.len()],
    };
    batch.into_iter().zip(outcomes)
}

/// Deletes the slave key. If the store is down, the key disappears with its lease, unless the labels are requested
/// again before.
async fn forget(inputs: &Inputs, labels: &Labels) {
    let key = txn::slave_key(labels, inputs.node_ip);
    if let Err(error) = inputs.leases.delete(key.clone()).await {
        inputs.leases.release(&key);
        tracing::warn!(
            %labels, error = error.full(),
            "cannot delete the key that marks an identity as used: it stays until its lease ends"
        );
    }
}
