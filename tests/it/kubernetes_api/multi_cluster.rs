//! The Multi-Cluster Services API, and EndpointSlices of global Services. The tests write the slices that Kubernetes'
//! controller would write.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::kubernetes::CHART;
use testbed::{KubeApiServer, Mesh, PodSpec, server, wait_until};

use super::objects::{self, PODS, SERVICES, WITHIN, shows};

const EXPORTS: &str = "/apis/multicluster.x-k8s.io/v1alpha1/namespaces/shop/serviceexports";
const IMPORTS: &str = "/apis/multicluster.x-k8s.io/v1beta1/namespaces/shop/serviceimports";
const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices";

fn apis(mesh: &Mesh) -> [&KubeApiServer; 2] {
    ["east", "west"].map(|name| &mesh.kubernetes[name])
}

pub(super) fn restart_operator(mesh: &mut Mesh, cluster: &str, flags: &[String]) -> Result<()> {
    let operator = mesh.operators.get_mut(cluster).context("no operator")?;
    let words = [operator.command_line(), flags].concat();
    operator.stop()?;
    mesh.restart_as(|parts| parts.operators.get_mut(cluster), words)
}

fn service(api: &KubeApiServer, name: &str, annotations: Value, spec: Value) -> Result<Value> {
    let metadata = json!({"name": name, "annotations": annotations});
    api.apply(SERVICES, &json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}))
}

fn slice(api: &KubeApiServer, service: &str, endpoints: Value, ports: Value) -> Result<Value> {
    let metadata = json!({"name": format!("{service}-1"), "labels": {"kubernetes.io/service-name": service}});
    let slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4", "metadata": metadata,
        "endpoints": endpoints, "ports": ports,
    });
    api.apply(SLICES, &slice)
}

fn export(api: &KubeApiServer, name: &str) -> Result<Value> {
    let (version, spec) = ("multicluster.x-k8s.io/v1alpha1", json!({"exportedLabels": {"team": "a"}}));
    api.apply(
        EXPORTS,
        &json!({"apiVersion": version, "kind": "ServiceExport", "metadata": {"name": name}, "spec": spec}),
    )
}

fn has_reason(api: &KubeApiServer, path: &str, name: &str, reason: &str) -> Result<Value> {
    shows(&format!(r#""reason":"{reason}""#), || api.get(&format!("{path}/{name}")))
}

/// The slices that CoreDNS uses for an import.
fn slices_of(api: &KubeApiServer, import: &str) -> Result<Value> {
    Ok(api.get(&format!("{SLICES}?labelSelector=multicluster.kubernetes.io/service-name%3D{import}"))?["items"].take())
}

fn lacks(text: &str, output: impl Fn() -> Result<Value>) -> Result<()> {
    wait_until(&format!("{text:?} is gone"), WITHIN, || {
        let output = output()?;
        ensure!(!output.to_string().contains(text), "{output}");
        Ok(())
    })
}

/// An upgrade turns the API on. West exports `web`, which east does not have.
pub(super) fn an_export_is_reached_through_an_import_in_every_cluster(mesh: &mut Mesh) -> Result<()> {
    let values = "--set=clustermesh.mcsapi.enabled=true,clustermesh.mcsapi.corednsAutoConfigure.enabled=true";
    for (cluster, name) in [("east", "client"), ("west", "web")] {
        let api = &mesh.kubernetes[cluster];
        api.helm(&["upgrade", "causeway", CHART, "--reuse-values", values])?;
        let named = |kind: &str, name: &str| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}});
        api.apply("/api/v1/namespaces", &named("Namespace", "shop"))?;
        api.apply("/api/v1/namespaces/shop/serviceaccounts", &named("ServiceAccount", "default"))?;
        let mut pod = objects::pod(0, name, name);
        pod["spec"]["nodeName"] = format!("{cluster}-1").into();
        let uid = api.apply(PODS, &pod)?["metadata"]["uid"].as_str().map(str::to_owned);
        shows("items", || api.get(EXPORTS).and(api.get(IMPORTS)))?;
        mesh.add_pod(cluster, 0, PodSpec { uid, ..PodSpec::new("shop", name, name) })?;
        let remotes = format!("--clustermesh-config={}", mesh.cluster(cluster)?.mesh.display());
        let flags = ["--clustermesh-enable-mcs-api", "--clustermesh-enable-endpoint-sync", &remotes];
        restart_operator(mesh, cluster, &flags.map(str::to_owned))?;
    }
    mesh.serve("web")?;
    let ([east, west], ip) = (apis(mesh), mesh.pod("web")?.ipv4.to_string());
    export(west, "web")?;
    has_reason(west, EXPORTS, "web", "NoService")?;
    service(west, "web", json!({}), json!({"type": "ExternalName", "externalName": "example.com"}))?;
    has_reason(west, EXPORTS, "web", "InvalidServiceType")?;
    west.delete(&format!("{SERVICES}/web"))?;
    service(west, "web", json!({}), json!({"ports": [{"name": "http", "port": 80}], "sessionAffinity": "ClientIP"}))?;
    slice(west, "web", json!([{"addresses": [ip]}]), json!([{"name": "http", "port": 8080}]))?;
    has_reason(west, EXPORTS, "web", "NoConflicts")?;
    for api in [east, west] {
        let import = has_reason(api, IMPORTS, "web", "Ready")?;
        ensure!(import["status"]["clusters"] == json!([{"cluster": "west"}]), "{import}");
        ensure!(import["spec"]["sessionAffinity"] == "ClientIP" && import["metadata"]["labels"]["team"] == "a");
        shows(&ip, || slices_of(api, "web"))?;
    }
    answers(mesh)?;
    let import = east.get(&format!("{IMPORTS}/web"))?;
    let derived = import["metadata"]["annotations"]["multicluster.kubernetes.io/derived-service"].as_str();
    east.delete(&format!("{SERVICES}/{}", derived.context("no derived Service")?))?;
    lacks(&import["spec"]["ips"].to_string(), || east.get(&format!("{IMPORTS}/web")))?;
    answers(mesh).context("the derived Service was deleted")
}

