//! The kernel's part of the DNS proxy and of Envoy, with real sockets. The tests play the proxies, so they also run on older kernels.

use crate::cluster::{ClusterNode, introduce, node, policy_key, timeout};
use crate::fixture::{Cleanup, FAMILIES, at, ip_of, may_run};
use datapath::{NET_DEVICE, proxy};
use ebpf_abi::Reason;
use model::{Direction, PortProto, Protocol};
use netlink::{Namespace, Netlink};
use socket2::{Domain, Socket, Type};
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use tables::{PolicyMapRow, PolicyVerdict};

const PROXY_PORT: u16 = 5300;
/// The source ports of the two listeners' own connections. No other socket gets them.
const UPSTREAM_PORTS: [u16; 2] = [61_001, 61_002];
const CLIENT: u32 = 1001;
const SERVER: u32 = 2001;

#[test]
fn queries_reach_only_the_proxy_and_answers_to_it_no_pod() {
    if !may_run("proxy") {
        return;
    }
    let name = format!("dpp-{}-underlay", std::process::id());
    let _cleanup = Cleanup { name: name.clone(), root: std::env::temp_dir().join(format!("{name}-bpf")) };
    let underlay = Namespace::create(&name).unwrap();
    let mut nodes = [node(5, CLIENT, &underlay, true), node(6, SERVER, &underlay, true)];
    introduce(&mut nodes);
    nodes[1].intent.allow(SERVER, Direction::Ingress, CLIENT, PortProto::new(0, Protocol::Any));
    nodes[1].intent.allow(SERVER, Direction::Egress, CLIENT, PortProto::new(0, Protocol::Any));
    nodes[0].intent.allow(CLIENT, Direction::Ingress, 0, PortProto::new(0, Protocol::Any));
    nodes.iter_mut().for_each(|node| node.intent.policy_is_current());
    nodes[1].round();
    let [own, far] = &mut nodes;
    proxy::set_port(&own.datapath.config().bpf_root, PROXY_PORT).unwrap();
    for family in FAMILIES {
        let mut netlink = own.namespace.enter(Netlink::open).unwrap().unwrap();
        netlink.set_up(1).unwrap();
        netlink.ensure_local_delivery(NET_DEVICE, ["0.0.0.0/0", "::/0"][family].parse().unwrap()).unwrap();
        let listen_at = at(["127.0.0.1", "::1"][family].parse().unwrap(), PROXY_PORT);
        let (pod, server_at) = (ip_of(&own.endpoint, family), at(ip_of(&far.endpoint, family), 53));
        let (client, server) = (plain(&own.pod, at(pod, 0)), plain(&far.pod, server_at));
        let query = || client.send_to(b"query", server_at).unwrap();
        // The flow is open, with a cached verdict, before the rule comes.
        set(own, PolicyVerdict::Allow);
        query();
        server.recv(&mut [0]).unwrap();
        set(own, PolicyVerdict::Dns);
        let (stranger, before) = (plain(&own.namespace, listen_at), own.counted(Reason::SOCKET_LOOKUP_FAILED.0));
        query();
        assert!(stranger.recv(&mut [0]).is_err());
        assert_eq!(own.counted(Reason::SOCKET_LOOKUP_FAILED.0), before + 1);
        drop(stranger);
        let listener = UdpSocket::from(of_proxy(own, Type::DGRAM, listen_at));
        for _ in 0..3 {
            query();
            assert_eq!(listener.recv_from(&mut [0]).unwrap().1, client.local_addr().unwrap());
        }
        // An answer comes through the tunnel, at an ingress hook; and from the node's stack, at an egress hook.
        for server in [&server, &plain(&own.namespace, at(own.routers[family], 53))] {
            let upstream = UdpSocket::from(of_proxy(own, Type::DGRAM, at(pod, *proxy::SOURCE_PORTS.start())));
            upstream.connect(server.local_addr().unwrap()).and_then(|()| upstream.send(b"query")).unwrap();
            let (_, sender) = server.recv_from(&mut [0]).unwrap();
            assert_eq!(sender, upstream.local_addr().unwrap());
            server.send_to(b"answer", sender).and_then(|_| upstream.recv(&mut [0])).unwrap();
        }
        // The proxy's socket is closed now. The pod's ingress is open, and it would learn a port that passes no proxy.
        let late = plain(&own.pod, at(pod, *proxy::SOURCE_PORTS.start()));
        server.send_to(b"late", late.local_addr().unwrap()).unwrap();
        let unasked = plain(&own.pod, at(pod, 4000));
        let answers = UdpSocket::from(of_proxy(own, Type::DGRAM, server_at));
        answers.send_to(b"late", unasked.local_addr().unwrap()).unwrap();
        assert!(late.recv(&mut [0]).is_err() && unasked.recv(&mut [0]).is_err());
        server.send_to(b"control", unasked.local_addr().unwrap()).and_then(|_| unasked.recv(&mut [0])).unwrap();
        answers.send_to(b"answer", client.local_addr().unwrap()).and_then(|_| client.recv(&mut [0])).unwrap();
        drop(answers);
        check_tcp(own, listen_at, server_at, pod);
        set(own, PolicyVerdict::Allow);
        query();
        assert_eq!(server.recv_from(&mut [0]).unwrap().1, client.local_addr().unwrap());
    }
    let root = own.datapath.config().bpf_root.clone();
    let has_rule = || own.namespace.enter(|| Netlink::open()?.delete_local_delivery(NET_DEVICE)).unwrap().unwrap();
    own.namespace.enter(|| datapath::cleanup(&root)).unwrap().unwrap();
    assert!(!has_rule(), "the routing rule is left behind");
}

