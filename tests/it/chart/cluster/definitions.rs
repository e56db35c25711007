//! Our CRDs in place of Cilium's.

use anyhow::{Result, ensure};
use serde_json::json;

use super::Cluster;

/// Back on Cilium, the CRDs kept our schemas, and status writes failed.
pub(super) fn cilium_can_take_them_back(cluster: &Cluster) -> Result<()> {
    let definitions = cluster.api.get("/apis/apiextensions.k8s.io/v1/customresourcedefinitions")?;
    for definition in
        definitions["items"].as_array().into_iter().flatten().filter(|it| it["spec"]["group"] == "cilium.io")
    {
        // `kubectl apply` would leave Cilium's label, with which Cilium takes the CRD for its own.
        let metadata = &definition["metadata"];
        ensure!(metadata["labels"]["io.cilium.k8s.crd.schema.version"] == "0.0.0", "{}", metadata["name"]);
    }
    for (version, kind, plural) in [
        ("cilium.io/v2", "CiliumLoadBalancerIPPool", "ciliumloadbalancerippools"),
        ("cilium.io/v2alpha1", "CiliumL2AnnouncementPolicy", "ciliuml2announcementpolicies"),
    ] {
        let path = format!("/apis/{version}/{plural}");
        let mut object = json!({"apiVersion": version, "kind": kind, "metadata": {"name": "one"}, "spec": {}});
        cluster.api.apply(&path, &object)?;
        object["status"] = json!({"conditions": [{"type": "Written", "status": "True"}]});
        ensure!(cluster.api.apply_status(&path, &object)?["status"] == object["status"], "{kind}");
    }
    Ok(())
}
