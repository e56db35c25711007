//! Reaches the relay of a Kubernetes cluster through its API server.
//!
//! No local port is opened, so other users of this machine cannot read along.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use cli_support::kubernetes::{self, Pod, items};
use hubble_flows::transport::{self, ClientTls, Target};
use tonic::transport::Channel;

/// Fits the certificate that the chart issues for a relay, `*.hubble-relay.cilium.io`.
const SERVER_NAME: &str = "cli.hubble-relay.cilium.io";

#[derive(clap::Args)]
#[group(id = "kubernetes")]
pub(crate) struct Options {
    /// Ask the relay of a Kubernetes cluster, through its API server; each of the following three options implies it
    #[arg(long, short = 'P')]
    port_forward: bool,
    /// Context of the kubeconfig file that names the cluster [default: the current one]
    #[arg(long, visible_alias = "kube-context", value_name = "CONTEXT")]
    context: Option<String>,
    /// Kubeconfig file [default: those of KUBECONFIG, else ~/.kube/config]
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Namespace in which the relay runs [default: kube-system]
    #[arg(long, value_name = "NAMESPACE", value_parser = kubernetes::name)]
    kube_namespace: Option<String>,
}

impl Options {
    pub(crate) fn is_given(&self) -> bool {
        self.port_forward || self.context.is_some() || self.kubeconfig.is_some() || self.kube_namespace.is_some()
    }

    /// Chooses a ready pod of the relay. The target only names it, for messages.
    pub(crate) async fn connect(
        &self,
        tls: Option<(ClientTls, Option<String>)>,
        timeout: Duration,
    ) -> Result<(Target, Channel)> {
        let (context, kubeconfig) = (self.context.clone(), self.kubeconfig.clone());
        let cluster = kubernetes::Options { context, kubeconfig, namespace: self.kube_namespace.clone() };
        let cluster = cluster.cluster().await?;
        let (context, namespace) = (&cluster.context, &cluster.namespace);
        let mut pods = cluster.list(&format!("{}?labelSelector=k8s-app%3Dhubble-relay", cluster.path("pods"))).await?;
        pods.retain(|pod| pod["metadata"]["deletionTimestamp"].is_null());
        anyhow::ensure!(
            !pods.is_empty(),
            "context {context} has no relay in namespace {namespace}: set hubble.relay.enabled=true in the chart, or give \
             --kube-namespace"
        );
        let object = pods.iter().find(|pod| Pod::of(pod).is_ready).with_context(|| {
            format!("no relay is ready: `kubectl --context {context} -n {namespace} logs deploy/hubble-relay` says why")
        })?;
        let mut ports = items(&object["spec"]["containers"]).flat_map(|container| items(&container["ports"]));
        let port = ports.find(|port| port["name"] == "grpc").and_then(|port| port["containerPort"].as_u64());
        let pod = Pod::of(object);
        let port: u16 = port.with_context(|| format!("pod {} has no port named grpc", pod.name))?.try_into()?;
        let tls = tls.map(|(files, name)| (files, name.or_else(|| Some(SERVER_NAME.to_owned()))));
        let target = Target::parse(&format!("{}:{port}", pod.name), tls);
        let dial = move || {
            let (cluster, pod) = (cluster.clone(), pod.clone());
            async move { cluster.forward(&pod, port).await.map_err(|error| format!("{error:#}")) }
        };
        Ok((target.clone(), transport::channel_through(target, timeout, dial)))
    }
}
