//! `causeway clustermesh enable` and `disable` on Kubernetes.

use anyhow::{Result, bail};
use cli_support::kubernetes::Options;
use cli_support::output::print;
use cli_support::retry;
use peering::Platform;
use serde_json::{Value, json};

use super::{Helm, Installation, values};
use crate::api_server;

/// Managed clusters by a label of their nodes, each with an annotation that keeps a load balancer out of the internet.
const CLOUDS: [(&str, &str, &str); 4] = [
    ("cloud.google.com/gke-nodepool", "networking.gke.io/load-balancer-type", "Internal"),
    ("kubernetes.azure.com/cluster", "service.beta.kubernetes.io/azure-load-balancer-internal", "true"),
    ("eks.amazonaws.com/nodegroup", "service.beta.kubernetes.io/aws-load-balancer-scheme", "internal"),
    // The one above is for AWS's optional controller, this one for the built-in one.
    ("eks.amazonaws.com/nodegroup", "service.beta.kubernetes.io/aws-load-balancer-internal", "true"),
];

/// The flags of `enable` on Kubernetes
#[derive(clap::Args)]
#[group(id = "enable-kubernetes", conflicts_with = "address")]
pub(in super::super) struct Enable {
    /// On Kubernetes: type of the API server's Service [default: an internal LoadBalancer on GKE, AKS and EKS, else NodePort]
    #[arg(long, value_name = "TYPE", value_parser = ["LoadBalancer", "NodePort"])]
    service_type: Option<String>,
    /// On Kubernetes: mirror remote clusters, so that not every agent connects to them [default: as it is, at first true]
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    enable_kvstoremesh: Option<bool>,
    /// On Kubernetes: wait until the API server is ready and the agents are restarted
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    helm: Helm,
}

impl Enable {
    /// Whether a flag says that the command is about Kubernetes.
    pub(in super::super) fn is_given(&self) -> bool {
        self.service_type.is_some() || self.enable_kvstoremesh.is_some() || self.helm.is_given()
    }
}

pub(in super::super) async fn enable(place: &Options, all: &api_server::Enable) -> Result<()> {
    let args = &all.kubernetes;
    anyhow::ensure!(
        all.address.is_none(),
        "--address is for plain hosts; on Kubernetes, `connect` takes the addresses"
    );
    let installation = Installation::read(place.cluster().await?).await?;
    if let Some(why) = installation.facts.unfit(Platform::Kubernetes) {
        bail!("nothing was changed: {why}");
    }
    let mut change = args.helm.begin(&installation).await?;
    values::enable(&mut change.values);
    let server = &mut change.values["clustermesh"]["apiserver"];
    match &args.service_type {
        Some(kind) => values::merge(server, json!({"service": {"type": kind}})),
        None if server["service"]["type"].is_null() => {
            values::merge(server, default_service(&installation.node_labels))
        }
        None => {}
    }
    if let Some(enabled) = args.enable_kvstoremesh {
        values::merge(server, json!({"kvstoremesh": {"enabled": enabled}}));
    }
    if server["service"]["type"] == "NodePort" {
        eprintln!(
            "⚠️  With a Service of type NodePort, other clusters lose this one when the node that they dial is removed"
        );
    }
    if !args.helm.apply(&[change], 1).await? {
        return Ok(());
    }
    if args.wait {
        let ready = async || installation.check_api_server().await.and(installation.check_agents().await);
        retry::until(all.timeout.unwrap_or(super::connect::TIMEOUT), ready, |()| None).await?;
    }
    let name = installation.name();
    let flags = installation.cluster.flags();
    print(&format!(
        "✅ ClusterMesh is enabled in cluster {name}. Enable it in the other cluster, too, and then run:\n  \
         causeway clustermesh connect {flags} --destination-context OTHER\n"
    ))
}

pub(in super::super) async fn disable(place: &Options, helm: &Helm) -> Result<()> {
    let installation = Installation::read(place.cluster().await?).await?;
    let mut change = helm.begin(&installation).await?;
    values::disable(&mut change.values);
    if helm.apply(&[change], 1).await? {
        let name = installation.name();
        print(&format!(
            "✅ ClusterMesh is disabled in cluster {name}. Others keep what they know until they run `disconnect`.\n"
        ))?;
    }
    Ok(())
}

fn default_service(node_labels: &Value) -> Value {
    let of_cloud = CLOUDS.iter().filter(|(label, ..)| !node_labels[label].is_null());
    let annotations: Value = of_cloud.map(|(_, key, value)| (*key, *value)).collect();
    if annotations == json!({}) {
        return json!({"service": {"type": "NodePort"}});
    }
    json!({"service": {"type": "LoadBalancer", "annotations": annotations}})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_balancer_that_nobody_asked_for_is_internal() {
        let managed = default_service(&json!({"kubernetes.azure.com/cluster": "a"}));
        assert_eq!(
            managed["service"]["annotations"]["service.beta.kubernetes.io/azure-load-balancer-internal"],
            "true"
        );
        let expected = json!({
            "service.beta.kubernetes.io/aws-load-balancer-scheme": "internal",
            "service.beta.kubernetes.io/aws-load-balancer-internal": "true",
        });
        assert_eq!(default_service(&json!({"eks.amazonaws.com/nodegroup": "a"}))["service"]["annotations"], expected);
        assert_eq!(default_service(&Value::Null), json!({"service": {"type": "NodePort"}}));
    }
}
