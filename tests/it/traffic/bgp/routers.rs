//! The example of the manual, with each of the three routers.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ipnet::IpNet;
use serde_json::{Value, json};
use testbed::router::{Daemon, Router};
use testbed::wait_until;

use super::{WITHIN, client_of, example, families, loses_nothing, write};
use crate::traffic::cluster::{Cluster, Service};
use crate::traffic::drops::Reason;
use crate::traffic::peer::{PORT, Peer};

struct Site {
    router: Router,
    client: Peer,
    ip: IpAddr,
}

pub(super) fn all(cluster: &mut Cluster) -> Result<()> {
    let mut sites = Vec::new();
    for (number, daemon, language) in [(1, Daemon::Bird, "bird"), (2, Daemon::Frr, "frr"), (3, Daemon::GoBgp, "toml")] {
        let mut router = Router::new(&mut cluster.mesh, number)?;
        let ips = router.join(&cluster.mesh)?;
        router.start(&mut cluster.mesh, daemon, &example(language, ips[0])?)?;
        for (node, via) in cluster.nodes.iter().flat_map(|node| ips.map(|via| (node, via))) {
            node.run(&format!("ip route add {} via {via}", router.network(via.is_ipv6())))?;
        }
        sites.push(Site { client: client_of(&router)?, router, ip: ips[0] });
    }
    let local = json!({"type": "LoadBalancer", "externalTrafficPolicy": "Local"});
    let services = [cluster.service(false, "tier=web", &local)?, cluster.service(true, "tier=web", &local)?];

    cluster.mesh.manifests("east")?.write("example.yaml", &example("yaml", sites[0].ip)?)?;
    reach(cluster, &sites[0], &services).context("the example as it is")?;
    // The objects have the same names, so the sessions with the first router go on.
    configure(cluster, &sites)?;
    sites.iter().try_for_each(|site| reach(cluster, site, &services))?;
    is_seen(cluster).context("commands and metrics")?;
    restarts_lose_nothing(cluster, &sites, &services).context("restarts")?;
    backends_decide(cluster, &sites[0]).context("the policy Local")?;
    other_addresses(cluster, &sites[0]).context("other addresses")?;
    a_dead_node_is_forgotten(cluster, &sites, &services[0]).context("BFD")?;

    cluster.mesh.manifests("east")?.remove("ClusterConfig-rack.json")?;
    sites
        .iter()
        .try_for_each(|site| site.router.expect(host(services[0].balancer), 0, WITHIN).map(drop))
        .context("a peer that is taken away")
}

fn host(address: SocketAddr) -> IpNet {
    address.ip().into()
}

fn configure(cluster: &Cluster, sites: &[Site]) -> Result<()> {
    // GoBGP has no BFD.
    for (name, has_bfd) in [("router", true), ("plain", false)] {
        let spec = json!({"gracefulRestart": {"enabled": true}, "bfd": {"enabled": has_bfd}, "families": families()});
        write(&cluster.mesh, "PeerConfig", name, &spec)?;
    }
    let peer = |(site, (name, config)): (&Site, _)| json!({"name": name, "peerASN": 65000, "peerAddress": site.ip, "peerConfigRef": {"name": config}});
    let peers: Vec<Value> =
        sites.iter().zip([("router", "router"), ("frr", "router"), ("gobgp", "plain")]).map(peer).collect();
    write(
        &cluster.mesh,
        "ClusterConfig",
        "rack",
        &json!({"bgpInstances": [{"name": "main", "localASN": 65001, "peers": peers}]}),
    )?;
    let of_services =
        json!({"advertisementType": "Service", "service": {"addresses": ["LoadBalancerIP"]}, "selector": {}});
    write(
        &cluster.mesh,
        "Advertisement",
        "all",
        &json!({"advertisements": [{"advertisementType": "PodCIDR"}, of_services]}),
    )?;
    cluster.mesh.manifests("east")?.remove("example.yaml")
}

