//! Proof 5: a policy by `io.cilium.k8s.policy.cluster` separates clusters.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::Demo;

/// Pods `app=echo` take packets of one cluster's pods alone.
fn from_cluster(cluster: &str) -> Value {
    json!({
        "endpointSelector": {"matchLabels": {"app": "echo"}},
        "ingress": [{"fromEndpoints": [{"matchLabels": {"io.cilium.k8s.policy.cluster": cluster}}]}],
    })
}

/// First west alone, then east alone, then no policy.
///
/// # Errors
///
/// When the wrong cluster's pod is answered.
pub fn prove(demo: &mut Demo) -> Result<String> {
    let manifests = demo.mesh.manifests("east")?;
    let both = |demo: &Demo, east: bool, west: bool| -> Result<()> {
        for ipv6 in [false, true] {
            demo.expect("client-a", "echo-b", ipv6, east)?;
            demo.expect("client-w", "echo-b", ipv6, west)?;
        }
        Ok(())
    };
    both(demo, true, true).context("control, before the policy")?;
    manifests.policy("demo", "by-cluster", &from_cluster("west"))?;
    both(demo, false, true).context("west alone is allowed")?;
    manifests.policy("demo", "by-cluster", &from_cluster("east"))?;
    both(demo, true, false).context("east alone is allowed")?;
    manifests.remove_policy("demo", "by-cluster")?;
    both(demo, true, true).context("control, after the policy")?;
    Ok("west alone, east alone, both; IPv4 and IPv6; a control before and after".to_owned())
}
