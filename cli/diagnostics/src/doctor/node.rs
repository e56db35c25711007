//! Examines this node. What it contacts follows from the options and tables of the running agent alone.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, anyhow};
use api::{AlarmGroup, DataPaths, Examination, Finding, Healthz, Layer, Severity, paths};
use cli_support::client::Socket;
use futures_util::{StreamExt, stream};
use serde::de::DeserializeOwned;

use super::ServerFault;
use super::agent_options::Options;
use super::fixes::Platform;
use super::{data_path, host, manifests, silent, stores};
use crate::troubleshoot::{self, Report};

/// Time limit for an answer of the agent, which may have to wait for probes or for its store.
pub(super) const AGENT: Duration = Duration::from_secs(20);
/// Time limit for each step of a connection to a store.
const STEP: Duration = Duration::from_secs(5);
/// Remote clusters that are examined at the same time. Each takes one connection at a time.
const AT_ONCE: usize = 256;
/// Limits of the findings of a node, and of their texts in characters: all nodes' answers pass through the store.
const FINDINGS: usize = 32;
const TEXT: usize = 600;

pub(super) async fn ask<T: DeserializeOwned>(socket: &Socket, path: &str) -> Result<T> {
    let answer = tokio::time::timeout(AGENT, socket.get(path)).await;
    answer.unwrap_or_else(|_| Err(anyhow!("the agent does not answer within {AGENT:?}")))
}

pub(super) async fn examine(socket: &Socket, server_fault: Option<&ServerFault>) -> Examination {
    let platform = Platform::here();
    let options = ask::<Options>(socket, paths::OPTIONS).await;
    let (cluster, node) = match &options {
        Ok(options) => (options.get("cluster-name").to_owned(), options.get("node-name").to_owned()),
        Err(_) => ("-".to_owned(), "this node".to_owned()),
    };
    let examined = async { with_agent(socket, &options?, &platform).await };
    let mut examination = match examined.await {
        Ok(examination) => Examination { cluster, node, ..examination },
        Err(error) => silent(&cluster, &node, &format!("{error:#}"), &platform.restart_agent()),
    };
    let of_server =
        server_fault.map(|fault| super::error(Layer::Store, &examination.cluster, &fault.problem, fault.fix));
    examination.findings.extend(of_server);
    examination
}

async fn with_agent(socket: &Socket, options: &Options, platform: &Platform) -> Result<Examination> {
    let own = options.get("cluster-name");
    let filtered = host::filtered_packets();
    // Agents of releases without encryption do not know the path.
    let encryption = async || ask::<api::EncryptionStatus>(socket, paths::ENCRYPTION).await.unwrap_or_default();
    let before = encryption().await;
    let (store, remotes, data_paths, config) = tokio::join!(
        troubleshoot::of_options(options.get("kvstore-opt"), STEP),
        remotes(Path::new(options.get("clustermesh-config"))),
        ask::<DataPaths>(socket, paths::DATA_PATHS),
        ask::<api::Config>(socket, paths::CONFIG),
    );
    let (data_paths, health) = (data_paths?, ask::<Healthz>(socket, paths::HEALTHZ).await?);
    let states = &health.cluster_mesh.clusters;
    let mut findings = stores::own(own, &store, health.kvstore_detail.heartbeat_age, platform);
    findings.extend(stores::remotes(own, &remotes, states, platform));
    let encryption = super::encryption::Encryption([before, encryption().await]);
    findings.extend(data_path::findings(&data_paths, options, &config?, &encryption, platform));
    let is_losing = findings.iter().any(|finding| finding.layer >= Layer::Name && finding.layer != Layer::Ranges);
    findings.extend(host::findings(options, host::filtered_packets().saturating_sub(filtered), is_losing));
    if findings.iter().all(|finding| finding.severity != Severity::Error) {
        findings.extend(about_alarms(own, &health));
    }
    findings.extend(about_releases(own, &health));
    let names = remotes.iter().map(|report| &report.name).chain(states.iter().map(|state| &state.name));
    let remotes = names.cloned().collect::<BTreeSet<_>>().into_iter().collect();
    let manifests = manifests::hashes(options.get("k8s-manifests"));
    Ok(Examination {
        remotes,
        probed: data_paths.peers.len(),
        findings: limited(findings),
        manifests,
        ..Examination::default()
    })
}

/// What is left of an upgrade or a way back. Nodes of an older release cannot say so themselves.
fn about_releases(cluster: &str, health: &Healthz) -> Vec<Finding> {
    let fixes = [
        (api::NODES_BEHIND, "causeway defaults    # lists the releases of all nodes; finish the upgrade"),
        (api::PREPARED_FOR_DOWNGRADE, "sudo causeway prepare-downgrade --undo    # or install the older release"),
    ];
    let finding = |(name, fix): (&str, &str)| {
        let message = health.alarms.iter().find_map(|alarm| alarm.strip_prefix(name)?.strip_prefix(": "))?;
        Some(super::warning(Layer::Agent, cluster, message, fix))
    };
    fixes.into_iter().filter_map(finding).collect()
}

/// An agent that is degraded must not look well because all probes pass. Where one fails, its alarms would only repeat that.
fn about_alarms(cluster: &str, health: &Healthz) -> Vec<Finding> {
    let groups = health.alarm_summary.iter().flat_map(|summary| &summary.groups);
    let finding = |AlarmGroup { name, message, .. }: &AlarmGroup| {
        super::warning(
            Layer::Agent,
            cluster,
            format!("{name}: {message}"),
            "causeway status --verbose    # on that node",
        )
    };
    let is_of_releases = |name: &str| [api::NODES_BEHIND, api::PREPARED_FOR_DOWNGRADE].contains(&name);
    groups.filter(|group| group.degrading > 0 && !is_of_releases(&group.name)).map(finding).collect()
}

/// Checks the store of each client file. An agent without a directory has no remote clusters.
async fn remotes(directory: &Path) -> Vec<Report> {
    let names = clustermesh::client_files(directory).unwrap_or_default().into_iter().map(|(name, _)| [name]);
    let check = async |name: [String; 1]| troubleshoot::mesh(&name, directory, STEP).await.unwrap_or_default();
    stream::iter(names).map(check).buffered(AT_ONCE).concat().await
}

fn limited(mut findings: Vec<Finding>) -> Vec<Finding> {
    findings.sort();
    findings.dedup();
    if let Some(first) = findings.get(FINDINGS - 1).filter(|_| findings.len() > FINDINGS).cloned() {
        let message = format!("{} more findings are left out", findings.len() - FINDINGS + 1);
        findings.truncate(FINDINGS - 1);
        findings.push(Finding {
            message,
            fix: "causeway doctor    # again, after the others are fixed".into(),
            ..first
        });
    }
    for finding in &mut findings {
        finding.message = runtime::without_passwords(&finding.message).chars().take(TEXT).collect();
        finding.fix = finding.fix.chars().take(TEXT).collect();
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_limited_and_says_what_it_leaves_out() {
        let lost = (0..511).map(|n| super::super::error(Layer::Tcp, &format!("c{n}"), "x".repeat(9000), "fix"));
        let findings = limited(lost.collect());
        assert_eq!((findings.len(), findings[0].message.len()), (FINDINGS, TEXT));
        assert_eq!(findings[FINDINGS - 1].message, "480 more findings are left out");
    }
}
