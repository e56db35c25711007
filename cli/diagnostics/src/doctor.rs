//! `causeway doctor`: every node examines its stores and its data path at once, and the findings are merged.
//!
//! ```text
//!   plain hosts:  the local agent asks all agents, through the store ─┐
//!                                                                     ├─> doctor --this-node ─> Examination ─> Diagnosis
//!   Kubernetes:   a command in the pod of each agent ─────────────────┘
//! ```
//! It changes nothing.

mod agent_options;
mod data_path;
mod diagnosis;
mod encryption;
mod fixes;
mod host;
mod kubernetes;
mod manifests;
mod node;
mod stores;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use api::{Examination, Examinations, Finding, Layer, Severity, paths};
use cli_support::client::Socket;
use cli_support::output::{Form, Output, print};
use cli_support::timeout;
use futures_util::future::try_join_all;

use self::diagnosis::Diagnosis;
use self::fixes::Platform;

/// Fails if it finds an error; warnings do not count
#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    socket: Socket,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    kubernetes: cli_support::kubernetes::Options,
    /// Context of another cluster whose nodes are examined, too; may be given several times
    #[arg(long, value_name = "CONTEXT", value_delimiter = ',')]
    multi_cluster: Vec<String>,
    /// Examine from this node only
    #[arg(long, conflicts_with_all = ["context", "kubeconfig", "multi_cluster"])]
    this_node: bool,
    /// How long to wait for the answer of a node
    #[arg(long, default_value = "45s", value_parser = timeout)]
    timeout: Duration,
}

/// The longest `--timeout`, which is also that of the agent.
const MAX_TIMEOUT: Duration = Duration::from_secs(600);

/// What the files of this host tell of its member of the store, which no probe finds.
pub struct ServerFault {
    pub problem: String,
    /// A command.
    pub fix: &'static str,
}

pub async fn run(args: Args, server_fault: Option<&ServerFault>) -> Result<ExitCode> {
    ensure!(args.timeout <= MAX_TIMEOUT, "--timeout is {:?}, and may be at most {MAX_TIMEOUT:?}", args.timeout);
    let examinations = if args.this_node {
        vec![node::examine(&args.socket, server_fault).await]
    } else if args.kubernetes.is_given() || !args.multi_cluster.is_empty() {
        let others = args.multi_cluster.iter().map(|context| Some(context.as_str()));
        let contexts = [args.kubernetes.context.as_deref()].into_iter().chain(others);
        let examine =
            async |context| kubernetes::examine(&args.kubernetes.cluster_of(context).await?, args.timeout).await;
        try_join_all(contexts.map(examine)).await?.concat()
    } else {
        cli_support::kubernetes::suggest_context(&args.socket);
        through_store(&args.socket, args.timeout, server_fault).await
    };
    let diagnosis = Diagnosis::of(&examinations);
    match (args.output.output, args.this_node) {
        (Form::Table, _) => print(&diagnosis.text())?,
        (_, true) => args.output.value(&examinations[0])?,
        (_, false) => args.output.value(&diagnosis)?,
    }
    Ok(if diagnosis.errors == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Asks all nodes of this host's cluster. If that is not possible, this node is still examined.
async fn through_store(socket: &Socket, limit: Duration, server_fault: Option<&ServerFault>) -> Vec<Examination> {
    let ask = async {
        let options: agent_options::Options = node::ask(socket, paths::OPTIONS).await?;
        let path = format!("{}?timeout={}", paths::EXAMINATION, limit.as_secs().max(1));
        let answers = tokio::time::timeout(limit + node::AGENT, socket.post::<Examinations>(&path)).await??;
        anyhow::Ok((options.get("cluster-name").to_owned(), answers))
    };
    match ask.await {
        Ok((cluster, answers)) => {
            let why = format!(
                "it does not answer within {limit:?}: its agent is stopped, is of an earlier version, \
                 or does not reach the store"
            );
            let examination = |(node, answer): (String, Option<Examination>)| match answer {
                Some(answer) => Examination { cluster: cluster.clone(), node, ..answer },
                None => silent(&cluster, &node, &why, &Platform::here().restart_agent()),
            };
            answers.into_iter().map(examination).collect()
        }
        Err(failure) => {
            let mut own = node::examine(socket, server_fault).await;
            if own.findings.iter().all(|finding| finding.layer != Layer::Agent) {
                let message = format!("the other nodes cannot be asked: {failure:#}");
                own.findings.push(error(
                    Layer::Agent,
                    &own.cluster,
                    message,
                    "causeway doctor --this-node    # on each of them",
                ));
            }
            vec![own]
        }
    }
}

/// Stands for the examination of a node that did not answer.
fn silent(cluster: &str, node: &str, why: &str, fix: &str) -> Examination {
    let findings = vec![error(Layer::Agent, cluster, why, fix)];
    Examination { cluster: cluster.to_owned(), node: node.to_owned(), findings, ..Examination::default() }
}

fn error(layer: Layer, to: &str, message: impl Into<String>, fix: impl Into<String>) -> Finding {
    Finding { severity: Severity::Error, layer, to: to.to_owned(), message: message.into(), fix: fix.into() }
}

fn warning(layer: Layer, to: &str, message: impl Into<String>, fix: impl Into<String>) -> Finding {
    Finding { severity: Severity::Warning, ..error(layer, to, message, fix) }
}
