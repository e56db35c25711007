//! What a pod says on its own link: only neighbour discovery passes without policy, the rest is traffic to the host.

use crate::{
    cluster,
    fixture::{
        CLIENT, Cleanup, FAMILIES, Node, PASS, REMOTE, SERVER, V4, V6, at, may_run, on_node, remote_ip, tcp_port,
    },
    packet::{SYN, echo, icmp6, solicitation, tcp, udp, unreachable},
    services,
};
use datapath::plan::service::Services;
use model::{Direction, PortProto, Protocol};
use netlink::{Namespace, Netlink};
use std::{
    net::{IpAddr, Ipv6Addr, SocketAddrV6, TcpListener, TcpStream, UdpSocket},
    time::{Duration, Instant},
};

/// The host's identity.
const HOST: u32 = 1;
const ANY: PortProto = PortProto::new(0, Protocol::Any);

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// The client may go to a pod and to the world, and not to the host.
fn confine(node: &mut Node) {
    node.revoke(CLIENT, Direction::Egress, 0, ANY);
    for identity in [REMOTE, 2, 9, 10] {
        node.allow(CLIENT, Direction::Egress, identity, ANY);
    }
}

#[test]
fn only_neighbour_discovery_passes_without_policy() {
    on_node("link-local", |node| {
        confine(node);
        let (own, router) = (node.client_ip(V6), ip("fe80::2"));
        for source in [own, ip("fe80::1")] {
            let packets = [
                tcp(at(source, 1), at(router, 22), SYN),
                udp(at(source, 1), at(router, 53)),
                udp(at(source, 1), at(ip("ff02::1"), 5353)),
                echo(source, router, true, 7),
                // A report of multicast groups, and a query for a node's names.
                icmp6(source, ip("ff02::16"), 143),
                icmp6(source, router, 139),
            ];
            for packet in &packets {
                node.dropped(133, |node| node.client_sends(packet));
            }
            node.allow(CLIENT, Direction::Egress, HOST, ANY);
            for packet in &packets {
                assert_eq!(node.client_sends(packet).action, PASS);
            }
            node.revoke(CLIENT, Direction::Egress, HOST, ANY);
            // The tunnel's port is nobody's, whatever policy says.
            node.dropped(170, |node| node.client_sends(&udp(at(source, 1), at(router, 8472))));
            // Solicitations of routers and neighbours, and answers to the latter.
            for kind in [133, 135, 136] {
                assert_eq!(node.client_sends(&icmp6(source, ip("ff02::2"), kind)).action, PASS, "{kind}");
            }
            // A node that heeds these would send its traffic to the pod.
            node.allow(CLIENT, Direction::Egress, HOST, ANY);
            for kind in [134, 137] {
                node.dropped(146, |node| node.client_sends(&icmp6(source, ip("ff02::1"), kind)));
            }
            node.revoke(CLIENT, Direction::Egress, HOST, ANY);
        }
    });
}

#[test]
fn multicast_and_broadcast_reach_the_host_alone() {
    on_node("multicast", |node| {
        confine(node);
        let own = at(node.client_ip(V4), 1);
        for to in ["224.0.0.1", "239.1.2.3", "255.255.255.255"] {
            node.dropped(133, |node| node.client_sends(&udp(own, at(ip(to), 53))));
        }
        assert_eq!(node.client_sends(&udp(own, at(ip("240.0.0.1"), 53))).action, PASS, "some networks use these");
        node.allow(CLIENT, Direction::Egress, HOST, PortProto::new(53, Protocol::Udp));
        assert_eq!(node.client_sends(&udp(own, at(ip("224.0.0.1"), 53))).action, PASS);
    });
}

#[test]
fn a_pod_without_an_address_of_a_family_does_not_speak_it() {
    on_node("one family", |node| {
        let whole = node.client.clone();
        let own = node.client_ip(V6);
        let mut client = whole.clone();
        client.ipv6 = None;
        node.set_endpoint(&client, false);
        for source in [own, ip("fe80::1"), ip("::")] {
            node.dropped(139, |node| node.client_sends(&solicitation(source, ip("ff02::1:ff00:1"))));
            node.dropped(139, |node| node.client_sends(&udp(at(source, 1), at(ip("fe80::2"), 53))));
        }
        assert_eq!(node.client_sends(&udp(at(whole.ipv4.unwrap().into(), 1), at(ip("10.1.0.1"), 53))).action, PASS);
        (client.ipv4, client.ipv6) = (None, whole.ipv6);
        node.set_endpoint(&client, false);
        node.dropped(139, |node| node.client_sends(&udp(at(ip("0.0.0.0"), 68), at(ip("255.255.255.255"), 67))));
    });
}

#[test]
fn a_service_does_not_lead_to_the_tunnel() {
    on_node("service to the tunnel", |node| {
        let mut services = Services::default();
        for family in FAMILIES {
            let front = at(services::vip(family), 53);
            let mut row = services::frontend(front, &[at(remote_ip(family), 8472)], &[]);
            row.addr.proto = Protocol::Udp;
            row.backends.iter_mut().for_each(|backend| backend.addr.proto = Protocol::Udp);
            let ops = services.upsert(&row).unwrap();
            node.apply(ops);
            node.dropped(170, |node| node.client_sends(&udp(at(node.client_ip(family), 1), front)));
        }
    });
}

