//! What the chart reads from a cluster, and what it does where it cannot.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{CORE, Cluster, NODES};
use crate::chart::Objects;

/// It took the first endpoint of the Service, so a cluster with three API servers depended on one.
pub(super) fn auto_finds_an_address_that_lasts(cluster: &Cluster) -> Result<()> {
    let variables = || {
        cluster.install("k8sServiceHost=auto")?;
        anyhow::Ok(cluster.container("causeway-operator", 0)?["env"].take())
    };
    let url = format!("https://{}:6443", cluster.mesh.cluster("east")?.store_ip);
    ensure!(variables()? == json!([{"name": "CAUSEWAY_K8S_API_SERVER_URLS", "value": url}]));

    let kubeconfig = json!({"clusters": [{"name": "", "cluster": {"server": "https://[2001:db8::1]:8443"}}]});
    cluster.apply(&[json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "cluster-info", "namespace": "kube-public"},
        "data": {"kubeconfig": kubeconfig.to_string()},
    })])?;
    let expected = json!([
        {"name": "KUBERNETES_SERVICE_HOST", "value": "2001:db8::1"}, {"name": "KUBERNETES_SERVICE_PORT", "value": "8443"},
    ]);
    ensure!(variables()? == expected);

    // A command with few requests must not fail because the first server is down.
    let urls = format!("--k8s-api-server-urls=https://127.0.0.1:1,{url}");
    cluster
        .run("causeway-store-placer", &["place-store", "kube-system", "causeway-store-address", "--once", &urls])
        .map(drop)
}

pub(super) fn the_default_pool_avoids_services_and_nodes_and_then_stays(cluster: &Cluster) -> Result<()> {
    let pool = |values: &str| {
        cluster.install(values)?;
        anyhow::Ok(
            cluster.api.get(&format!("{CORE}/configmaps/causeway-config"))?["data"]["cluster-pool-ipv4-cidr"].take(),
        )
    };
    ensure!(pool("cluster.id=9")? == "10.0.0.0/16", "nodes have ranges of the pool that the cluster began with");
    // Earlier releases left other plugins alone, and had no such key.
    let path = format!("{CORE}/configmaps/causeway-config");
    let mut config = cluster.api.get(&path)?;
    let exclusive = config["data"].as_object_mut().and_then(|data| data.remove("cni-exclusive"));
    ensure!(exclusive == Some("true".into()), "an install is exclusive: {exclusive:?}");
    cluster.api.request("PUT", &path, Some(&config.to_string()))?;
    cluster.install("cluster.id=9")?;
    ensure!(cluster.api.get(&path)?["data"]["cni-exclusive"] == "false", "an upgrade sets Multus aside");
    cluster.node("in-a-cloud", "10.0.3.7")?;
    for (id, expected) in [(96, "10.224.0.0/16"), (0, "10.128.0.0/16")] {
        cluster.api.delete(&format!("{CORE}/configmaps/causeway-config"))?;
        let found = pool(&format!("cluster.id={id}"))?;
        ensure!(found == expected, "id {id}: {found}");
    }
    cluster.api.delete(&format!("{NODES}/in-a-cloud"))
}

/// `helm template` prints no CRDs, and guides for Cilium do not ask for them.
pub(super) fn a_rendering_without_a_cluster_is_whole(cluster: &Cluster) -> Result<()> {
    let definition = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/ciliumpodippools.cilium.io";
    cluster.api.delete(definition)?;
    let pool = "ipam.operator.autoCreateCiliumPodIPPools.default.ipv4";
    let mut objects = Objects::of(&format!("ipam.mode=multi-pool,{pool}.cidrs={{10.7.0.0/16}},{pool}.maskSize=26"));
    ensure!(objects.option("cluster-pool-ipv4-cidr").is_null(), "the pool default would be defined twice");
    // Another namespace, so that the release stays Helm's.
    cluster.apply(&[json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "rendered"}})])?;
    let is_job = |object: &serde_json::Value| {
        object["metadata"]["name"].as_str().is_some_and(|name| name.starts_with("causeway-objects"))
    };
    objects.0.retain(|object| is_job(object) || !object["metadata"]["namespace"].is_null());
    for object in objects.0.iter_mut().filter(|object| !is_job(object)) {
        object["metadata"]["namespace"] = "rendered".into();
    }
    cluster.apply(&objects.0)?;
    cluster.api.log_in("causeway-objects")?;
    testbed::wait_until("the CRD is gone", std::time::Duration::from_secs(30), || {
        ensure!(cluster.api.get(definition).is_err());
        Ok(())
    })?;
    let printed = cluster.run("causeway-objects", &["create-missing", "kube-system", "causeway-objects"])?;
    ensure!(
        printed.matches(": created").count() == 2 && printed.contains("/ciliumnetworkpolicies.cilium.io: exists"),
        "{printed}"
    );
    let created = cluster.api.get("/apis/cilium.io/v2alpha1/ciliumpodippools/default")?;
    ensure!(created["spec"] == json!({"ipv4": {"cidrs": ["10.7.0.0/16"], "maskSize": 26}}), "{created}");
    Ok(())
}
