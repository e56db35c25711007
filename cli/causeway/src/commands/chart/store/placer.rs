//! `causeway chart place-store`: looks at the record, the Nodes and the store, and takes the next step.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use k8s::Connection;
use tokio::sync::oneshot;

use super::candidates::Candidates;
use super::node::{Node, Nodes, Selector};
use super::plan::{Plan, with_other_disks};
use super::record::{Members, Notes, Record, Role};
use super::scheduler::Scheduler;
use super::stalls::Stalls;
use super::witness::Witness;
use super::workload::Workload;
use super::{membership, survey};
use crate::commands::chart::{Object, store_users};

/// The time between two looks.
const EVERY: Duration = Duration::from_secs(1);
/// How long the only member may be silent on a node that it must leave. Kubernetes waits as long for the pods of a silent node.
const PATIENCE: Duration = Duration::from_secs(300);
/// How long a new placer waits for its certificate, if there are members that could sign it.
const FOR_CERTIFICATE: Duration = Duration::from_secs(10);
/// The time between two looks at a store whose record asks for no change.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A member that takes longer is asked again the next time.
const ASKING: Duration = Duration::from_secs(1);
/// A member without a Node that takes longer is given up.
const ASKING_WITHOUT_NODE: Duration = Duration::from_secs(3);
/// A problem that ends sooner is a part of a start or a move.
const WORTH_TELLING: Duration = Duration::from_secs(30);
const CANNOT_PLACE: &str = "cannot place the store yet";

#[derive(clap::Args)]
pub(crate) struct Placer {
    #[command(flatten)]
    record: Object,
    #[command(flatten)]
    selector: Selector,
    /// Largest number of members
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=5))]
    members: u8,
    /// Client file of the store, for a user who may change its members
    #[arg(long, value_name = "FILE", default_value = "/etc/causeway/store/client.yaml")]
    store: PathBuf,
    /// Request that user's certificate, and write it beside --store, which becomes a link to the client.yaml in this directory
    #[arg(long, value_name = "DIR", conflicts_with = "once")]
    client_dir: Option<PathBuf>,
    /// Port on which members reach each other
    #[arg(long, default_value_t = 12380)]
    peer_port: u16,
    /// Bind the store's pods that name the placer as their scheduler
    #[arg(long, conflicts_with = "once")]
    schedule: bool,
    /// Keep one of them waiting while a lost voter has no node
    #[arg(long, requires = "schedule")]
    ask_for_node: bool,
    /// Take one step, and end
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    log: runtime::LogOptions,
}

/// What one step leaves to the next.
#[derive(Default)]
struct Memory {
    /// In case somebody replaces the ConfigMap by an empty one.
    members: Members,
    failing_since: Option<Instant>,
    /// Since when the silence of the store would cost a member's data.
    at_stake_since: Option<Instant>,
    /// When the store itself was last compared with the record.
    checked_at: Option<Instant>,
    /// The last step has changed the members or found one ailing, so the next needs their answers too.
    is_unsettled: bool,
    stalls: Stalls,
    witness: Option<Witness>,
    /// Why the witness could not look the last time.
    said: Option<String>,
}

impl Placer {
    pub(crate) async fn run(self) -> Result<ExitCode> {
        let process = runtime::Process::start(&self.log, &[])?;
        let connection = Connection::open(&self.record.api_server).await?;
        let mut memory = Memory::default();
        if self.once {
            // A record that asks for no change needs no access to the store.
            memory.checked_at = Some(runtime::now());
            return self.step(&connection, &mut memory).await.map(|()| ExitCode::SUCCESS);
        }
        let (certified, is_certified) = oneshot::channel();
        if let Some(client_dir) = self.client_dir.clone() {
            let dir = self.store.parent().context("--store has no directory")?.to_owned();
            process.tasks.spawn("certificate", request_certificate(connection.clone(), dir, client_dir, certified));
        }
        if self.schedule {
            let Object { namespace, name, .. } = &self.record;
            let scheduler = Scheduler::new(connection.clone(), namespace.clone(), name.clone(), self.selector.clone());
            process.tasks.spawn("store-scheduler", schedule(scheduler));
        }
        process.tasks.spawn("store-placer", async move {
            // Without its certificate it would take a store that runs for a silent one.
            if self.client_dir.is_some() && self.has_members(&connection).await {
                drop(tokio::time::timeout(FOR_CERTIFICATE, is_certified).await);
            }
            let mut said = None;
            loop {
                warn_once(&mut said, CANNOT_PLACE, self.step(&connection, &mut memory).await);
                runtime::sleep(EVERY).await;
            }
        });
        Ok(process.until_end().await?)
    }

