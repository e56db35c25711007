//! BGP on real nodes, with BIRD on the host of the API server.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::kubernetes::cluster::{wait_for_output, wait_for_text};
use crate::kubernetes::stage::Stage;
use crate::kubernetes::workload;
use crate::{Process, process, server};

const BALANCER: &str = "203.0.113.7";

pub(super) fn a_router_learns_a_load_balancer(stage: &mut Stage) -> Result<String> {
    let (plan, file) = (stage.west.plan.clone(), stage.plan.dir.join("bird.conf"));
    let config = "router id 1.1.1.1; protocol device {} protocol kernel { merge paths; ipv4 { export all; }; }
                  protocol bgp { local as 65000; neighbor range 192.168.240.0/24 as 65001; ipv4 { import all; export none; }; }";
    std::fs::write(&file, config)?;
    let [config, socket] = [file.clone(), file.with_extension("ctl")].map(|path| path.display().to_string());
    let words = ["/usr/sbin/bird", "-f", "-c", &config, "-s", &socket].map(str::to_owned);
    let mut bird = Process::start(&mut stage.ledger, "BIRD", &plan.store_netns, &file.with_extension("log"), &words)?;

    let peer =
        json!({"name": "router", "peerASN": 65000, "peerAddress": plan.store_ip, "peerConfigRef": {"name": "routed"}});
    let entry = json!({"advertisementType": "Service", "service": {"addresses": ["LoadBalancerIP"]}, "selector": {}});
    let objects = [
        ("CiliumBGPClusterConfig", json!({"bgpInstances": [{"name": "main", "localASN": 65001, "peers": [peer]}]})),
        ("CiliumBGPPeerConfig", json!({"families": [{"afi": "ipv4", "safi": "unicast", "advertisements": {}}]})),
        ("CiliumBGPAdvertisement", json!({"advertisements": [entry]})),
        ("CiliumLoadBalancerIPPool", json!({"blocks": [{"start": BALANCER, "stop": BALANCER}]})),
    ];
    for (kind, spec) in &objects {
        stage
            .west
            .apply(json!({"apiVersion": "cilium.io/v2", "kind": kind, "metadata": {"name": "routed"}, "spec": spec}))?;
    }
    let mut service = workload::service("routed", false);
    (service["spec"]["type"], service["spec"]["ipFamilyPolicy"]) = ("LoadBalancer".into(), "SingleStack".into());
    stage.west.apply(service)?;

    let on_router = |line: &str| process::run(&plan.store_netns, &line.split(' ').collect::<Vec<_>>());
    wait_for_output(
        "both nodes are next hops",
        || on_router(&format!("ip route show {BALANCER}")),
        |route| route.matches("nexthop").count() == 2,
    )?;
    wait_for_text("web-", || on_router(&format!("busybox nc -w 2 {BALANCER} {}", server::PORT)))?;
    stage.west.shows("get ciliumbgpnodeconfig west-2", "established")?;
    let administrator = stage.administrator()?;
    let peers = administrator.causeway("bgp peers --context=west")?;
    ensure!(peers.matches("established").count() == 2 && peers.contains("west-2"), "{peers}");
    let routes = administrator.causeway("bgp routes --context=west --node=west-1")?;
    ensure!(routes.matches(BALANCER).count() == 1, "{routes}");
    administrator.is_refused("bgp peers --context=east", &["node east-1", "bgpControlPlane.enabled"])?;

    stage.west.kubectl(&format!("delete service,{} routed", objects.map(|(kind, _)| kind).join(",")))?;
    wait_for_output("the route is gone", || on_router(&format!("ip route show {BALANCER}")), str::is_empty)?;
    bird.stop()?;
    Ok("BIRD learns a load balancer's address from both nodes, and reaches it".to_owned())
}
