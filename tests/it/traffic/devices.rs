//! Nodes with several devices and addresses. `model` tries their combinations.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::cluster::{BALANCERS, Cluster, HOST_PORT};
use super::peer::{ANSWER, PORT, Peer};
use super::site::Link;
use crate::traffic::drops::Reason;

/// Fragments, refusals, the node's own Services and the monitor, where packets begin with their IP header.
pub(super) fn without_ethernet(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (Cluster { client, nodes: [node, _], .. }, site) = (cluster, &cluster.sites[0]);
    let wire = site.connect(node, Link::Tun, false)?;
    node.run(&format!("ip route add {} dev {}", site.range(ipv6), wire.device))?;
    let to = site.host.at(ipv6, PORT);
    // A client that knows the small MTU asks for small segments, and then its peer learns it from a lost datagram.
    let forget_mtus = "ip -4 route flush cache; ip -6 route flush cache";
    wait_until("the VPN is served", SETTLE, || client.connect(to))?;
    client.run(forget_mtus)?;
    ensure!(client.exchange(to)?.seen_as == wire.node_ip(ipv6));
    let service = cluster.service(ipv6, "", &json!({"type": "NodePort"}))?;
    let node_port = SocketAddr::new(wire.node_ip(ipv6), service.node_port);
    wait_until("it is refused without backends", SETTLE, || site.host.is_refused(node_port))?;
    for backend in [&cluster.near, &cluster.far] {
        cluster.set_backend(&service, backend.at(ipv6, PORT))?;
        site.host.run(forget_mtus)?;
        site.host.exchange(node_port)?;
    }
    // As with a VPN that takes all traffic.
    node.run(&format!("ip route add {} dev {}", service.cluster_ip.ip(), wire.device))?;
    node.connect(service.cluster_ip)?.echo()?;

    let dropped = cluster.service(
        ipv6,
        "app=far",
        &json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ["192.0.2.0/24", "2001:db8:7::/64"]}),
    )?;
    let socket = cluster.mesh.node("east-1")?.socket.display().to_string();
    let monitor =
        format!("timeout 2 {} monitor --type drop -H {socket} || true", cluster.mesh.binaries.causeway.display());
    wait_until("the monitor decodes a packet of the VPN", SETTLE * 2, || {
        let shown = std::thread::scope(|scope| {
            let shown = scope.spawn(|| node.run(&monitor));
            while !shown.is_finished() {
                site.host.is_dropped(dropped.balancer, Reason::SourceRange)?;
            }
            shown.join().expect("the monitor does not panic")
        })?;
        ensure!(shown.contains(&format!("-> {}:80", dropped.balancer.ip())), "{shown}");
        Ok(())
    })
}

/// A datagram flow goes on with the node's next address.
pub(super) fn the_source_changes(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (Cluster { client, nodes: [node, _], .. }, site) = (cluster, &cluster.sites[0]);
    let wire = site.connect(node, Link::Card, false)?;
    let (old, new, device) = (wire.node_ip(ipv6), wire.ip(ipv6, 12), &wire.device);
    node.run(&format!("ip route add {} via {} dev {device}", site.range(ipv6), wire.router_ip(ipv6)))?;
    wait_until("the card is served", SETTLE, || client.connect(site.host.at(ipv6, PORT)))?;
    let socket = client.udp(site.host.at(ipv6, PORT))?;
    socket.set_read_timeout(Some(ANSWER / 20))?;
    let ask = || Ok(socket.send(b"x").and_then(|_| socket.recv(&mut [0]))?);
    wait_until("the host answers", SETTLE, ask)?;
    let (bits, nodad) = if ipv6 { (64, "nodad") } else { (24, "") };
    node.run(&format!(
        "sysctl -qw net.ipv4.conf.{device}.promote_secondaries=1
         ip address add {new}/{bits} dev {device} {nodad}; ip address del {old}/{bits} dev {device}"
    ))?;
    // The node would still answer for the old address, if the router remembered it.
    site.router.run("ip neigh flush all")?;
    wait_until("the flow has the new address", SETTLE, ask).map(drop)
}

