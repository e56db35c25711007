//! Each kind of flow, from real packets.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::dns::{self, Server, Transport};
use testbed::{PodSpec, wait_until};

use super::Scene;
use crate::traffic::drops::Reason;
use crate::traffic::peer::{ANSWER, PORT, Peer};

/// Both nodes name both ends, in both directions and families. The receiver's node sees the reply leave.
pub(super) fn connections(scene: &mut Scene) -> Result<()> {
    let end = |cluster, name| json!({"cluster_name": cluster, "namespace": "demo", "pod_name": name});
    let (client, db) = (end("east", "client"), end("west", "db"));
    for (ipv6, version, icmp) in [(false, "IPv4", "ICMPv4"), (true, "IPv6", "ICMPv6")] {
        let port = scene.client.exchange(scene.db.at(ipv6, PORT))?.stream.local_addr()?.port();
        scene.client.run(&format!("ping -c 1 -W 5 {}", scene.db.ip(ipv6)))?;
        for (node, point, direction) in
            [("east/east-1", "TO_OVERLAY", "EGRESS"), ("west/west-1", "TO_ENDPOINT", "INGRESS")]
        {
            let expected = json!({
                "node_name": node, "trace_observation_point": point, "traffic_direction": direction, "verdict": "FORWARDED",
                "source": client, "destination": db, "is_reply": false, "trace_reason": "NEW", "Summary": "TCP Flags: SYN",
                "IP": {"source": scene.client.ip(ipv6), "destination": scene.db.ip(ipv6), "ipVersion": version},
            });
            let flow = scene.flow(&format!("--from-port {port} --to-port {PORT}"), &expected)?;
            ensure!(flow["destination"]["labels"].to_string().contains("k8s:app=db"), "{flow}");
            let reply = json!({"node_name": node, "traffic_direction": direction, "source": db, "destination": client, "is_reply": true});
            scene.flow(&format!("--to-port {port} --tcp-flags syn,ack"), &reply)?;
        }
        scene.flow("--protocol udp --to-pod demo/db", &json!({"IP": {"ipVersion": version}, "Summary": "UDP"}))?;
        scene.flow("--protocol icmp --to-pod demo/db", &json!({"Summary": format!("{icmp} EchoRequest")}))?;
    }
    ensure!(scene.flows("-t policy-verdict --to-pod demo/db")?.is_empty(), "there are verdicts without a policy");
    scene.shows(&format!("observe agent-events --all --server {}", scene.socket("east-1")?), "ENDPOINT_CREATED")?;
    scene.shows("list namespaces -o wide", "west").map(drop)
}

/// A Service is named before and after its translation, also one without backends (cilium/hubble#1299). Masquerading shows
/// the new address.
pub(super) fn translations(scene: &mut Scene) -> Result<()> {
    scene.mesh.add_service("east", "shop", "web", &["10.96.0.1".to_owned()], &[])?;
    scene.mesh.add_service("east", "empty", "nobody", &["10.96.0.2".to_owned()], &[])?;
    let (shop, empty) = ("10.96.0.1:80".parse()?, "10.96.0.2:80".parse()?);
    wait_until("the Service answers", SETTLE, || scene.client.connect(shop))?;
    let service = json!({"namespace": "demo", "name": "shop"});
    let before = json!({"verdict": "TRACED", "destination_service": service, "source": {"pod_name": "client"}});
    scene.flow("--to-ip 10.96.0.1", &before)?;
    let after =
        json!({"verdict": "TRANSLATED", "destination": {"pod_name": "web"}, "l4": {"TCP": {"destination_port": PORT}}});
    scene.flow("--to-service demo/shop", &after)?;
    // The node's own processes are translated at the socket, before there is a packet.
    let node = scene.mesh.node("east-1")?;
    Peer::start("node", &node.netns, [node.ipv4.into(); 2])?.connect(shop)?;
    let at_socket =
        json!({"verdict": "TRANSLATED", "destination": {"pod_name": "web"}, "destination_service": service});
    scene.flow("--from-identity host -t trace-sock", &at_socket)?;
    wait_until("the empty Service refuses", SETTLE, || {
        scene.client.failure(empty, Duration::from_millis(200))?;
        ensure!(!scene.flows("--to-service demo/empty --drop-reason-desc SERVICE_BACKEND_NOT_FOUND")?.is_empty());
        Ok(())
    })?;
    scene.shows("observe --why --to-service demo/empty", "needs a ready backend")?;
    let seen_as = scene.client.connect(scene.outside.at(false, PORT))?.seen_as;
    scene.flow(&format!("--snat-ip {seen_as}"), &json!({"source": {"pod_name": "client"}})).map(drop)
}

