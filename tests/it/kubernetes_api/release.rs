//! What the chart does with a cluster: its schemas for objects, and its certificates.

use anyhow::{Result, ensure};
use serde_json::json;
use testbed::Mesh;
use testbed::kubernetes::CHART;

use super::objects::{POLICIES, api, apply, policy_for};

const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";

pub(super) fn nonsense_is_no_policy(mesh: &mut Mesh) -> Result<()> {
    for (rule, expected) in [
        (json!({"fromEndpoint": [{}]}), "fromEndpoint: field not declared"),
        (json!({"fromEntities": ["wrold"]}), "Unsupported value"),
        (json!({"fromCIDR": ["10.0.0.0/33"]}), "must be of type cidr"),
        (json!({"toPorts": [{"ports": [{"port": 80}]}]}), "expected string"),
    ] {
        let mut policy = policy_for("");
        policy["spec"]["ingress"] = json!([rule]);
        let answer = apply(mesh, POLICIES, policy);
        ensure!(answer.as_ref().is_err_and(|error| error.to_string().contains(expected)), "{rule}: {answer:?}");
    }
    Ok(())
}

/// New certificates at each upgrade would lock running agents out of their store.
pub(super) fn certificates_outlive_upgrades(mesh: &mut Mesh) -> Result<()> {
    let api = api(mesh);
    let secret = |name: &str| anyhow::Ok(api.get(&format!("{SECRETS}/{name}"))?["data"].take());
    let upgrade = |values: &str| api.helm(&["upgrade", "causeway", CHART, "--reuse-values", "--set", values]);
    let of_store = secret("causeway-store-client-cert")?;
    upgrade(
        "cluster.name=east,cluster.id=1,clustermesh.useAPIServer=true,clustermesh.apiserver.tls.auto.method=cronJob,\
         hubble.tls.auto.method=cronJob",
    )?;
    api.log_in("causeway-certificates")?;
    let kubeconfig = format!("--k8s-kubeconfig-path={}", api.kubeconfig("causeway-certificates"));
    let job = || {
        mesh.causeway(
            &mesh.cluster("east")?.nodes[0],
            &["chart", "certificates", "kube-system", "causeway-certificates", &kubeconfig],
        )
    };
    job()?;
    let (server, remote) = (secret("clustermesh-apiserver-server-cert")?, secret("clustermesh-apiserver-remote-cert")?);
    ensure!(remote["ca.crt"] == secret("cilium-ca")?["ca.crt"], "the mesh has one authority");
    ensure!(secret("hubble-server-certs")?["ca.crt"] == remote["ca.crt"], "other clusters would not trust Hubble");
    ensure!(remote["ca.crt"] != of_store["ca.crt"], "the store has another authority than the mesh");

    upgrade("clustermesh.apiserver.tls.auto.server.extraIpAddresses={192.0.2.7}")?;
    job()?;
    ensure!(secret("clustermesh-apiserver-server-cert")? != server, "a further address needs a new certificate");
    ensure!(secret("clustermesh-apiserver-remote-cert")? == remote, "the Job has replaced a certificate");
    ensure!(secret("causeway-store-client-cert")? == of_store, "Helm has replaced a certificate");

    // Kubernetes deletes a Secret with its owner, and other clusters would refuse the next authority.
    let owners = |name: &str| anyhow::Ok(api.get(&format!("{SECRETS}/{name}"))?["metadata"]["ownerReferences"].take());
    ensure!(owners("cilium-ca")?.is_null(), "the mesh's authority would go with the release");
    let list = api.get("/api/v1/namespaces/kube-system/configmaps/causeway-certificates")?["metadata"].take();
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": list["name"], "uid": list["uid"]});
    let metadata = json!({"name": "cilium-ca", "ownerReferences": [owner]});
    api.apply(SECRETS, &json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata}))?;
    job()?;
    ensure!(owners("cilium-ca")?.is_null(), "the authority of an earlier version would go with the release");
    Ok(())
}