/// Pods see the client's address, and both nodes get connections to the load balancer.
fn reach(cluster: &Cluster, Site { router, client, .. }: &Site, services: &[Service; 2]) -> Result<()> {
    for (ipv6, service) in [false, true].into_iter().zip(services) {
        for (pod, node) in [(&cluster.near, "east-1"), (&cluster.far, "east-2")] {
            let node = cluster.mesh.node(node)?;
            router.expect(if ipv6 { node.range6 } else { node.range4 }, 1, WITHIN)?;
            ensure!(client.exchange(pod.at(ipv6, PORT))?.seen_as == client.ip(ipv6));
        }
        router.expect(host(service.balancer), 2, WITHIN)?;
        let servers = (0..40).map(|_| Ok(client.connect(service.balancer)?.server)).collect::<Result<BTreeSet<_>>>()?;
        ensure!(
            servers == ["far", "near"].map(str::to_owned).into(),
            "behind {}, only {servers:?} answer",
            router.netns
        );
    }
    Ok(())
}

fn bfd_is_up(cluster: &Cluster) -> Result<()> {
    wait_until("BFD is up", WITHIN, || {
        for node in &cluster.mesh.cluster("east")?.nodes {
            let peers: Vec<Value> =
                serde_json::from_str(&cluster.mesh.causeway(node, &["bgp", "peers", "-o", "json"])?)?;
            let count = |field: &str, value: &str| peers.iter().filter(|peer| peer[field] == value).count();
            ensure!((count("session-state", "established"), count("bfd-state", "up")) == (3, 2), "{peers:?}");
        }
        Ok(())
    })
}