fn answers(mesh: &Mesh) -> Result<()> {
    wait_until("the import answers", WITHIN, || {
        let import = apis(mesh)[0].get(&format!("{IMPORTS}/web"))?;
        let ip = import["spec"]["ips"][0].as_str().context("no address")?.parse()?;
        server::ask(mesh.pod("client")?, SocketAddr::new(ip, 80), Duration::from_secs(1)).map(drop)
    })
}

/// The younger export gives the port's name to another number, so its pods must get no clients of the older one.
pub(super) fn a_conflict_is_told_to_both_and_ends_with_its_export(mesh: &mut Mesh) -> Result<()> {
    let ([east, west], ip) = (apis(mesh), mesh.pod("client")?.ipv4.to_string());
    // Exports have their times in seconds.
    std::thread::sleep(Duration::from_secs(1));
    service(east, "web", json!({}), json!({"ports": [{"name": "http", "port": 81}]}))?;
    slice(east, "web", json!([{"addresses": [ip]}]), json!([{"name": "http", "port": 8080}]))?;
    export(east, "web")?;
    for api in [east, west] {
        has_reason(api, EXPORTS, "web", "PortConflict")?;
    }
    let slices = shows(&format!("\"{ip}\""), || slices_of(east, "web"))?;
    let own = slices.as_array().into_iter().flatten().find(|it| it["endpoints"][0]["addresses"][0] == *ip);
    ensure!(own.is_some_and(|own| own["ports"].is_null()), "{slices}");
    east.delete(&format!("{EXPORTS}/web"))?;
    has_reason(west, EXPORTS, "web", "NoConflicts")?;
    [east, west].iter().try_for_each(|api| lacks(&format!("\"{ip}\""), || slices_of(api, "web")))
}