pub(super) fn host_ports_make_way_for_load_balancers(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { nodes: [node, _], outside, .. } = cluster;
    let floating: IpAddr = if ipv6 { "fd00:240::222" } else { "192.168.240.222" }.parse()?;
    node.run(&format!("ip address add {floating} dev eth0 {}", if ipv6 { "nodad" } else { "" }))?;
    let answers = |server: &str| {
        wait_until(&format!("{server} answers"), SETTLE, || {
            ensure!(outside.connect(SocketAddr::new(floating, HOST_PORT))?.server == server);
            Ok(())
        })
    };
    answers("near")?;
    let ports = json!([{"port": HOST_PORT, "targetPort": PORT}]);
    let (family, selector) = (if ipv6 { "IPv6" } else { "IPv4" }, json!({"app": "far"}));
    cluster.apply(
        "v1",
        "Service",
        &json!({"ipFamilies": [family], "externalIPs": [floating], "selector": selector, "ports": ports}),
    )?;
    answers("far")?;
    ensure!(cluster.causeway("status --brief")? == "OK\n");
    cluster.delete("Service")?;
    answers("near")?;
    node.run(&format!("ip address flush dev eth0 to {floating}")).map(drop)
}

/// The host outside is the router. It counts what comes back to it.
pub(super) fn a_load_balancers_address_never_loops(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (Cluster { nodes: [node, _], outside, .. }, family) = (cluster, if ipv6 { "ip6" } else { "ip" });
    let external: IpAddr = if ipv6 { "2001:db8::201" } else { "203.0.113.201" }.parse()?;
    let service = cluster.service(ipv6, "app=far", &json!({"type": "LoadBalancer", "externalIPs": [external]}))?;
    outside.run(&format!(
        "sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0
         nft 'table {family} loop {{ chain back {{ type filter hook prerouting priority 0; {family} daddr {} counter; }}; }}'",
        BALANCERS[usize::from(ipv6)]
    ))?;
    let came_back = || {
        let listed = outside.run(&format!("nft list table {family} loop"))?;
        anyhow::Ok(
            listed.split("packets ").nth(1).and_then(|rest| rest.split(' ').next()).context("a counter")?.to_owned(),
        )
    };
    for ip in [service.balancer.ip(), external] {
        outside.is_dropped(SocketAddr::new(ip, 81), Reason::NoBackend)?;
        outside.connect(SocketAddr::new(ip, 80))?;
    }
    ensure!(came_back()? == "0", "{} packets came back", came_back()?);
    // The node does not capture external IPs, so its own packet goes to the router, and is served when it comes back.
    ensure!(node.exchange(SocketAddr::new(external, 80))?.server == "far");
    ensure!(came_back()? != "0", "the counter counts nothing");
    outside
        .run(&format!(
            "nft delete table {family} loop; sysctl -qw net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0"
        ))
        .map(drop)
}

/// The node routes for a machine whose address a Service has as its external IP. Its other ports were dropped as if they looped.
pub(super) fn a_machine_behind_the_node_keeps_its_other_ports(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (Cluster { nodes: [node, _], outside, .. }, site) = (cluster, &cluster.sites[0]);
    let wire = site.connect(node, Link::Card, true)?;
    let machine = wire.router_ip(ipv6);
    let way_there = format!("{machine} via {}", node.ip(ipv6));
    outside.run(&format!("ip route add {way_there}"))?;
    site.router.run(&format!(
        "nft delete table inet to-21; ip route add {} via {}",
        outside.ip(ipv6),
        wire.node_ip(ipv6)
    ))?;
    cluster.service(ipv6, "app=far", &json!({"externalIPs": [machine]}))?;
    cluster.shows("statedb show devices", &wire.device)?;
    wait_until("the machine answers", SETTLE, || outside.gets_an_answer(SocketAddr::new(machine, 80)))?;
    ensure!(outside.exchange(SocketAddr::new(machine, 80))?.server == "far");
    // The card gets its programs a moment after it appears.
    for _ in 0..5 {
        outside.connect(SocketAddr::new(machine, PORT))?;
        std::thread::sleep(Duration::from_millis(100));
    }
    outside.run(&format!("ip route del {way_there}")).map(drop)
}

/// A guest on a macvlan sends through the node's card, and is not the node.
pub(super) fn a_guest_is_not_the_node(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (Cluster { nodes: [node, _], near, .. }, guest) = (cluster, &cluster.sites[0].router);
    let service = cluster.service(ipv6, "app=near", &json!({}))?;
    let address = if ipv6 { "fd00:240::88/64 nodad" } else { "192.168.240.88/24" };
    node.run(&format!("ip link add name guest link eth0 netns {} type macvlan mode bridge", guest.netns))?;
    guest.run(&format!(
        "ip link set guest up; ip address add dev guest {address}; ip route add {} via {}",
        service.cluster_ip.ip(),
        cluster.outside.ip(ipv6)
    ))?;
    guest.connect(cluster.outside.at(ipv6, PORT))?;
    let before = segments_received(near)?;
    guest.gets_no_answer(service.cluster_ip)?;
    ensure!(segments_received(near)? == before, "the guest's SYN has entered the pod");
    node.connect(service.cluster_ip)?;
    ensure!(segments_received(near)? > before, "the counter counts nothing");
    guest.run("ip link del guest").map(drop)
}

