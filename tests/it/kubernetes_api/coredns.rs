//! The chart's Job that changes the Corefile. Where `target/peers/coredns` has been built, that CoreDNS is asked, too.

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::{Binaries, Mesh};

use super::objects::{api, shows};

const CONFIG_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/kube-system/deployments";

pub(super) fn coredns_is_set_up_for_imports(mesh: &mut Mesh) -> Result<()> {
    let (api, node) = (api(mesh), mesh.cluster("east")?.nodes[0].clone());
    let object =
        |version: &str, kind: &str| json!({"apiVersion": version, "kind": kind, "metadata": {"name": "coredns"}});
    let (kubeconfig, mut config) = (api.kubeconfig("coredns"), object("v1", "ConfigMap"));
    let corefile = format!(".:5353 {{\n  kubernetes cluster.local {{\n    kubeconfig {kubeconfig}\n  }}\n}}\n");
    config["data"]["Corefile"] = corefile.into();
    api.apply(CONFIG_MAPS, &config)?;
    api.log_in("causeway-coredns-setup")?;
    let run_job = |image: &str| {
        let (mut deployment, labels) = (object("apps/v1", "Deployment"), json!({"k8s-app": "kube-dns"}));
        let pod =
            json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "coredns", "image": image}]}});
        deployment["spec"] = json!({"selector": {"matchLabels": labels}, "template": pod});
        api.apply(DEPLOYMENTS, &deployment)?;
        let jobs = api.get("/apis/batch/v1/namespaces/kube-system/jobs")?;
        let mut containers =
            jobs["items"].as_array().into_iter().flatten().map(|job| &job["spec"]["template"]["spec"]["containers"][0]);
        let job = containers.find(|it| it["name"] == "coredns").context("the chart has no Job")?;
        let account = format!("--k8s-kubeconfig-path={}", api.kubeconfig("causeway-coredns-setup"));
        let words = [&job["command"], &job["args"]].map(|words| words.as_array().into_iter().flatten());
        let words = words.into_iter().flatten().skip(1).filter_map(|word| word.as_str());
        mesh.causeway(&node, &words.chain([account.as_str()]).collect::<Vec<_>>())
    };
    let refusal = run_job("coredns:v1.12.1");
    ensure!(refusal.as_ref().is_err_and(|error| error.to_string().contains("nothing was changed")), "{refusal:?}");
    run_job("coredns:v1.13.2")?;
    shows("corefile-checksum", || api.get(&format!("{DEPLOYMENTS}/coredns")))?;
    let config = shows("multicluster clusterset.local", || api.get(&format!("{CONFIG_MAPS}/coredns")))?;

    let program = Binaries::beside_us()?.causeway.with_file_name("../peers/coredns");
    if !program.exists() {
        return Ok(());
    }
    // The rights that distributions give it. The chart adds those for imports.
    let (mut role, mut binding) =
        ["ClusterRole", "ClusterRoleBinding"].map(|kind| object("rbac.authorization.k8s.io/v1", kind)).into();
    let resources = ["namespaces", "services", "endpointslices"];
    role["rules"] =
        json!([{"apiGroups": ["", "discovery.k8s.io"], "resources": resources, "verbs": ["list", "watch"]}]);
    binding["roleRef"] = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "coredns"});
    binding["subjects"] = json!([{"kind": "ServiceAccount", "name": "coredns", "namespace": "kube-system"}]);
    api.apply("/apis/rbac.authorization.k8s.io/v1/clusterroles", &role)?;
    api.apply("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", &binding)?;
    api.apply("/api/v1/namespaces/kube-system/serviceaccounts", &object("v1", "ServiceAccount"))?;
    api.log_in("coredns")?;
    let import = api.get("/apis/multicluster.x-k8s.io/v1beta1/namespaces/shop/serviceimports/web")?;
    let (address, pod) = (import["spec"]["ips"][0].as_str().context("no address")?, mesh.pod("web")?.ipv4.to_string());
    let file = mesh.plan.dir.join("Corefile");
    std::fs::write(&file, config["data"]["Corefile"].as_str().unwrap_or_default())?;
    let words = [program.display().to_string(), format!("-conf={}", file.display())];
    let _coredns = mesh.spawn("CoreDNS", &node.netns, &file.with_extension("log"), &words)?;
    for (name, kind, expected) in [
        ("web", "A", address),
        ("db", "A", &pod),
        ("db-0.west.db", "A", &pod),
        ("_sql._tcp.db", "SRV", "5432 db-0.west.db.shop.svc.clusterset.local"),
    ] {
        let name = format!("{name}.shop.svc.clusterset.local");
        shows(expected, || testbed::run(&node.netns, &["dig", "+short", "-p5353", "@127.0.0.1", &name, kind]))?;
    }
    Ok(())
}