#[test]
fn a_connection_passes_a_listener_on_each_node_and_keeps_its_addresses() {
    if !may_run("proxy") {
        return;
    }
    let name = format!("dpp-{}-listeners", std::process::id());
    let _cleanup = Cleanup { name: name.clone(), root: std::env::temp_dir().join(format!("{name}-bpf")) };
    let underlay = Namespace::create(&name).unwrap();
    let mut nodes = [node(7, CLIENT, &underlay, true), node(8, SERVER, &underlay, true)];
    introduce(&mut nodes);
    let sides = [(CLIENT, Direction::Egress, SERVER, 10_001), (SERVER, Direction::Ingress, CLIENT, 10_000)];
    for (node, (set, direction, peer, proxy_port)) in nodes.iter_mut().zip(sides) {
        let key = policy_key(set, direction, peer, PortProto::new(80, Protocol::Tcp));
        node.intent.policy.upsert(PolicyMapRow { proxy_port, ..PolicyMapRow::new(key, PolicyVerdict::Http) });
        let back = if direction == Direction::Egress { Direction::Ingress } else { Direction::Egress };
        for port in UPSTREAM_PORTS {
            node.intent.allow(set, back, peer, PortProto::new(port, Protocol::Tcp));
        }
        node.intent.policy_is_current();
        node.round();
        node.namespace.enter(|| netlink::write_sysctl("net/ipv4/ip_early_demux", "0")).unwrap().unwrap();
        let mut netlink = node.namespace.enter(Netlink::open).unwrap().unwrap();
        netlink.set_up(1).unwrap();
        for all in ["0.0.0.0/0", "::/0"] {
            netlink.ensure_local_delivery(NET_DEVICE, all.parse().unwrap()).unwrap();
        }
    }
    let [own, far] = &nodes;
    for family in FAMILIES {
        let (pod, server_at) = (ip_of(&own.endpoint, family), at(ip_of(&far.endpoint, family), 80));
        // Regression: such a flow, which a late segment of the server can open too, took the answers to a proxy.
        for port in UPSTREAM_PORTS {
            let stray =
                far.pod.enter(|| Socket::new(Domain::for_address(server_at), Type::STREAM, None)).unwrap().unwrap();
            stray.bind(&server_at.into()).unwrap();
            let refused = stray.connect_timeout(&at(pod, port).into(), timeout()).unwrap_err();
            assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);
        }
        let server = far.pod.enter(|| TcpListener::bind(server_at)).unwrap().unwrap();
        let connect = || own.pod.enter(|| TcpStream::connect_timeout(&server_at, timeout())).unwrap();
        assert_eq!(connect().unwrap_err().kind(), std::io::ErrorKind::ConnectionRefused, "without a listener");
        let listeners = [0, 1].map(|side| {
            let (_, direction, _, port) = sides[side];
            let [own_mark, mark] = proxy::marks(direction, port);
            let any = at(["0.0.0.0", "::"][family].parse().unwrap(), port);
            let listener = with_mark(&nodes[side], Type::STREAM, any, own_mark);
            listener.listen(1).unwrap();
            (&nodes[side], TcpListener::from(listener), mark)
        });
        let exchange = |mut client: TcpStream, listener: &TcpListener| {
            let (mut accepted, peer) = listener.accept().unwrap();
            assert_eq!((peer.ip(), accepted.local_addr().unwrap()), (pod, server_at));
            [&client, &accepted].iter().for_each(|end| end.set_read_timeout(Some(timeout())).unwrap());
            client.write_all(b"q").and_then(|()| accepted.read_exact(&mut [0])).unwrap();
            accepted.write_all(b"a").and_then(|()| client.read_exact(&mut [0])).unwrap();
        };
        let mut client = connect().unwrap();
        for ((node, listener, mark), port) in listeners.iter().zip(UPSTREAM_PORTS) {
            exchange(client, listener);
            let upstream = with_mark(node, Type::STREAM, at(pod, port), *mark);
            upstream.connect_timeout(&server_at.into(), timeout()).unwrap();
            client = upstream.into();
        }
        exchange(client, &server);
    }
}