fn is_seen(cluster: &Cluster) -> Result<()> {
    bfd_is_up(cluster)?;
    let routes = cluster.causeway("bgp routes advertised ipv4 unicast peer 192.168.240.252")?;
    println!("{}{routes}", cluster.causeway("bgp peers")?);
    ensure!(routes.lines().count() == 3 && routes.contains("10.1.1.0/24"), "{routes}");
    let labels = r#"instance_name="main",local_asn="65001",neighbor="192.168.240.251:179",neighbor_asn="65000""#;
    ensure!(cluster.metrics()?.sample(&format!("cilium_bgp_control_plane_session_state{{{labels}}}"))? == 1.0);
    ensure!(
        cluster
            .metrics()?
            .sample(&format!(r#"cilium_bgp_control_plane_advertised_routes{{afi="ipv6",{labels},safi="unicast"}}"#))?
            == 2.0
    );
    Ok(())
}

/// cilium/cilium#24323: pods were cut off while their agent restarted. The last time, it starts without its store.
fn restarts_lose_nothing(cluster: &mut Cluster, sites: &[Site], services: &[Service; 2]) -> Result<()> {
    let pods = [&cluster.near, &cluster.far].into_iter().flat_map(|pod| [false, true].map(|ipv6| pod.at(ipv6, PORT)));
    let targets: Vec<_> = pods.chain(services.iter().map(|service| service.balancer)).collect();
    let flows: Vec<_> = sites.iter().flat_map(|site| targets.iter().map(|to| (&site.client, *to))).collect();
    let sent = loses_nothing(&flows, || {
        for node in ["east-1", "east-2"] {
            cluster.restart_agent(node)?;
        }
        bfd_is_up(cluster)?;
        cluster.mesh.network.set_store_blackhole(cluster.mesh.cluster("east")?, true)?;
        cluster.restart_agent("east-1")?;
        bfd_is_up(cluster)?;
        let log = std::fs::read_to_string(&cluster.mesh.node("east-1")?.log)?;
        ensure!(log.contains("BGP goes on with the routes of the last run"), "the sessions have waited for the store");
        cluster.mesh.network.set_store_blackhole(cluster.mesh.cluster("east")?, false)?;
        cluster.mesh.wait_ready(&cluster.mesh.node("east-1")?.clone())
    })?;
    println!("{sent} datagrams were answered while all agents restarted");
    Ok(())
}

/// The backend moves from one node to the other at once, and the node that loses it serves until the router knows.
fn backends_decide(cluster: &Cluster, Site { router, client, .. }: &Site) -> Result<()> {
    let service = cluster.service(false, "", &json!({"type": "LoadBalancer", "externalTrafficPolicy": "Local"}))?;
    let (near, far, address) = (cluster.near.at(false, PORT), cluster.far.at(false, PORT), host(service.balancer));
    let leads_to = |node: &Peer| {
        wait_until("the route moves", WITHIN, || {
            ensure!(router.expect(address, 1, WITHIN)? == [node.ip(false)].into());
            Ok(())
        })
    };
    cluster.set_backend(&service, near)?;
    leads_to(&cluster.nodes[0])?;
    // A router that is slow to follow.
    router.run(&format!("ip route add {address} via {} metric 1", cluster.nodes[0].ip(false)))?;
    let file = format!("{}-slice.yaml", service.name);
    let slice = std::fs::read_to_string(cluster.mesh.cluster("east")?.manifests.join(&file))?;
    cluster
        .mesh
        .manifests("east")?
        .write(&file, &slice.replace(&near.ip().to_string(), &far.ip().to_string()).replace("east-1", "east-2"))?;
    wait_until("the first node has withdrawn it", WITHIN, || {
        ensure!(!router.birdc(&format!("show route {address}"))?.contains(&cluster.nodes[0].ip(false).to_string()));
        Ok(())
    })?;
    ensure!(client.connect(service.balancer)?.server == "near", "it is served for a moment after its withdrawal");
    wait_until("the first node serves it no longer", WITHIN, || {
        client.is_dropped(service.balancer, Reason::NoBackend)
    })?;
    router.run(&format!("ip route del {address} metric 1"))?;
    leads_to(&cluster.nodes[1])?;
    ensure!(client.connect(service.balancer)?.server == "far");

    cluster.set_backends(&service, &[(far, json!({"ready": false, "serving": true, "terminating": true}))])?;
    router.expect(address, 0, WITHIN).map(drop)
}

fn other_addresses(cluster: &Cluster, Site { router, client, .. }: &Site) -> Result<()> {
    let external: SocketAddr = "192.0.2.77:80".parse()?;
    let service = cluster.service(false, "app=far", &json!({"externalIPs": [external.ip()]}))?;
    let communities = json!({"standard": ["65001:7"], "wellKnown": ["no-export"], "large": ["65001:1:2"]});
    let entry = json!({
        "advertisementType": "Service", "service": {"addresses": ["ClusterIP", "ExternalIP"], "aggregationLengthIPv4": 24},
        "selector": {"matchLabels": {"io.kubernetes.service.name": service.name}}, "attributes": {"communities": communities},
    });
    write(&cluster.mesh, "Advertisement", "more", &json!({"advertisements": [entry]}))?;
    for (range, to) in [("10.96.0.0/24", service.cluster_ip), ("192.0.2.0/24", external)] {
        router.expect(range.parse()?, 2, WITHIN)?;
        (0..8).try_for_each(|_| client.connect(to)?.echo())?;
    }
    let route = router.birdc("show route all 192.0.2.0/24")?;
    ensure!(["(65001,7) (65535,65281)", "(65001, 1, 2)"].iter().all(|part| route.contains(part)), "{route}");
    cluster.mesh.manifests("east")?.remove(&format!("{}.yaml", service.name))?;
    router.expect("192.0.2.0/24".parse()?, 0, WITHIN).map(drop)
}

/// cilium/cilium#22394. The hold time is 90 s, and graceful restart is on.
fn a_dead_node_is_forgotten(cluster: &Cluster, sites: &[Site], service: &Service) -> Result<()> {
    bfd_is_up(cluster)?;
    let (port, address) = (&cluster.mesh.node("east-2")?.uplink, host(service.balancer));
    cluster.mesh.network.set_port(port, false)?;
    let cut = Instant::now();
    for Site { router, .. } in &sites[..2] {
        while testbed::router::next_hops(&router.netns, address)?.len() != 1 && cut.elapsed() < WITHIN {
            std::thread::sleep(Duration::from_millis(5));
        }
        println!("{} has forgotten the node after {:?}", router.netns, cut.elapsed());
        ensure!(cut.elapsed() < Duration::from_secs(1), "{} took {:?}", router.netns, cut.elapsed());
    }
    (0..10).try_for_each(|_| sites[0].client.connect(service.balancer).map(drop))?;
    cluster.mesh.network.set_port(port, true)?;
    sites.iter().try_for_each(|site| site.router.expect(address, 2, WITHIN).map(drop))
}