#[test]
fn an_error_about_a_flow_of_others_needs_a_rule() {
    on_node("errors of others", |node| {
        for family in FAMILIES {
            let (client, server) = (node.client_ip(family), node.server_ip(family));
            // The server has a flow with another node's pod, of which the client tells it something.
            let theirs = tcp(at(server, 40_000), at(remote_ip(family), 80), SYN);
            assert_ne!(node.server_sends(&theirs).action, 2);
            node.dropped(133, |node| node.client_sends(&unreachable(client, server, &theirs)));
            // About its own flow it may tell the one who opened it, and nobody else.
            node.allow(CLIENT, Direction::Ingress, SERVER, tcp_port(80));
            let ours = tcp(at(server, 40_001), at(client, 80), SYN);
            assert_ne!(node.server_sends(&ours).action, 2);
            assert_ne!(node.client_sends(&unreachable(client, server, &ours)).action, 2);
            node.rule(CLIENT, Direction::Egress, REMOTE, ANY, true, 255);
            node.dropped(181, |node| node.client_sends(&unreachable(client, remote_ip(family), &ours)));
            node.revoke(CLIENT, Direction::Egress, REMOTE, ANY);
        }
    });
}

/// Asks the node for an answer by TCP and by UDP, as any program in a pod can.
fn reaches(pod: &Namespace, node: Ipv6Addr, link: u32) -> (bool, bool) {
    let timeout = Duration::from_millis(400);
    let to = |port| SocketAddrV6::new(node, port, 0, link);
    pod.enter(|| {
        let tcp = TcpStream::connect_timeout(&to(7001).into(), timeout).is_ok();
        let socket = UdpSocket::bind("[::]:0").unwrap();
        socket.set_read_timeout(Some(timeout)).unwrap();
        let udp = socket.send_to(b"?", to(7002)).is_ok() && socket.recv(&mut [0; 8]).is_ok();
        (tcp, udp)
    })
    .unwrap()
}

#[test]
fn a_confined_pod_does_not_reach_its_node_over_link_local_addresses() {
    if !may_run("link-local traffic") {
        return;
    }
    let name = format!("dpl-{}-underlay", std::process::id());
    let _cleanup = Cleanup { name: name.clone(), root: std::env::temp_dir().join(format!("{name}-bpf")) };
    let underlay = Namespace::create(&name).unwrap();
    let mut node = cluster::node(3, 3001, &underlay, true);
    for ip in node.endpoint.ips() {
        node.intent.announce(ip.into(), 3001, None);
    }
    node.intent.allow(3001, Direction::Egress, HOST, ANY);
    node.intent.policy_is_current();
    node.round();
    let link_local = |link: &str| {
        let mut nl = Netlink::open().unwrap();
        let link = nl.link(link).unwrap().index;
        let found = nl.addresses(Some(link)).unwrap().into_iter().find_map(|(_, net)| match net.addr() {
            IpAddr::V6(ip) if ip.is_unicast_link_local() => Some(ip),
            _ => None,
        });
        (found, link)
    };
    let (address, _) = node.namespace.enter(|| link_local("lxc1")).unwrap();
    let (_, inside) = node.pod.enter(|| link_local("eth0")).unwrap();
    let address = address.unwrap();
    let (tcp, udp) = node
        .namespace
        .enter(|| (TcpListener::bind("[::]:7001").unwrap(), UdpSocket::bind("[::]:7002").unwrap()))
        .unwrap();
    std::thread::spawn(move || {
        let mut asked = [0; 8];
        while let Ok((_, from)) = udp.recv_from(&mut asked) {
            let _ = udp.send_to(b"!", from);
        }
    });
    // Both ends first make sure that their addresses are nobody else's.
    let until = Instant::now() + Duration::from_secs(20);
    while reaches(&node.pod, address, inside) != (true, true) {
        assert!(Instant::now() < until, "the host is allowed");
    }
    node.intent.revoke(3001, Direction::Egress, HOST, ANY);
    node.intent.allow(3001, Direction::Egress, 2001, ANY);
    node.round();
    node.round();
    assert_eq!(reaches(&node.pod, address, inside), (false, false), "policy allows another pod only");
    // The host still reaches the pod there, and has its answers.
    node.intent.allow(3001, Direction::Ingress, HOST, ANY);
    node.round();
    let (pods, _) = node.pod.enter(|| link_local("eth0")).unwrap();
    let listener = node.pod.enter(|| TcpListener::bind("[::]:7003").unwrap()).unwrap();
    let (_, outside) = node.namespace.enter(|| link_local("lxc1")).unwrap();
    let to = SocketAddrV6::new(pods.unwrap(), 7003, 0, outside);
    let connected = node.namespace.enter(|| TcpStream::connect_timeout(&to.into(), Duration::from_secs(5)).is_ok());
    assert!(connected.unwrap());
    drop((tcp, listener));
}