fn check_tcp(own: &ClusterNode, listen_at: SocketAddr, server_at: SocketAddr, pod: IpAddr) {
    let listener = of_proxy(own, Type::STREAM, listen_at);
    listener.listen(1).unwrap();
    let mut client = own.pod.enter(|| TcpStream::connect_timeout(&server_at, timeout())).unwrap().unwrap();
    let (mut accepted, peer) = TcpListener::from(listener).accept().unwrap();
    assert_eq!((peer.ip(), accepted.local_addr().unwrap()), (pod, server_at));
    client.set_read_timeout(Some(timeout())).unwrap();
    client.write_all(b"q").and_then(|()| accepted.read_exact(&mut [0])).unwrap();
    accepted.write_all(b"a").and_then(|()| client.read_exact(&mut [0])).unwrap();
}

fn set(node: &mut ClusterNode, verdict: PolicyVerdict) {
    for proto in [Protocol::Udp, Protocol::Tcp] {
        let key = policy_key(CLIENT, Direction::Egress, 0, PortProto::new(53, proto));
        node.intent.policy.upsert(PolicyMapRow::new(key, verdict));
    }
    node.round();
}

fn plain(namespace: &Namespace, address: SocketAddr) -> UdpSocket {
    let socket = namespace.enter(|| UdpSocket::bind(address)).unwrap().unwrap();
    socket.set_read_timeout(Some(timeout())).unwrap();
    socket
}

fn of_proxy(node: &ClusterNode, kind: Type, address: SocketAddr) -> Socket {
    with_mark(node, kind, address, proxy::MARK)
}

fn with_mark(node: &ClusterNode, kind: Type, address: SocketAddr, mark: u32) -> Socket {
    let socket = node.namespace.enter(|| Socket::new(Domain::for_address(address), kind, None)).unwrap().unwrap();
    if address.is_ipv4() { socket.set_ip_transparent_v4(true) } else { socket.set_ip_transparent_v6(true) }.unwrap();
    socket.set_mark(mark).unwrap();
    socket.set_read_timeout(Some(timeout())).unwrap();
    socket.bind(&address.into()).unwrap();
    socket
}