/// Every verdict names its policy, also a default deny (cilium/cilium#42044, #48588).
pub(super) fn verdicts(scene: &mut Scene) -> Result<()> {
    let rule = |port: u16| json!([{"fromEndpoints": [{"matchLabels": {"app": "client"}}], "toPorts": [{"ports": [{"port": port.to_string()}]}]}]);
    let (manifests, web) = (scene.mesh.manifests("east")?, json!({"matchLabels": {"app": "web"}}));
    manifests.policy("demo", "allow", &json!({"endpointSelector": web, "ingress": rule(PORT)}))?;
    let closes_nothing = json!({"ingress": false});
    manifests.policy(
        "demo",
        "deny",
        &json!({"endpointSelector": web, "ingressDeny": rule(23), "enableDefaultDeny": closes_nothing}),
    )?;
    let named = |name| json!([{"name": name, "namespace": "demo", "kind": "CiliumNetworkPolicy"}]);
    wait_until("both policies apply", SETTLE, || {
        [22, 23].into_iter().try_for_each(|port| scene.client.is_dropped(scene.web.at(false, port), Reason::Policy))?;
        ensure!(!scene.flows("--to-port 23 --drop-reason-desc POLICY_DENY")?.is_empty());
        Ok(())
    })?;
    scene.client.connect(scene.web.at(false, PORT))?;
    scene.flow("-t policy-verdict", &json!({"verdict": "FORWARDED", "ingress_allowed_by": named("allow")}))?;
    for kind in ["drop", "policy-verdict"] {
        let denied =
            |reason, name| json!({"verdict": "DROPPED", "drop_reason_desc": reason, "ingress_denied_by": named(name)});
        scene.flow(&format!("-t {kind} --to-port 22"), &denied("POLICY_DENIED", "allow"))?;
        scene.flow(&format!("-t {kind} --to-port 23"), &denied("POLICY_DENY", "deny"))?;
    }
    scene.shows("observe --why -t drop --to-port 22", "demo/allow")?;
    ["allow", "deny"].into_iter().try_for_each(|name| manifests.remove_policy("demo", name))?;
    wait_until("web is open again", SETTLE, || scene.db.connect(scene.web.at(false, PORT))).map(drop)
}

/// Queries and answers are flows, and an answer names the address from then on.
pub(super) fn dns(scene: &mut Scene) -> Result<()> {
    let Scene { client, web, outside, mesh, .. } = &*scene;
    let _server = Server::start(&web.netns, &[web.ip(false)], vec![("www.ok.test".to_owned(), outside.ip(false))])?;
    let egress = json!([{"toEntities": ["all"], "toPorts": dns::ports_with_rule("*.ok.test")}, {"toFQDNs": [{"matchName": "www.ok.test"}]}]);
    mesh.manifests("east")?.policy(
        "demo",
        "names",
        &json!({"endpointSelector": {"matchLabels": {"app": "client"}}, "egress": egress}),
    )?;
    let ask = |name| {
        dns::read_answer(&dns::ask(
            &client.netns,
            web.at(false, 53),
            Transport::Udp,
            &dns::query(1, name, false),
            ANSWER,
        )?)
    };
    wait_until("the proxy refuses", SETTLE, || {
        ensure!(ask("www.other.test")?.0 == dns::REFUSED);
        Ok(())
    })?;
    ask("www.ok.test")?;
    client.connect(outside.at(false, PORT))?;
    let message = |kind, dns: Value| json!({"type": kind, "dns": dns});
    let refused = json!({"verdict": "DROPPED", "l7": message("REQUEST", json!({"query": "www.other.test."})), "egress_denied_by": [{"name": "names"}]});
    scene.flow("--protocol dns", &refused)?;
    let answer = message("RESPONSE", json!({"query": "www.ok.test.", "qtypes": ["A"], "ips": [outside.ip(false)]}));
    scene.flow("--protocol dns", &json!({"l7": answer, "destination": {"pod_name": "client"}, "is_reply": true}))?;
    scene.flow(
        "--to-fqdn '*.ok.test'",
        &json!({"destination_names": ["www.ok.test"], "egress_allowed_by": [{"name": "names"}]}),
    )?;
    mesh.manifests("east")?.remove_policy("demo", "names")?;
    wait_until("the client is free again", SETTLE, || client.connect(web.at(false, PORT))).map(drop)
}

/// A packet that an agent reads late keeps its time.
pub(super) fn time(scene: &mut Scene) -> Result<()> {
    scene.agent("east-1")?.pause()?;
    let sent = (|| {
        let before = scene.now()?;
        scene.client.udp(scene.web.at(false, 7001))?.send(b"late")?;
        anyhow::Ok((before, scene.now()?))
    })();
    std::thread::sleep(Duration::from_millis(300));
    scene.agent("east-1")?.resume()?;
    let (before, after) = sent?;
    scene
        .flow(&format!("--to-port 7001 --since {before} --until {after}"), &json!({"node_name": "east/east-1"}))
        .map(drop)
}

/// Packets for a pod that has just gone still name it, on its node and on others.
pub(super) fn departed_pod(scene: &mut Scene) -> Result<()> {
    let address: IpAddr = scene.mesh.add_pod("east", 1, PodSpec::new("demo", "brief", "brief"))?.ip(false);
    let is_known = |scene: &Scene| {
        anyhow::Ok(scene.mesh.causeway(scene.mesh.node("east-1")?, &["ip", "list"])?.contains(&format!("{address}/")))
    };
    wait_until("east-1 knows the pod", SETTLE, || {
        ensure!(is_known(scene)?);
        Ok(())
    })?;
    scene.mesh.remove_pod("brief")?;
    wait_until("east-1 has forgotten the pod", SETTLE, || {
        ensure!(!is_known(scene)?);
        Ok(())
    })?;
    scene.client.udp(SocketAddr::new(address, 7002))?.send(b"anybody?")?;
    scene.flow("--to-port 7002", &json!({"node_name": "east/east-1", "destination": {"pod_name": "brief"}})).map(drop)
}
