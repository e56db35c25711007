//! CiliumIdentity objects.

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::Mesh;

use super::objects::{self, api, apply, causeway, shows};

const IDENTITIES: &str = "/apis/cilium.io/v2/ciliumidentities";
const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/causeway-operator";
const MODE: &str = "--identity-allocation-mode=crd";

/// The cluster has an identity that Cilium has allocated, and that the store does not know.
pub(super) fn existing_objects_keep_their_numbers(mesh: &mut Mesh) -> Result<()> {
    ensure!(api(mesh).get(IDENTITIES)?["items"] == json!([]), "the mode kvstore writes no objects");
    let labels = json!({
        "k8s:app": "cart",
        "k8s:io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name": "shop",
        "k8s:io.cilium.k8s.policy.cluster": "east",
        "k8s:io.cilium.k8s.policy.serviceaccount": "default",
        "k8s:io.kubernetes.pod.namespace": "shop",
    });
    let object = json!({"apiVersion": "cilium.io/v2", "kind": "CiliumIdentity", "metadata": {"name": "77777"}, "security-labels": labels});
    apply(mesh, IDENTITIES, object)?;

    let agent = mesh.agents.get_mut("east-2").context("an agent")?;
    agent.stop()?;
    let words = [agent.command_line(), &[MODE.to_owned()]].concat();
    mesh.restart_agent_as("east-2", words)?;
    shows("new pods wait until an operator", || causeway(mesh, 1, "statedb show alarms"))?;
    restart_operator(mesh, MODE)?;
    objects::start_pod(mesh, 1, "cart", "cart")?;
    shows("77777", || causeway(mesh, 1, "endpoint list"))?;
    shows(r#""k8s:app":"web""#, || api(mesh).get(IDENTITIES))?;

    // An identity that is collected loses its object, and does not come back from it.
    mesh.remove_pod("cart")?;
    restart_operator(mesh, "--identity-gc-interval=1s")?;
    shows("404", || api(mesh).get(&format!("{IDENTITIES}/77777")).err().context("it exists"))?;
    ensure!(
        mesh.stores["east"].etcdctl(&["get", "cilium/state/identities/v1/id/77777"])?.is_empty(),
        "it is in the store"
    );
    ensure!(api(mesh).get(IDENTITIES)?.to_string().contains(r#""k8s:app":"web""#), "an identity in use is gone");
    Ok(())
}

fn restart_operator(mesh: &mut Mesh, flag: &str) -> Result<()> {
    let operator = mesh.operators.get_mut("east").context("an operator")?;
    operator.stop()?;
    let words = [operator.command_line(), &[flag.to_owned()]].concat();
    ensure!(api(mesh).get(LEASE)?["spec"]["holderIdentity"] == "", "an operator that ends releases its Lease");
    mesh.restart_as(|parts| parts.operators.get_mut("east"), words)
}