pub(super) fn headless_services_get_the_names_of_remote_pods(mesh: &mut Mesh) -> Result<()> {
    let ([east, west], ip) = (apis(mesh), mesh.pod("web")?.ipv4.to_string());
    let ours = mesh.pod("client")?.ipv4.to_string();
    let endpoints = json!([{"addresses": [ip], "hostname": "db-0"}, {"addresses": [ours], "hostname": "db-1"}]);
    service(west, "db", json!({}), json!({"clusterIP": "None", "ports": [{"name": "sql", "port": 5432}]}))?;
    slice(west, "db", endpoints.clone(), json!([{"name": "sql", "port": 5432}]))?;
    export(west, "db")?;
    let import = has_reason(east, IMPORTS, "db", "Ready")?;
    ensure!(import["spec"]["type"] == "Headless" && import["spec"]["ips"].is_null(), "{import}");
    let slices = shows("db-0", || slices_of(east, "db"))?;
    ensure!(slices[0]["metadata"]["labels"]["multicluster.kubernetes.io/source-cluster"] == "west", "{slices}");
    ensure!(!slices.to_string().contains("db-1"), "west has named an address of east: {slices}");

    // A global Service without ports, and one with an address, which gets slices only if it asks.
    let global = json!({"service.cilium.io/global": "true"});
    for api in [east, west] {
        service(
            api,
            "web",
            global.clone(),
            json!({"ports": [{"name": "http", "port": 80}], "sessionAffinity": "ClientIP"}),
        )?;
        service(api, "peers", global.clone(), json!({"clusterIP": "None"}))?;
    }
    slice(west, "peers", endpoints, json!([]))?;
    let of = |name: &str| east.get(&format!("{SLICES}?labelSelector=kubernetes.io/service-name%3D{name}"));
    shows("db-0", || of("peers"))?;
    ensure!(!of("web")?.to_string().contains("mesh-controller"), "{}", of("web")?);
    let asks = json!({"service.cilium.io/global": "true", "service.cilium.io/global-sync-endpoint-slices": "true"});
    service(east, "web", asks, json!({"ports": [{"name": "http", "port": 80}]}))?;
    shows(&ip, || of("web"))?;
    let prefers = json!({"service.cilium.io/global": "true", "service.cilium.io/affinity": "remote"});
    service(east, "web", prefers, json!({"ports": [{"name": "http", "port": 80}]}))?;
    let list = |flags: &str| objects::causeway(mesh, 0, &format!("service list{flags}"));
    let marked = shows(&format!("{ip}:8080/TCP (active) (preferred)"), || list(" --clustermesh-affinity"))?;
    ensure!(marked.matches("preferred").count() == 1 && !list("")?.contains("preferred"), "{marked}");
    lacks("mesh-controller", || of("web"))
}

pub(super) fn a_lost_cluster_keeps_its_objects_and_an_ended_export_leaves_none(mesh: &mut Mesh) -> Result<()> {
    let (lost, found) = (mesh.plan.dir.join("lost"), mesh.cluster("east")?.mesh.clone());
    std::fs::create_dir(&lost)?;
    std::fs::write(lost.join("west"), "endpoints: [\"http://127.0.0.1:1\"]\n")?;
    let written = json!({
        "apiVersion": "multicluster.x-k8s.io/v1beta1", "kind": "ServiceImport", "metadata": {"name": "by-hand"},
        "spec": {"type": "ClusterSetIP", "ips": ["10.97.0.1"], "ports": [{"port": 80}]},
    });
    let east = apis(mesh)[0];
    east.apply(IMPORTS, &written)?;
    let objects = |api: &KubeApiServer| {
        [IMPORTS, SLICES, SERVICES].iter().map(|it| Ok(api.get(it)?["items"].take())).collect::<Result<Vec<_>>>()
    };
    let before = objects(east)?;
    let updates = |api: &KubeApiServer| {
        let audit = std::fs::read_to_string(api.home.join("audit.log"))?;
        let is_update = |line: &&str| line.contains(r#""verb":"update""#) && line.contains("/namespaces/shop/");
        anyhow::Ok(audit.lines().filter(is_update).filter(|line| !line.contains("/zz/")).count())
    };
    let (updated, in_west) = (updates(east)?, updates(apis(mesh)[1])?);
    restart_operator(mesh, "east", &[format!("--clustermesh-config={}", lost.display())])?;
    let east = apis(mesh)[0];
    export(east, "zz")?;
    has_reason(east, EXPORTS, "zz", "NoService")?;
    ensure!(objects(east)? == before, "{before:?} became {:?}", objects(east)?);

    restart_operator(mesh, "east", &[format!("--clustermesh-config={}", found.display())])?;
    restart_operator(mesh, "west", &[])?;
    let [east, west] = apis(mesh);
    export(west, "zz")?;
    has_reason(west, EXPORTS, "zz", "NoService")?;
    ensure!((updates(east)?, updates(west)?) == (updated, in_west), "a new leader has written what was right");
    for name in ["web", "db"] {
        apis(mesh)[1].delete(&format!("{EXPORTS}/{name}"))?;
    }
    for api in apis(mesh) {
        [IMPORTS, SERVICES, SLICES].iter().try_for_each(|path| lacks("derived-", || api.get(path)))?;
        let audit = std::fs::read_to_string(api.home.join("audit.log"))?;
        let forbidden = audit.lines().find(|line| line.contains("causeway-operator") && line.contains("\"forbid\""));
        ensure!(forbidden.is_none(), "{forbidden:?}");
    }
    apis(mesh)[0].get(&format!("{IMPORTS}/by-hand")).map(drop)
}
