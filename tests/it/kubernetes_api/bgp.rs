//! What the operator and the agents write for BGP, with a real router.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::router::{Daemon, Router};
use testbed::{Mesh, wait_until};

use super::objects::{WITHIN, api, causeway, shows};

fn path(kind: &str) -> String {
    format!("/apis/cilium.io/v2/ciliumbgp{}s", kind.to_lowercase())
}

fn apply(mesh: &Mesh, kind: &str, name: &str, spec: &Value) -> Result<()> {
    let object = json!({"apiVersion": "cilium.io/v2", "kind": format!("CiliumBGP{kind}"), "metadata": {"name": name}, "spec": spec});
    api(mesh).apply(&path(kind), &object).map(drop)
}

fn has(mesh: &Mesh, kind: &str, name: &str, pointer: &str, part: &str) -> Result<Value> {
    shows(part, || Ok(api(mesh).get(&format!("{}/{name}", path(kind)))?.pointer(pointer).cloned().unwrap_or_default()))
}

/// Waits for a condition's status, and returns its message.
fn condition(mesh: &Mesh, kind: &str, name: &str, condition: &str, holds: bool) -> Result<String> {
    wait_until(&format!("{condition} of {name} is {holds}"), WITHIN, || {
        let all = api(mesh).get(&format!("{}/{name}", path(kind)))?["status"]["conditions"].take();
        let found = all.as_array().into_iter().flatten().find(|it| it["type"] == condition).context("it is missing")?;
        ensure!((found["status"] == "True") == holds, "{found}");
        Ok(found["message"].to_string())
    })
}

fn cluster_config(config: &str) -> Value {
    let peer =
        json!({"name": "tor", "peerASN": 65000, "peerAddress": "192.168.240.251", "peerConfigRef": {"name": config}});
    json!({"bgpInstances": [{"name": "main", "localASN": 65001, "peers": [peer]}]})
}

pub(super) fn nodes_peer_and_report(mesh: &mut Mesh) -> Result<()> {
    let mut router = Router::new(mesh, 1)?;
    router.join(mesh)?;
    let session = |node: &str, asn: u32| {
        format!(
            "protocol bgp {{ local as 65000; neighbor {node} as {asn}; password \"hunter2\"; passive; graceful restart on; error wait time 1, 2; ipv4 {{ import all; export none; }}; }}"
        )
    };
    let kernel = "router id 1.1.1.1; protocol device {} protocol kernel { ipv4 { export all; }; }";
    router.start(
        mesh,
        Daemon::Bird,
        &[kernel, &session("192.168.240.11", 65001), &session("192.168.240.12", 65002)].concat(),
    )?;

    apply(mesh, "ClusterConfig", "rack", &cluster_config("tor"))?;
    apply(
        mesh,
        "NodeConfigOverride",
        "east-2",
        &json!({"bgpInstances": [{"name": "main", "localASN": 65002, "routerID": "9.9.9.9"}]}),
    )?;
    ensure!(condition(mesh, "ClusterConfig", "rack", "cilium.io/MissingPeerConfigs", true)?.contains("tor"));
    let families = json!([{"afi": "ipv4", "safi": "unicast", "advertisements": {}}]);
    apply(
        mesh,
        "PeerConfig",
        "tor",
        &json!({"authSecretRef": "tor", "families": families, "gracefulRestart": {"enabled": true}, "timers": {"connectRetryTimeSeconds": 2}}),
    )?;
    condition(mesh, "PeerConfig", "tor", "cilium.io/MissingAuthSecret", true)?;
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "tor"}, "stringData": {"password": "hunter2"}});
    api(mesh).apply("/api/v1/namespaces/kube-system/secrets", &secret)?;
    condition(mesh, "PeerConfig", "tor", "cilium.io/MissingAuthSecret", false)?;

    // The ranges are those of a pool, so PodCIDR selects none.
    apply(mesh, "Advertisement", "pods", &json!({"advertisements": [{"advertisementType": "PodCIDR"}]}))?;
    condition(mesh, "Advertisement", "pods", "Valid", true)?;
    shows("established", || causeway(mesh, 0, "bgp peers"))?;
    ensure!(!causeway(mesh, 0, "bgp routes")?.contains("10.1."));
    let pools = json!({"advertisementType": "CiliumPodIPPool", "selector": {"matchLabels": {"io.cilium.podippool.name": "default"}}});
    apply(mesh, "Advertisement", "pods", &json!({"advertisements": [pools]}))?;
    for range in ["10.1.0.0/24", "10.1.1.0/24"] {
        router.expect(range.parse()?, 1, WITHIN)?;
    }
    for (node, id) in [("east-1", "10.255.0."), ("east-2", "9.9.9.9")] {
        has(mesh, "NodeConfig", node, "/spec/bgpInstances/0/routerID", id)?;
        let status = has(mesh, "NodeConfig", node, "/status/bgpInstances/0/peers/0", r#""advertised":1"#)?;
        ensure!(
            status["peeringState"] == "established" && status["timers"]["appliedHoldTimeSeconds"] == 90,
            "{status}"
        );
    }
    ensure!(router.birdc("show protocols all")?.contains("9.9.9.9"));
    Ok(())
}

pub(super) fn mistakes_are_told_and_end_no_session(mesh: &mut Mesh) -> Result<()> {
    let spec = |mesh: &Mesh| anyhow::Ok(api(mesh).get(&format!("{}/east-1", path("NodeConfig")))?["spec"].take());
    let before = spec(mesh)?;
    apply(mesh, "ClusterConfig", "another", &cluster_config("other"))?;
    ensure!(condition(mesh, "ClusterConfig", "another", "cilium.io/ConflictingClusterConfig", true)?.contains("rack"));
    let mut wrong = cluster_config("tor");
    wrong["bgpInstances"][0]["peers"][0]["peerAddress"] = "192.168.240.251/32".into();
    apply(mesh, "ClusterConfig", "rack", &wrong)?;
    ensure!(condition(mesh, "ClusterConfig", "rack", "Valid", false)?.contains("without a length"));
    let mut nowhere = cluster_config("other");
    nowhere["nodeSelector"] = json!({"matchLabels": {"rack": "none"}});
    apply(mesh, "ClusterConfig", "another", &nowhere)?;
    condition(mesh, "ClusterConfig", "another", "cilium.io/NoMatchingNode", true)?;
    ensure!(spec(mesh)? == before, "the node's object has changed");

    api(mesh).delete(&format!("{}/rack", path("ClusterConfig")))?;
    shows("[]", || causeway(mesh, 0, "bgp peers -o json"))?;
    let audit = std::fs::read_to_string(api(mesh).home.join("audit.log"))?;
    let forbidden =
        audit.lines().find(|line| line.contains("kube-system:causeway") && line.contains(r#"decision":"forbid"#));
    ensure!(forbidden.is_none(), "{forbidden:?}");
    Ok(())
}
