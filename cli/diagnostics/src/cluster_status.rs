//! `causeway status --context`: all of Causeway in a Kubernetes cluster, as `cilium status` shows it.

mod backups;
mod placer;
mod report;
mod stores;
mod workload;

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use api::{Healthz, State};
use cli_support::abridge::{REASON, shorten};
use cli_support::kubernetes::{AGENT, Cluster, PART_OF, Pod, Release, release_name};
use cli_support::output::print;
use futures_util::{StreamExt, stream};
use serde_json::Value;
use tokio::time::Instant;

pub use self::report::Report;
use self::stores::Stores;
use self::workload::Workload;

/// Agents that are asked at the same time. Each is a connection through the API server.
const AT_ONCE: usize = 64;
/// Time limit for the answer of an agent.
const ANSWER: Duration = Duration::from_secs(20);
/// Pause between two looks at a cluster.
const PAUSE: Duration = Duration::from_secs(2);

/// How to wait for a cluster.
pub struct Wait {
    pub limit: Duration,
    pub ignore_warnings: bool,
    /// Whether to say what is missing, whenever that changes.
    pub is_interactive: bool,
}

/// What `install --wait` does.
pub async fn wait_and_print(cluster: &Cluster, limit: Duration) -> Result<ExitCode> {
    let (report, is_ready) = wait(cluster, &Wait { limit, ignore_warnings: false, is_interactive: true }).await?;
    print(&report.text(false))?;
    Ok(if is_ready { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the last report, and whether it is as it was waited for. The API server may be down or empty at first.
pub async fn wait(cluster: &Cluster, how: &Wait) -> Result<(Report, bool)> {
    let (end, mut said) = (Instant::now() + how.limit, String::new());
    let mut last = Err(anyhow::anyhow!("context {} does not answer", cluster.context));
    while let Ok(report) = tokio::time::timeout_at(end, read(cluster)).await {
        let missing = match &report {
            Ok(report) => report.first_problem(how.ignore_warnings),
            Err(error) => Some(format!("{error:#}")),
        };
        let Some(missing) = missing else { return Ok((report?, true)) };
        if how.is_interactive && missing != said {
            eprintln!("waiting: {}", shorten(&cli_support::output::visible(&missing), REASON));
        }
        (last, said) = (report, missing);
        if Instant::now() + PAUSE >= end {
            break;
        }
        tokio::time::sleep(PAUSE).await;
    }
    let gave_up = format!("gave up after {:?}", how.limit);
    let report = last.context(gave_up.clone())?;
    eprintln!("error: {gave_up}");
    Ok((report, false))
}

pub async fn read(cluster: &Cluster) -> Result<Report> {
    let config = cluster.config().await?;
    let pods = cluster.list(&format!("{}?{PART_OF}", cluster.path("pods"))).await?;
    let nodes = cluster.list("/api/v1/nodes").await?;
    let mut workloads = Vec::new();
    let mut needs_placer = false;
    for (kind, plural) in [("DaemonSet", "daemonsets"), ("Deployment", "deployments"), ("StatefulSet", "statefulsets")]
    {
        let objects =
            cluster.list(&format!("/apis/apps/v1/namespaces/{}/{plural}?{PART_OF}", cluster.namespace)).await?;
        needs_placer |= objects.iter().any(placer::is_needed_by);
        workloads.extend(objects.iter().map(|object| Workload::new(kind, object, &pods, nodes.len())));
    }
    let mut healthy = None;
    let mut have_agents_failed = false;
    if let Some(agents) = workloads.iter_mut().find(|workload| workload.name == "causeway") {
        healthy = ask_agents(cluster, &pods, agents).await;
        have_agents_failed = !agents.errors.0.is_empty();
    }
    let has_placer = workloads.iter().any(|workload| workload.name == "causeway-store-placer");
    placer::check_both_exist(&mut workloads, needs_placer);
    if let Some(store) = workloads.iter_mut().find(|workload| workload.name == "causeway-store") {
        if has_placer {
            placer::ask(cluster, &nodes, store).await?;
        }
        if let Some(agent) = &healthy {
            ask_members(cluster, agent, store).await;
        } else if have_agents_failed {
            store.warnings.add("causeway-store", "no agent is healthy, so none has asked its members".to_owned());
        }
        backups::ask(cluster, store).await?;
    }
    // Whoever may only look at a cluster may not read Helm's Secrets.
    let release = Release::read(cluster, &release_name(&config)).await.ok().flatten();
    let mut report = Report::new(workloads, release.map(|release| release.version().to_owned()));
    if config["data"]["disable-endpoint-crd"] != "true" {
        report.pods = count_pods(cluster).await.ok();
    }
    Ok(report)
}

/// Returns one that is healthy.
async fn ask_agents(cluster: &Cluster, pods: &[Value], agents: &mut Workload) -> Option<Pod> {
    let is_running = |pod: &&Value| agents.has(pod) && pod["status"]["phase"] == "Running";
    let pods: Vec<Pod> = pods.iter().filter(is_running).map(Pod::of).collect();
    let ask =
        async |pod| cluster.exec(pod, AGENT, &["causeway", "status", "-o", "json"], ANSWER).await?.json::<Healthz>();
    let answers: Vec<_> = stream::iter(&pods).map(ask).buffered(AT_ONCE).collect().await;
    let mut healthy = None;
    let mut stores = Stores::default();
    for (pod, answer) in pods.into_iter().zip(answers) {
        let place = format!("{} on {}", pod.name, pod.node);
        if let Ok(health) = &answer {
            stores.add(&place, &health.kvstore_detail);
        }
        match answer {
            Err(error) => agents.errors.add(&place, format!("its agent does not answer: {}", error.root_cause())),
            Ok(health) if health.kvstore.state != State::Ok => {
                agents.errors.add(&place, format!("{} ({})", health.cilium.msg, shorten(&health.kvstore.msg, REASON)));
            }
            Ok(health) if health.cilium.state != State::Ok => agents.errors.add(&place, health.cilium.msg),
            Ok(health) => {
                let groups = health.alarm_summary.into_iter().flat_map(|summary| summary.groups);
                groups.for_each(|group| agents.notices.add(&place, group.message));
                healthy = Some(pod);
            }
        }
    }
    stores.compare(agents);
    healthy
}

/// A member's pod is ready also while that lags, has a full disk or has lost its files.
async fn ask_members(cluster: &Cluster, agent: &Pod, store: &mut Workload) {
    match cluster.exec(agent, AGENT, &["causeway", "status", "--brief"], ANSWER).await {
        Ok(printed) if printed.is_success => {}
        Ok(printed) => {
            let said = printed.stdout.trim().trim_start_matches("degraded: ");
            store.errors.add("causeway-store", if said.is_empty() { printed.stderr.trim() } else { said }.to_owned());
        }
        Err(error) => {
            store.errors.add("causeway-store", format!("its members cannot be asked: {}", error.root_cause()))
        }
    }
}

/// How many of the running pods with an address of their own have an endpoint.
async fn count_pods(cluster: &Cluster) -> Result<report::Pods> {
    let name = |object: &Value| format!("{}/{}", object["metadata"]["namespace"], object["metadata"]["name"]);
    let endpoints: BTreeSet<_> = cluster.list("/apis/cilium.io/v2/ciliumendpoints").await?.iter().map(name).collect();
    let pods = cluster.list("/api/v1/pods?fieldSelector=status.phase%3DRunning").await?;
    let pods: Vec<_> = pods.iter().filter(|pod| pod["spec"]["hostNetwork"] != true).map(name).collect();
    Ok(report::Pods { all: pods.len(), managed: pods.iter().filter(|pod| endpoints.contains(*pod)).count() })
}