    async fn has_members(&self, connection: &Connection) -> bool {
        let record = Record::read(connection, &self.record.namespace, &self.record.name).await;
        record.ok().is_none_or(|record| !record.members.is_empty())
    }

    async fn step(&self, connection: &Connection, memory: &mut Memory) -> Result<()> {
        let Object { namespace, name, .. } = &self.record;
        let record = Record::read(connection, namespace, name).await?;
        if !record.members.is_empty() {
            memory.members.clone_from(&record.members);
        }
        let witness = match &mut memory.witness {
            Some(witness) => witness,
            unread => unread.insert(Witness::read(connection, namespace).await?),
        };
        let is_due = memory.checked_at.is_none_or(|at| runtime::now() - at > CHECK_INTERVAL);
        let must_ask = is_due || memory.failing_since.is_some() || memory.is_unsettled;
        let mut answers = if must_ask { self.ask(&memory.members, ASKING).await } else { Vec::new() };
        let ailing = survey::ailing(&answers);
        let known = survey::judge(&memory.members, &answers);
        memory.stalls.update(runtime::now(), &known, memory.failing_since.is_none());
        let workload = Workload::read(connection, namespace).await?;
        let (selector, limit) = (&self.selector, self.members.into());
        let candidates = Candidates { connection, selector, workload: &workload, stalls: &memory.stalls, limit };
        let existing = candidates.read(&known, record.pinned_before.as_ref()).await?;
        if known.keys().any(|name| !existing.contains_key(name)) {
            answers = self.ask(&known, ASKING_WITHOUT_NODE).await;
        }
        let answering = survey::disks(&answers);
        let deleted = answering.keys().map(|name| (name.clone(), Node::DELETED));
        let nodes: Nodes = deleted.chain(existing.clone()).collect();
        let is_pinned = record.pinned_before.is_some() && known.is_empty();
        let known = if is_pinned { known } else { with_other_disks(&known, &nodes, &record.next_instance) };
        let failing_for = memory.failing_since.map(|since| runtime::now() - since).unwrap_or_default();
        let plan = Plan {
            members: &known,
            nodes: &nodes,
            answering: &answering,
            ailing: &ailing,
            limit,
            uses_workers: selector.use_workers,
            pinned_before: record.pinned_before.as_deref(),
            instance: &record.next_instance,
            position: witness.position(),
            is_silent: false,
        };
        // The status announces a loss for the whole time, however long the store was silent before.
        let coming_loss = plan.coming_loss();
        memory.at_stake_since = coming_loss.as_ref().map(|_| memory.at_stake_since.unwrap_or_else(runtime::now));
        let is_announced = memory.at_stake_since.is_none_or(|since| runtime::now() - since > PATIENCE);
        let plan = Plan { is_silent: failing_for > PATIENCE && is_announced, ..plan };
        let next = self.next(&plan, must_ask).await;
        memory.checked_at = if is_due { Some(runtime::now()) } else { memory.checked_at };
        memory.failing_since = next.is_err().then(|| memory.failing_since.unwrap_or_else(runtime::now));
        let members = next.as_ref().unwrap_or(&known);
        memory.is_unsettled = *members != known || !ailing.is_empty();
        record.write_with(connection, members, plan.loss_by(members)).await?;
        if must_ask && next.is_ok() && members.values().any(|member| member.role.is_some()) {
            let looking = async {
                let client = membership::at_serving(&kvstore::load_config(&self.store)?, members)?;
                witness.look(&client, &record, connection).await
            };
            warn_once(&mut memory.said, "cannot tell whether the store has gone back", looking.await);
        }
        let plan = Plan { members, ..plan };
        if !members.is_empty() {
            workload.update(members, &existing, &plan.labelled(), self.ask_for_node && plan.lacks_voter()).await?;
        }
        let missing = selector.only_node.as_ref().filter(|name| !existing.contains_key(*name));
        let missing = missing.map(|name| format!("store.nodeName is {name}, and there is no such Node"));
        let revoked = if selector.revoked_node.is_empty() { "" } else { " and is not in store.users.revokedNodes" };
        let no_place = plan.has_no_place().then(|| format!("no Node fits store.nodeSelector{revoked}"));
        let missing = missing.or(no_place);
        let stuck = next.as_ref().err().filter(|_| failing_for > WORTH_TELLING).map(|error| format!("{error:#}"));
        let stuck = stuck.map(|stuck| {
            coming_loss.or_else(|| plan.awaited()).into_iter().chain([stuck]).collect::<Vec<_>>().join("; ")
        });
        let problem = missing.clone().or(stuck).or_else(|| memory.stalls.problem(runtime::now(), members));
        record.tell(connection, &Notes { problem, shortfall: plan.shortfall() }).await?;
        match missing {
            Some(missing) => bail!(missing),
            None => next.map(drop),
        }
    }

