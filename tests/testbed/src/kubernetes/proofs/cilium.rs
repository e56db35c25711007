//! A third cluster, which runs stock Cilium with an authority of its own, joins both clusters as docs/migration.md says.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use crate::kubernetes::cluster::{Cluster, SETTLE};
use crate::kubernetes::stage::Stage;
use crate::kubernetes::{Administrator, workload};
use crate::{Cilium, Network, Plan, wait_until};

const SERVICE: &str = "with-cilium";

pub(super) fn joins(stage: &mut Stage) -> Result<String> {
    let folder = stage.plan.dir.parent().context("a run has a folder")?;
    let plan = Plan::new(&stage.plan.run_id, folder, 3).clusters.remove(2);
    Network::attach(&stage.plan)?.add_store(&mut stage.ledger, &plan)?;
    let mut north = Cilium::start(&stage.plan, &plan, &mut stage.ledger)?;
    let _pod = north.add_node()?;
    north.set_service(SERVICE, north.pod_ip(), true)?;
    let mut before = Vec::new();
    for cluster in stage.clusters() {
        // Pods that no policy selects.
        let mut service = workload::service(SERVICE, true);
        service["spec"]["selector"]["app"] = "client".into();
        cluster.apply(service)?;
        before.push(add_to_values(cluster, &north)?);
        north.connect(
            &cluster.plan.name,
            server_address(cluster)?,
            certificate(&stage.administrator()?, cluster, &north)?,
        )?;
    }
    let pods = stage.pods("client")?;
    let mut names: BTreeSet<String> = pods.iter().map(|pod| pod.spec.name.clone()).collect();
    wait_until("Cilium's pod reaches the backends of both clusters", 2 * SETTLE, || {
        let answered = north.ask_backends(SERVICE)?;
        ensure!(answered == names, "{answered:?} answer");
        Ok(())
    })?;
    names.insert("web-north".to_owned());
    for cluster in stage.clusters() {
        let address = cluster.service(SERVICE)?;
        for client in cluster.pods("intruder", 2)? {
            wait_until(&format!("the Service leads to all three clusters from {}", client.node), SETTLE, || {
                let answered = (0..60).map(|_| workload::ask(&client, address)).collect::<Result<BTreeSet<_>>>()?;
                ensure!(answered == names, "{answered:?} answer");
                Ok(())
            })?;
        }
    }
    for (cluster, clusters) in stage.clusters().into_iter().zip(before) {
        cluster.kubectl(&format!("delete service {SERVICE}"))?;
        cluster.install(&json!({"clustermesh": {"config": {"clusters": clusters}}}))?;
    }
    north.uninstall()?;
    Ok("stock clustermesh-apiserver and kvstoremesh meet both, by TLS and users; a global Service has all 5 pods"
        .to_owned())
}

/// Appends Cilium's cluster to the release's list, with the certificate that it has issued for us. Returns the list of before.
fn add_to_values(cluster: &Cluster, north: &Cilium) -> Result<Value> {
    let values: Value = serde_json::from_str(&cluster.api.helm(&["get", "values", "causeway", "-o", "json"])?)?;
    let before =
        values["clustermesh"]["config"]["clusters"].as_array().context("the release has a list of clusters")?;
    let [authority, cert, key] =
        north.admit(&cluster.plan.name)?.map(|file| fs::read(file).map(|pem| BASE64_STANDARD.encode(pem)));
    let tls = json!({"caCert": authority?, "cert": cert?, "key": key?});
    let clusters =
        [&before[..], &[json!({"name": north.plan.name, "ips": [north.plan.store_ip], "tls": tls})]].concat();
    cluster.install(&json!({"clustermesh": {"config": {"clusters": clusters}}}))?;
    Ok(before.clone().into())
}

/// The node on which the cluster's API server runs.
fn server_address(cluster: &Cluster) -> Result<std::net::Ipv4Addr> {
    let address = "jsonpath={.items[0].status.hostIP}";
    Ok(cluster.kubectl(&format!("-n kube-system get pods -l k8s-app=clustermesh-apiserver -o {address}"))?.parse()?)
}

/// Issues a certificate for Cilium's cluster with the authority in the cluster's Secret.
fn certificate(admin: &Administrator, cluster: &Cluster, north: &Cilium) -> Result<[PathBuf; 3]> {
    let folder = north.home.join(&cluster.plan.name);
    fs::create_dir_all(folder.join("cilium-ca"))?;
    let secret = cluster.api.get("/api/v1/namespaces/kube-system/secrets/cilium-ca")?;
    for name in ["ca.crt", "ca.key"] {
        fs::write(
            folder.join("cilium-ca").join(name),
            BASE64_STANDARD.decode(secret["data"][name].as_str().context(name)?)?,
        )?;
    }
    let (directory, name) = (folder.display(), &north.plan.name);
    admin
        .causeway(&format!("certificates issue remote --dir {directory} --cluster-name {name} --auth-mode cluster"))?;
    Ok(["ca.crt", "tls.crt", "tls.key"].map(|name| folder.join("clustermesh-apiserver-remote-cert").join(name)))
}
