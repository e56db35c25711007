//! `causeway clustermesh` and `causeway certificates` against two API servers with the chart. Without kubelets no pod runs,
//! so what needs one is in `cargo xtask demo --kubernetes`.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testbed::kubernetes::{Administrator, CHART};
use testbed::{Binaries, Mesh, wait_until};

const CONNECT: &str = "clustermesh connect --context east --destination-context west --no-check \
                       --source-endpoint 192.0.2.1:32379 --destination-endpoint 192.0.2.2:32379";

fn administrator(mesh: &Mesh) -> Result<Administrator> {
    Administrator::new(mesh.kubernetes.iter().map(|(name, api)| (name.as_str(), api)))
}

fn set(mesh: &Mesh, cluster: &str, values: &str) -> Result<String> {
    mesh.kubernetes[cluster].helm(&["upgrade", "causeway", CHART, "--reuse-values", "--set", values])
}

fn values(mesh: &Mesh, cluster: &str) -> Result<Value> {
    Ok(serde_json::from_str(&mesh.kubernetes[cluster].helm(&["get", "values", "causeway", "-o=json"])?)?)
}

pub(super) fn clusters_that_do_not_fit_are_refused(mesh: &mut Mesh) -> Result<()> {
    let admin = administrator(mesh)?;
    for command in ["clustermesh status", "doctor", "connectivity test"] {
        admin.is_refused(&format!("{command} --socket-path=/nonexistent"), &["add --context east"])?;
    }
    admin.is_refused("clustermesh enable --context north", &["no context \"north\"; it has: east, west"])?;
    admin.is_refused("clustermesh enable --context east", &["cannot be in a mesh", "cluster.name and cluster.id"])?;
    let fixed = "clustermesh.apiserver.tls.auto.method=helm,cluster.id=1";
    set(mesh, "east", &format!("cluster.name=east,{fixed}"))?;
    let pool = "ipam.mode=cluster-pool,ipam.operator.clusterPoolIPv4PodCIDRList={10.0.0.0/8}";
    set(mesh, "west", &format!("cluster.name=west,{fixed},clustermesh.maxConnectedClusters=511,{pool}"))?;
    let expected =
        ["both have cluster id 1", "max-connected-clusters 511", "the pod range 10.0.0.0/8 of west", "Service range"];
    admin.is_refused(CONNECT, &expected)?;
    set(mesh, "west", "cluster.id=2,clustermesh.maxConnectedClusters=255,ipam.mode=kubernetes")?;
    admin.is_refused(CONNECT, &["has no API server: run `causeway clustermesh enable"])
}

