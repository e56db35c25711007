//! `causeway clustermesh status` on Kubernetes: asks every agent and every mirror.

mod connectivity;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use api::{Healthz, RemoteCluster};
use base64::prelude::{BASE64_STANDARD, Engine};
use cli_support::kubernetes::{AGENT, Options, Pod};
use cli_support::output::{Form, print, visible};
use cli_support::retry;
use cli_support::view::View;
use futures_util::StreamExt;
use serde_json::{Value, json};

use self::connectivity::{Answer, Connectivity};
use super::Installation;
use super::installation::API_SERVER;
use super::values::Access;
use crate::status::Args;

/// How many pods are asked at the same time, and the time limit for each.
const AT_ONCE: usize = 32;
const EXEC: Duration = Duration::from_secs(20);

struct Status {
    service: Value,
    access: Result<Access>,
    deployment: Result<()>,
    agents: Connectivity,
    mirrors: Option<Connectivity>,
}

pub(in super::super) async fn run(view: &View, place: &Options, args: &Args) -> Result<ExitCode> {
    let installation = Installation::read(place.cluster().await?).await?;
    let waited = if args.wait { wait(&installation, args.timeout).await } else { Ok(()) };
    let show = async || {
        let status = Status::read(&installation).await?;
        match view.output.output {
            Form::Table => print(&status.text(&installation))?,
            _ => view.output.value(&status.json(&installation).await)?,
        }
        Ok(if status.missing().is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    };
    let shown = view.show(show).await;
    waited.and(shown)
}

/// Waits until the API server is ready, and all agents and mirrors are connected to all clusters.
pub(super) async fn wait(installation: &Installation, limit: Duration) -> Result<()> {
    let said = std::cell::RefCell::new(None);
    let missing = |status: &Status| {
        let missing = status.missing();
        if let Some(what) = missing.as_ref().filter(|_| said.replace(missing.clone()) != missing) {
            eprintln!("⌛ Waiting for cluster {}: {}", installation.name(), visible(what));
        }
        missing
    };
    // Between two steps of a rollout all agents may be ready for a moment.
    let read = async || installation.check_agents().await.and(Status::read(installation).await);
    retry::until(limit, read, missing).await
}

// === impl Status ===

impl Status {
    async fn read(installation: &Installation) -> Result<Self> {
        let (cluster, service) = (&installation.cluster, installation.service().await?);
        // What the pods should have, even if it has not reached them yet.
        let secret = cluster.secret("causeway-remote-clusters").await?.unwrap_or_default();
        let files = secret["data"].as_object().into_iter().flatten().map(|(name, _)| name.clone());
        let expected: Vec<String> = files.filter(|name| !name.contains('.')).collect();
        let agent = async |pod: Pod| {
            let printed = cluster.exec(&pod, AGENT, &["causeway", "status", "-o", "json"], EXEC).await;
            let mesh = printed.and_then(|printed| printed.json::<Healthz>()).map(|health| health.cluster_mesh);
            (pod.name, mesh.map(|mesh| Answer { clusters: mesh.clusters, global_services: mesh.num_global_services }))
        };
        let mirror = async |pod: Pod| {
            let command = ["causeway", "clustermesh-apiserver", "kvstoremesh-dbg", "status", "-o", "json"];
            let printed = cluster.exec(&pod, "kvstoremesh", &command, EXEC).await;
            let clusters = printed.and_then(|printed| printed.json::<Vec<RemoteCluster>>());
            (pod.name, clusters.map(|clusters| Answer { clusters, global_services: 0 }))
        };
        let agents = futures_util::stream::iter(cluster.agents().await?).map(agent).buffered(AT_ONCE);
        let agents: Vec<_> = agents.collect().await;
        if agents.is_empty() {
            bail!("cluster {} has no pod of the DaemonSet causeway", installation.name());
        }
        let mirrors = match installation.mirrors().await? {
            Some(pods) => Some(futures_util::future::join_all(pods.into_iter().map(mirror)).await),
            None => None,
        };
        Ok(Self {
            service,
            access: installation.access().await,
            deployment: installation.check_api_server().await,
            agents: Connectivity::of(&expected, agents),
            mirrors: mirrors.map(|answers| Connectivity::of_mirrors(&expected, answers)),
        })
    }

    fn missing(&self) -> Option<String> {
        let unready = |all: &Connectivity, what: &str| {
            (all.not_ready > 0).then(|| format!("{} {what} are not ready", all.not_ready))
        };
        let broken = self.deployment.as_ref().err().map(|error| format!("{error:#}"));
        broken
            .or_else(|| unready(self.mirrors.as_ref()?, "KVStoreMesh replicas"))
            .or_else(|| unready(&self.agents, "nodes"))
    }

    fn text(&self, installation: &Installation) -> String {
        let (kind, mut lines) = (&self.service["spec"]["type"], Vec::new());
        if kind == "NodePort" {
            lines.push(
                "⚠️  Service type NodePort: other clusters lose this one when the node that they dial is removed"
                    .to_owned(),
            );
        }
        lines.push(format!("✅ Service \"{API_SERVER}\" of type {kind} found"));
        match &self.access {
            Ok(access) => {
                lines.push("✅ Cluster access information is available:".to_owned());
                lines.extend(access.addresses().iter().map(|address| format!("  - {address}")));
            }
            Err(error) => lines.push(format!("⚠️  Cluster access information is not available: {error:#}")),
        }
        lines.push(match &self.deployment {
            Ok(()) => format!("✅ Deployment {API_SERVER} is ready"),
            Err(error) => format!("❌ {error:#}"),
        });
        lines.push(format!("ℹ️  KVStoreMesh is {}", if self.mirrors.is_some() { "enabled" } else { "disabled" }));
        let lines: Vec<String> = lines.iter().map(|line| visible(line)).collect();
        format!("{}\n\n{}", lines.join("\n"), self.agents.text(self.mirrors.as_ref(), &installation.cluster.flags()))
    }

    /// Cilium's JSON, without the private key that it has.
    async fn json(&self, installation: &Installation) -> Value {
        let (own, access) = (&installation.facts.own, self.access.as_ref().ok());
        let authorities = installation.authorities().await.unwrap_or_default();
        json!({
            "access_information": {
                "service_type": self.service["spec"]["type"],
                "service_ips": access.map(|access| &access.hosts),
                "service_port": access.map(|access| access.port),
                "cluster_id": own.id.to_string(),
                "cluster_name": own.name.as_str(),
                "ca": BASE64_STANDARD.encode(authorities.iter().map(certificates::Details::pem).collect::<String>()),
                "tunnel": "vxlan",
                "max_connected_clusters": own.layout.max_clusters(),
            },
            "service": self.service,
            "connectivity": self.agents,
            "kvstoremesh": {"enabled": self.mirrors.is_some(), "status": self.mirrors},
        })
    }
}