    /// Without its certificate the placer can ask nobody, which the next step reports.
    async fn ask(&self, members: &Members, within: Duration) -> Vec<survey::Answer> {
        let Ok(client) = kvstore::load_config(&self.store) else { return Vec::new() };
        survey::ask(&client, members, within).await
    }

    /// `must_ask` compares the store's own list even with a record that asks for no change.
    async fn next(&self, plan: &Plan<'_>, must_ask: bool) -> Result<Members> {
        if let Some(founder) = plan.restored() {
            tracing::info!(node = founder.keys().next(), "the store goes on from a snapshot");
            return Ok(founder);
        }
        let mut next = plan.next();
        let is_settled = next == *plan.members && next.values().all(|member| member.role == Some(Role::Voter));
        if is_settled && !next.is_empty() && !must_ask {
            return Ok(next);
        }
        let updating = async {
            let client = kvstore::load_config(&self.store)?;
            membership::update(&client, self.peer_port, plan.promotion(), &mut next).await
        };
        match updating.await {
            Ok(()) => Ok(next),
            Err(_) if plan.may_lack_majority() => {
                let founder = plan.founder()?;
                let node = founder.keys().next();
                tracing::info!(node, members_before = plan.members.len(), "one member founds the store's cluster");
                Ok(founder)
            }
            Err(error) => Err(error),
        }
    }
}

/// It runs beside the steps, which may wait for the very members whose pods it has to bind.
async fn schedule(mut scheduler: Scheduler) {
    let mut said = None;
    loop {
        warn_once(&mut said, CANNOT_PLACE, scheduler.step().await);
        runtime::sleep(EVERY).await;
    }
}

fn warn_once(said: &mut Option<String>, effect: &str, step: Result<()>) {
    let problem = step.err().map(|error| format!("{error:#}"));
    if let Some(problem) = problem.as_ref().filter(|_| problem != *said) {
        tracing::warn!("{effect}: {problem}");
    }
    *said = problem;
}

/// It runs beside the steps, because the first pod that can sign needs the placer for its start. A refusal ends the process.
async fn request_certificate(connection: Connection, dir: PathBuf, client_dir: PathBuf, done: oneshot::Sender<()>) {
    if let Err(error) = store_users::obtain(&connection, &dir, &client_dir).await {
        return tracing::error!("{error:#}");
    }
    done.send(()).ok();
    std::future::pending().await
}