pub(super) fn enable_and_connect_write_values_that_arrive_at_once(mesh: &mut Mesh) -> Result<()> {
    let (admin, before) = (administrator(mesh)?, values(mesh, "east")?);
    let printed = admin.causeway("clustermesh enable --context east --service-type LoadBalancer --dry-run")?;
    ensure!(printed.contains("useAPIServer: true") && printed.contains("type: LoadBalancer"), "{printed}");
    ensure!(values(mesh, "east")? == before, "--dry-run has changed the release");
    admin.causeway("clustermesh enable --context east --enable-kvstoremesh=false")?;
    admin.causeway("clustermesh enable --context west")?;
    admin.is_refused(CONNECT, &["different certificate authorities", "--allow-mismatching-ca"])?;

    // An operator with the rights and the arguments that the chart gives it, and without any volume.
    let (api, files) = (&mesh.kubernetes["east"], mesh.plan.dir.join("files"));
    std::fs::create_dir(&files)?;
    let deployment = api.get("/apis/apps/v1/namespaces/kube-system/deployments/causeway-operator")?;
    let mut words = vec![Binaries::beside_us()?.causeway.display().to_string(), "operator".to_owned()];
    words.extend(
        deployment.pointer("/spec/template/spec/containers/0/args/1").and_then(Value::as_str).map(str::to_owned),
    );
    words.extend([
        format!("--k8s-files-dir={}", files.display()),
        format!("--k8s-kubeconfig-path={}", api.kubeconfig("causeway-operator")),
        format!("--kvstore-opt=etcd.address={}", mesh.stores["east"].endpoint),
        "--operator-api-serve-addr=127.0.0.1:19234".to_owned(),
        "--cluster-name=east".to_owned(),
        "--cluster-id=1".to_owned(),
    ]);
    let netns = mesh.cluster("east")?.store_netns.clone();
    let _operator = mesh.spawn("second operator", &netns, &files.with_extension("log"), &words)?;
    let has = |file: &str, text: &str, count: usize| {
        wait_until(&format!("{file} has {text}"), Duration::from_secs(10), || {
            let found = std::fs::read_to_string(files.join(file)).unwrap_or_default();
            ensure!(found.matches(text).count() == count, "{found}");
            Ok(())
        })
    };
    has("ca.crt", "BEGIN", 1)?;
    admin.causeway(&format!("{CONNECT} --allow-mismatching-ca"))?;
    has("west", "192.0.2.2", 1)?;
    has("ca.crt", "BEGIN", 2)?;
    let west = values(mesh, "west")?;
    ensure!(
        west["clustermesh"]["config"]["clusters"] == json!([{"name": "east", "ips": ["192.0.2.1"], "port": 32379}])
    );
    ensure!(west["annotateK8sNode"] == true, "other values are gone: {west}");

    // Helm's authority has an RSA key. Its upgrades must keep what a rotation has written.
    admin.causeway("certificates rotate --context east")?;
    has("tls.crt", "BEGIN", 2)?;
    // rancher/rke2#10807: nothing replaced Hubble's certificates.
    let trusted = |name: &str| {
        let path = format!("/api/v1/namespaces/kube-system/secrets/{name}");
        anyhow::Ok(mesh.kubernetes["east"].get(&path)?["data"]["ca.crt"].take())
    };
    ensure!(trusted("hubble-server-certs")? == trusted("cilium-ca")?, "Hubble still has the old authority");
    admin.is_refused("certificates rotate --finish --context east", &["connected are also west"])?;
    let shown = admin.causeway("certificates show --context east")?;
    admin.causeway("clustermesh disconnect --context east --destination-context west")?;
    ensure!(admin.causeway("certificates show --context east")? == shown, "Helm has replaced a certificate");
    has("west", "endpoints", 0)?;
    ensure!(values(mesh, "west")?["tls"]["caBundle"]["content"] == "", "west still trusts the authority of east");
    admin.causeway("certificates rotate --finish --context east")?;
    has("ca.crt", "BEGIN", 1)?;
    set(mesh, "east", "clustermesh.apiserver.tls.auto.server.extraDnsNames={east.example}")?;
    admin.causeway("clustermesh disable --context east")?;
    admin.is_refused("clustermesh status --context east", &["has no API server"])
}

pub(super) fn policies_that_name_no_cluster_are_listed(mesh: &mut Mesh) -> Result<()> {
    let policy = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "web"},
        "spec": {"podSelector": {}, "ingress": [{"from": [{"podSelector": {}}]}]},
    });
    mesh.kubernetes["east"].apply("/apis/networking.k8s.io/v1/namespaces/default/networkpolicies", &policy)?;
    let admin = administrator(mesh)?;
    let inspect = |flags: &str| {
        admin.causeway(&format!("clustermesh inspect-policy-default-local-cluster --context east {flags}"))
    };
    for (flags, expected) in
        [("", " NetworkPolicy 1/1"), ("-n kube-system", " NetworkPolicy 0/0"), ("-A -o json", "\"default/web\": true")]
    {
        ensure!(inspect(flags)?.contains(expected), "{flags}: {}", inspect(flags)?);
    }
    Ok(())
}
