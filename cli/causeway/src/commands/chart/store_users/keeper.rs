//! `causeway chart admit-nodes`: follows Nodes, pods and requests, and keeps the store's users.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use bootstrap::{UserKeeper, files};
use k8s::{Connection, Observed, WatchedKind};
use model::NodeName;
use serde_json::{Value, json};
use statedb::{Reader, Snapshot};

use super::SIGNER;
use super::signer::{self, Signer};
use super::wanted::{Cluster, Pod};
use crate::commands::chart::Object;

/// The placer, and the clients that have the shared certificate.
const PODS: &str =
    "k8s-app in (causeway,causeway-operator,clustermesh-apiserver,causeway-store-placer),!causeway/store-user";
/// Between two checks without a change: the store may have been restored, or a node revoked.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Between two checks in any case.
const PAUSE: Duration = Duration::from_millis(500);
/// How long requests wait for their users. A pod that has its certificate tries again until it is one.
const USERS_FIRST: Duration = Duration::from_secs(2);
/// For one change of the users. What it has done by then stays.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
pub(crate) struct Keeper {
    /// The ConfigMap whose key `revoked` names the nodes that are shut out
    #[command(flatten)]
    list: Object,
    /// Client file of the store, for its user root
    #[arg(long, value_name = "FILE")]
    store: PathBuf,
    /// Directory with the certificate and key of the store's authority
    #[arg(long, value_name = "DIR")]
    authority_dir: PathBuf,
    #[command(flatten)]
    log: runtime::LogOptions,
}

impl Keeper {
    pub(crate) async fn run(self) -> Result<ExitCode> {
        let process = runtime::Process::start(&self.log, &[])?;
        let connection = Connection::open(&self.list.api_server).await?;
        let root = kvstore::load_config(&self.store)?;
        let own_certificate = root.cert_file.clone().context("--store names no cert-file")?;
        let users = UserKeeper::open(root).await?;

        let (writer, objects) = statedb::table();
        let pods = WatchedKind::pods_of(&self.list.namespace, PODS);
        let kinds = vec![WatchedKind::nodes(), pods, WatchedKind::signing_requests(SIGNER)];
        process.tasks.spawn("objects", k8s::observe(connection.clone(), kinds, select, writer));
        let task = Task { args: self, connection, users, own_certificate, objects };
        process.tasks.spawn("store-users", task.run());
        Ok(process.until_end().await?)
    }
}

struct Task {
    args: Keeper,
    connection: Connection,
    users: UserKeeper,
    own_certificate: PathBuf,
    objects: Reader<Observed>,
}

impl Task {
    async fn run(self) {
        self.objects.wait_for(Snapshot::is_initialised).await;
        let mut changes = self.objects.watch();
        let mut said = None;
        loop {
            let problem = self.check().await.err().map(|error| format!("{error:#}"));
            if let Some(problem) = problem.as_ref().filter(|_| problem != said) {
                tracing::warn!("new nodes cannot use the store yet: {problem}");
            }
            said = problem;
            runtime::sleep(PAUSE).await;
            let wait = if said.is_some() { PAUSE } else { CHECK_INTERVAL };
            drop(tokio::time::timeout(wait, changes.changed()).await);
        }
    }

    async fn check(&self) -> Result<()> {
        // Read each time, so that a pod which is cut off from the API server undoes nothing that the others do.
        let revoked = self.revoked_nodes().await?;
        let objects = self.objects.snapshot();
        let of_kind = |kind: &'static str| objects.iter().filter(move |row| row.kind == kind);
        let nodes = of_kind("Node").filter_map(|row| row.name.parse().ok()).collect();
        let cluster = Cluster { nodes, revoked, pods: of_kind("Pod").filter_map(|row| pod(&row.object)).collect() };
        let requests: Vec<Observed> = of_kind("CertificateSigningRequest").map(|row| Observed::clone(row)).collect();

        let mut updating = std::pin::pin!(tokio::time::timeout(TIMEOUT, self.users.update(cluster.users())));
        let early = tokio::time::timeout(USERS_FIRST, &mut updating).await;
        let answered = self.answer(&cluster, &requests).await;
        let updated = match early {
            Ok(updated) => updated,
            Err(_) => updating.await,
        };
        updated.context("the store does not answer")?.and(answered)
    }

    async fn answer(&self, cluster: &Cluster, requests: &[Observed]) -> Result<()> {
        if requests.is_empty() {
            return Ok(());
        }
        let own_certificate = files::read(&self.own_certificate)?.unwrap_or_default();
        let authority = signer::read_authority(&self.args.authority_dir, &own_certificate)?;
        let signer = Signer { connection: &self.connection, namespace: &self.args.list.namespace, authority, cluster };
        let mut result = Ok(());
        for request in requests {
            result = result.and(signer.answer(&request.name, &request.object).await);
        }
        result
    }

    async fn revoked_nodes(&self) -> Result<BTreeSet<NodeName>> {
        let Object { namespace, name, .. } = &self.args.list;
        let path = format!("/api/v1/namespaces/{namespace}/configmaps/{name}");
        let list = self.connection.get(&path).await.with_context(|| format!("read ConfigMap {namespace}/{name}"))?;
        let list = list.with_context(|| format!("there is no ConfigMap {namespace}/{name}"))?;
        // After a rollback, the pods that share a certificate are coming back.
        let names = list["data"]["revoked"].as_str().with_context(|| format!("ConfigMap {name} has no key revoked"))?;
        names.split_whitespace().map(|node| node.parse().with_context(|| format!("{node:?} in {name}"))).collect()
    }
}

/// Keeps only what the decisions depend on, so that other changes wake nobody.
fn select(kind: &'static str, object: &mut Value) -> Option<String> {
    match kind {
        "Node" => *object = Value::Null,
        "Pod" if object["metadata"]["deletionTimestamp"].is_null() => {
            *object = json!({"account": object["spec"]["serviceAccountName"], "node": object["spec"]["nodeName"]});
        }
        "CertificateSigningRequest" if signer::is_open(object) => {}
        _ => return None,
    }
    Some(String::new())
}

fn pod(selected: &Value) -> Option<Pod> {
    Some(Pod { account: selected["account"].as_str()?.to_owned(), node: selected["node"].as_str()?.parse().ok()? })
}
