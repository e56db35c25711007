//! `causeway chart place-store`: looks at the record, the Nodes and the store, and takes the next step.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use k8s::Connection;
use serde_json::Value;
use tokio::sync::oneshot;

use super::membership;
use super::node::{CONTROL_PLANE, LABEL, Node, Nodes, Selector};
use super::plan::Plan;
use super::record::{Members, Record, Role};
use super::workload::Workload;
use crate::commands::chart::{Object, store_users};

/// The time between two looks.
const EVERY: Duration = Duration::from_secs(1);
/// How long the only member may be silent on a node that it must leave. Kubernetes waits as long for the pods of a silent node.
const PATIENCE: Duration = Duration::from_secs(300);
/// How long a new placer waits for its certificate, if there are members that could sign it.
const FOR_CERTIFICATE: Duration = Duration::from_secs(10);
/// Workers that are considered for a member.
const CANDIDATES: usize = 100;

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
}

impl Placer {
    pub(crate) async fn run(self) -> Result<ExitCode> {
        let process = runtime::Process::start(&self.log, &[])?;
        let connection = Connection::open(&self.record.api_server).await?;
        let mut memory = Memory::default();
        if self.once {
            return self.step(&connection, &mut memory).await.map(|()| ExitCode::SUCCESS);
        }
        let (certified, is_certified) = oneshot::channel();
        if let Some(client_dir) = self.client_dir.clone() {
            let dir = self.store.parent().context("--store has no directory")?.to_owned();
            process.tasks.spawn("certificate", request_certificate(connection.clone(), dir, client_dir, certified));
        }
        process.tasks.spawn("store-placer", async move {
            // Without its certificate it would take a store that runs for a silent one.
            if self.client_dir.is_some() && self.has_members(&connection).await {
                drop(tokio::time::timeout(FOR_CERTIFICATE, is_certified).await);
            }
            let mut said = None;
            loop {
                let problem = self.step(&connection, &mut memory).await.err().map(|error| format!("{error:#}"));
                if let Some(problem) = problem.as_ref().filter(|_| problem != said) {
                    tracing::warn!("cannot place the store yet: {problem}");
                }
                said = problem;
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
        let Memory { members: known, failing_since } = memory;
        let Object { namespace, name, .. } = &self.record;
        let record = Record::read(connection, namespace, name).await?;
        if !record.members.is_empty() {
            known.clone_from(&record.members);
        }
        let workload = Workload::read(connection, namespace).await?;
        let nodes = self.nodes(connection, known, &record, &workload).await?;
        let (limit, pinned_before) = (self.members.into(), record.pinned_before.as_deref());
        let is_silent = failing_since.is_some_and(|since| runtime::now() - since > PATIENCE);
        let instance = &record.next_instance;
        let plan = Plan { members: known, nodes: &nodes, limit, pinned_before, instance, is_silent };
        let next = self.next(&plan).await;
        *failing_since = next.is_err().then(|| failing_since.unwrap_or_else(runtime::now));
        let members = next.as_ref().unwrap_or(known);
        record.write(connection, members).await?;
        if !members.is_empty() {
            workload.update(members, &nodes, &Plan { members, ..plan }.labelled()).await?;
        }
        next?;
        match &self.selector.only_node {
            Some(name) if !nodes.contains_key(name) => bail!("store.nodeName is {name}, and there is no such Node"),
            _ => Ok(()),
        }
    }

    async fn next(&self, plan: &Plan<'_>) -> Result<Members> {
        let mut next = plan.next();
        let is_settled = next == *plan.members && next.values().all(|member| member.role == Some(Role::Voter));
        if is_settled && !next.is_empty() {
            return Ok(next);
        }
        let updating = async {
            let client = kvstore::load_config(&self.store)?;
            membership::update(&client, self.peer_port, plan.promotion(), &mut next).await
        };
        match updating.await {
            Ok(()) => Ok(next),
            Err(_) if plan.may_lack_majority() => {
                let founder = plan.founder().context("no running Node fits store.nodeSelector and store.nodeName")?;
                let node = founder.keys().next();
                tracing::info!(node, members_before = plan.members.len(), "one member founds the store's cluster");
                Ok(founder)
            }
            Err(error) => Err(error),
        }
    }

    /// The Nodes that matter now. In a large cluster whose members are in place, these are a few.
    async fn nodes(
        &self,
        connection: &Connection,
        members: &Members,
        record: &Record,
        workload: &Workload<'_>,
    ) -> Result<Nodes> {
        let read = |object: &Value| {
            let name = object["metadata"]["name"].as_str()?;
            Some((name.to_owned(), Node::of(object, &self.selector, workload.has_pod_on(name))))
        };
        let list = async |query: &str| -> Result<Nodes> {
            let list =
                connection.get(&format!("/api/v1/nodes?{query}")).await.context("list Nodes")?.unwrap_or_default();
            Ok(list["items"].as_array().into_iter().flatten().filter_map(read).collect())
        };
        let mut nodes = list(&format!("labelSelector={LABEL}%3Dtrue")).await?;
        for name in members.keys().chain(&self.selector.only_node).chain(&record.pinned_before) {
            if !nodes.contains_key(name) {
                nodes.extend(list(&format!("fieldSelector=metadata.name%3D{name}")).await?);
            }
        }
        let is_at_risk = |name: &String| members[name].loss.is_some() || !nodes.get(name).is_some_and(Node::is_usable);
        let may_move = members.is_empty() || members.keys().any(is_at_risk);
        if self.selector.only_node.is_none() && (may_move || members.len() < self.members.into()) {
            nodes.extend(list(&format!("labelSelector={CONTROL_PLANE}")).await?);
            let has_control_plane = nodes.values().any(|node| !node.is_excluded && !node.is_worker);
            if !has_control_plane || (may_move && members.len() <= 1) {
                let labels = self.selector.node_label.join(",").replace('=', "%3D");
                nodes.extend(list(&format!("limit={CANDIDATES}&labelSelector={labels}")).await?);
            }
        }
        Ok(nodes)
    }
}

/// It runs beside the steps, because the first pod that can sign needs the placer for its start. A refusal ends the process.
async fn request_certificate(connection: Connection, dir: PathBuf, client_dir: PathBuf, done: oneshot::Sender<()>) {
    if let Err(error) = store_users::obtain(&connection, &dir, &client_dir).await {
        return tracing::error!("{error:#}");
    }
    done.send(()).ok();
    std::future::pending().await
}