fn segments_received(peer: &Peer) -> Result<u64> {
    let printed = peer.run("nstat --ignore --noupdate --zeros TcpInSegs")?;
    Ok(printed.split_whitespace().nth(2).context("nstat prints a number")?.parse()?)
}

pub(super) fn addresses_that_are_left_out_are_named(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { nodes: [node, _], .. } = cluster;
    let (start, range) = if ipv6 { ("fd00:77::", "fd00:78::/64") } else { ("198.18.0.", "198.19.0.0/16") };
    let change = |verb: &str| {
        node.run(&format!(
            "for last in $(seq 10 49); do ip address {verb} {start}$last dev lo; done; ip route {verb} local {range} dev lo"
        ))
    };
    change("add")?;
    cluster.shows("status --verbose", &format!("served at 32 further addresses, and not at {start}"))?;
    cluster.shows("status --verbose", &format!("the host firewall does not protect {range}"))?;
    change("del")?;
    wait_until("the alarms end", SETTLE, || {
        let status = cluster.causeway("status --verbose")?;
        ensure!(!status.contains("further addresses") && !status.contains(range), "{status}");
        Ok(())
    })
}

/// With `--devices`, `--nodeport-addresses` and `--enable-identity-mark=false`, and the node's address on `lo`.
pub(super) fn options_narrow_it_down(cluster: &mut Cluster) -> Result<()> {
    let service = cluster.service(false, "app=near", &json!({"type": "NodePort"}))?;
    let marked = |cluster: &Cluster| {
        cluster.nodes[0].run("nft 'table ip marks; delete table ip marks; table ip marks { chain count { type filter hook prerouting priority 0; meta mark != 0 counter; }; }'")?;
        cluster.client.connect(cluster.outside.at(false, PORT))?;
        // With host routing, netfilter sees only this one.
        cluster.client.connect(cluster.nodes[0].at(false, PORT))?;
        anyhow::Ok(!cluster.nodes[0].run("nft list table ip marks")?.contains("packets 0 "))
    };
    ensure!(marked(cluster)?, "control: packets of pods have a mark");
    let own = cluster.nodes[0].ip(false);
    let wire = cluster.sites[0].connect(&cluster.nodes[0], Link::Card, false)?;
    let second = SocketAddr::new(wire.node_ip(false), service.node_port);
    wait_until("the second card has the node port", SETTLE, || cluster.sites[0].router.connect(second))?;
    cluster.nodes[0].run(&format!(
        "ip address add 198.51.100.11/32 dev lo; ip route replace default via {0} src 198.51.100.11; ip route add {0} dev eth0 src 198.51.100.11",
        cluster.outside.ip(false)
    ))?;
    cluster.outside.run(&format!("ip route add 198.51.100.11 via {own}"))?;
    cluster.nodes[1].run(&format!("ip route add 198.51.100.11 via {own}"))?;
    let restart = |cluster: &mut Cluster, flags: &str| {
        let mut words = cluster.mesh.agents["east-1"].command_line().to_vec();
        words.extend(flags.split(' ').map(str::to_owned));
        cluster.mesh.agents.get_mut("east-1").context("the node has an agent")?.stop()?;
        cluster.mesh.restart_agent_as("east-1", words)?;
        cluster.mesh.wait_ready(&cluster.mesh.node("east-1")?.clone())
    };
    restart(cluster, "--ipv4-node=198.51.100.11 --nodeport-addresses=198.51.100.0/24 --enable-identity-mark=false")?;
    let Cluster { client, far, outside, sites, .. } = &*cluster;
    let seen = client.exchange(outside.at(false, PORT))?.seen_as;
    ensure!(seen.to_string() == "198.51.100.11", "the outside sees {seen}");
    wait_until("pods reach the other node's", SETTLE * 2, || client.exchange(far.at(false, PORT)))?;
    outside.connect(SocketAddr::new(seen, service.node_port))?;
    wait_until("other addresses have no node ports", SETTLE, || sites[0].router.is_refused(second))?;
    outside.is_refused(SocketAddr::new(own, HOST_PORT))?;
    ensure!(!marked(cluster)?, "packets of pods still have a mark");
    restart(cluster, "--devices=eth0")?;
    cluster.shows("status --verbose", &format!("{} has no masquerading, node ports or host firewall", wire.device))?;
    cluster.client.gets_no_answer(SocketAddr::new(wire.router_ip(false), PORT))
}
