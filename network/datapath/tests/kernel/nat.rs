//! The programs at the node's own devices, on packets made by hand.

use crate::{
    fixture::{FAMILIES, NEXT, Node, REDIRECT, at, emulated, on_node_with, remote_ip, world_ip},
    packet::{ACK, FIN, RST, SYN, echo, frame, ip, look, numbered_tcp, quoted, sctp, tcp, udp, unreachable},
    services::{frontend, serve, udp_of},
};
use datapath::{Config, MapId, Program, TestRun, Uplink, conntrack, kernel::Kernel, nat, plan::service::Services};
use ebpf_abi::{ConfigCell, Plain};
use netlink::{Netlink, PeerSpec, VethSpec};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};
use tables::{Frontend, FrontendKind, Outside};

const NODE: [&str; 2] = ["192.168.77.1", "fd77::1"];
/// The loopback device stands for the uplink.
pub(crate) const UPLINK: u32 = 1;

fn node_ip(family: usize) -> IpAddr {
    NODE[family].parse().unwrap()
}

pub(crate) fn with_everything(config: &mut Config) {
    (config.replaces_kube_proxy, config.masquerade.ipv4, config.masquerade.ipv6) = (true, true, true);
    (config.direct_return, config.egress_gateway, config.host_firewall) = (true, true, true);
    (config.announces, config.envoy_config) = (true, true);
    config.acceleration = datapath::Acceleration::BestEffort;
    config.flows = datapath::FlowSizes::all(100_000);
}

pub(crate) fn on_uplink(test: &str, body: impl Fn(&mut Node, usize) + Send + Sync) {
    on_uplink_with(test, with_everything, body);
}

pub(crate) fn on_uplink_with(test: &str, adjust: fn(&mut Config), body: impl Fn(&mut Node, usize) + Send + Sync) {
    on_node_with(test, adjust, |node| {
        let (name, ipv4, ipv6) = ("lo".to_owned(), NODE[0].parse().ok(), NODE[1].parse().ok());
        let device = Uplink {
            index: UPLINK,
            name,
            has_ethernet: true,
            is_bridge: false,
            ipv4,
            ipv6,
            has_router: true,
            needs_xdp: false,
        };
        for ip in NODE {
            node.announce(ip, 1, None);
        }
        node.datapath.uplinks().unwrap().set_devices(&[device]).unwrap();
        FAMILIES.into_iter().for_each(|family| body(node, family));
    });
}

fn run(node: &mut Node, program: Program, packet: &[u8]) -> TestRun {
    node.run(program, &frame(packet), UPLINK, 0)
}

#[track_caller]
fn passes(node: &mut Node, program: Program, packet: &[u8]) -> Vec<u8> {
    let run = run(node, program, packet);
    assert_eq!(run.action, NEXT);
    run.packet
}

#[test]
fn pods_and_the_host_share_the_ports_of_the_node() {
    on_uplink("masquerading", |node, family| {
        let (far, own) = (at(world_ip(family), 443), node_ip(family));
        let clients = [node.client_ip(family), own, node.server_ip(family)].map(|ip| at(ip, 40_000));
        let seen = clients.map(|client| look(&passes(node, Program::NetdevOut, &udp(client, far))).src);
        assert_eq!((seen[0].port(), seen.map(|it| it.ip()), BTreeSet::from(seen).len()), (40_000, [own; 3], 3));
        for (client, seen) in clients.into_iter().zip(seen) {
            assert_eq!(look(&passes(node, Program::NetdevIn, &udp(far, seen))).dst, client);
            let error = passes(node, Program::NetdevIn, &unreachable(far.ip(), own, &udp(seen, far)));
            assert_eq!(quoted(&error), (far.ip(), client, far));
            let error = passes(node, Program::NetdevOut, &unreachable(client.ip(), far.ip(), &udp(far, client)));
            assert_eq!(quoted(&error), (own, far, seen));
            let ping = passes(node, Program::NetdevOut, &echo(client.ip(), far.ip(), true, 7));
            let id = u16::from_be_bytes(*ping[ping.len() - 36..].first_chunk().unwrap());
            assert_eq!(ping, frame(&echo(own, far.ip(), true, id)));
            let reply = passes(node, Program::NetdevIn, &echo(far.ip(), own, false, id));
            assert_eq!(reply, frame(&echo(far.ip(), client.ip(), false, 7)));
        }
        assert!(look(&passes(node, Program::NetdevOut, &udp(at(clients[0].ip(), 22), far))).src.port() > 32_767);
        assert_eq!(nat::delete_flows_of(&mut node.kernel, &[clients[0].ip()]).unwrap(), 6);
        let now = conntrack::now().unwrap();
        assert_eq!(
            nat::collect(&mut node.kernel, now).unwrap()[family].map(|found| (found.live, found.deleted)),
            [(4, 0); 2]
        );
        assert_eq!(
            nat::collect(&mut node.kernel, conntrack::Now { tick: now.tick + 200, ..now }).unwrap()[family]
                .map(|found| found.deleted),
            [4; 2]
        );
    });
}

/// Regression: during an upgrade the stack got a reply whose translation was not copied yet, and reset the backend's end.
#[test]
fn the_node_resets_no_connection_while_flows_are_copied() {
    on_uplink("early reset", |node, family| {
        let router = at(["10.1.0.1", "fd01::1"][family].parse().unwrap(), 40_000);
        let host = node.datapath.devices().host;
        let sends = |node: &mut Node, flags| {
            node.run(Program::FromHost, &frame(&tcp(router, at(remote_ip(family), 80), flags)), host, 0)
        };
        let copying = ((ConfigCell::CopyingFlows as u32).as_bytes().to_vec(), 1u64.as_bytes().to_vec());
        node.kernel.update(MapId::Config, &[copying]).unwrap();
        node.dropped(167, |node| sends(node, RST));
        assert_eq!(sends(node, ACK).action, REDIRECT, "the node's own connections go on");
        node.datapath.attach_programs().unwrap();
        assert_eq!(sends(node, RST).action, REDIRECT);
    });
}

/// Regression: the tunnel changed to the new maps 50 ms before the devices, and lost the replies to what those had translated.
#[test]
fn the_tunnel_and_the_devices_change_to_other_maps_of_flows_together() {
    on_node_with("together", with_everything, |node| {
        let mut larger = node.datapath.config().clone();
        assert!(datapath::Datapath::start(larger.clone()).unwrap().is_attached(), "nothing waits if the maps stay");
        larger.flows.tcp *= 2;
        let again = datapath::Datapath::start(larger).unwrap();
        assert!(!again.is_attached());
        // The old programs go on meanwhile.
        node.client_sends(&tcp(at(node.client_ip(0), 1), at(remote_ip(0), 80), SYN));
        again.uplinks().unwrap().set_devices(&[]).unwrap();
        assert!(again.is_attached());
        assert_eq!(again.kernel().dump(MapId::Ct4).unwrap().len(), 1);
    });
}

#[test]
fn what_is_not_ours_passes_unchanged() {
    on_uplink("not translated", |node, family| {
        let (far, own, pod) = (world_ip(family), node_ip(family), at(node.client_ip(family), 40_000));
        for packet in [
            tcp(at(far, 40_000), at(own, 22), SYN),
            tcp(at(own, 22), at(far, 40_000), ACK),
            ip(far, own, 50, &[0; 32]),
            udp(pod, at(remote_ip(family), 53)),
        ] {
            for program in [Program::NetdevIn, Program::NetdevOut] {
                assert_eq!(passes(node, program, &packet), frame(&packet));
            }
        }
        assert!(MapId::NAT.into_iter().all(|map| node.kernel.dump(map).unwrap().is_empty()));
    });
}

#[test]
fn when_ports_run_out_new_flows_are_dropped_and_counted() {
    // Too slow for an emulated processor.
    if emulated() {
        return;
    }
    on_uplink("port exhaustion", |node, family| {
        let (far, first, late) =
            (at(world_ip(family), 443), node.client_ip(family), at(node.server_ip(family), 40_000));
        (32_768..=65_535).for_each(|port| drop(passes(node, Program::NetdevOut, &tcp(at(first, port), far, ACK))));
        node.dropped(167, |node| run(node, Program::NetdevOut, &tcp(late, far, SYN)));
        assert_eq!(look(&passes(node, Program::NetdevIn, &tcp(far, at(node_ip(family), 40_000), ACK))).dst.ip(), first);
        (32_768..=65_535).for_each(|port| drop(passes(node, Program::NetdevOut, &tcp(at(first, port), far, RST))));
        assert_eq!(look(&passes(node, Program::NetdevOut, &tcp(late, far, SYN))).src.ip(), node_ip(family));
    });
}

fn node_port(plain: Frontend) -> Frontend {
    let outside = Some(Outside { backends: plain.backends.clone(), ..Outside::default() });
    Frontend { kind: FrontendKind::NodePort, outside, ..plain }
}

#[test]
fn the_outside_reaches_neither_the_tunnel_nor_a_cluster_ip() {
    on_uplink("guards of uplinks", |node, family| {
        let mut services = Services::default();
        let (client, front) = (at(world_ip(family), 5000), at(node_ip(family), 30_080));
        let service = udp_of(frontend(front, &[at(node_ip(family), 8472)], &[]));
        serve(node, &mut services, &node_port(service.clone()));
        node.dropped(170, |node| run(node, Program::NetdevIn, &udp(client, front)));
        serve(node, &mut services, &service);
        assert_eq!(passes(node, Program::NetdevIn, &udp(client, front)), frame(&udp(client, front)));
    });
}

#[test]
fn a_connection_from_outside_keeps_its_backend_while_that_drains() {
    on_uplink("node ports", |node, family| {
        let mut services = Services::default();
        let mut expose = |node: &mut Node, front, backend, draining: &[SocketAddr]| {
            serve(node, &mut services, &node_port(frontend(front, &[backend], draining)));
        };
        let (client, fronts) = (at(world_ip(family), 5000), [30_080, 30_081].map(|port| at(node_ip(family), port)));
        let (old, new) = (at(node.server_ip(family), 8000), at(node.server_ip(family), 8001));
        fronts.into_iter().for_each(|front| expose(node, front, old, &[]));
        let seen = fronts.map(|front| look(&passes(node, Program::NetdevIn, &tcp(client, front, SYN))).src);
        for (front, seen) in fronts.into_iter().zip(seen) {
            assert_eq!(passes(node, Program::NetdevOut, &tcp(old, seen, ACK)), frame(&tcp(front, client, ACK)));
            expose(node, front, new, &[old]);
        }
        assert_eq!(look(&passes(node, Program::NetdevIn, &tcp(client, fronts[0], ACK))).dst, old);
        assert_eq!(look(&passes(node, Program::NetdevIn, &tcp(client, fronts[1], SYN))).dst, new);
        fronts.into_iter().for_each(|front| expose(node, front, new, &[]));
        assert_eq!(look(&passes(node, Program::NetdevIn, &tcp(client, fronts[0], ACK))).dst, new);
    });
}

/// The reply to the direct flow got the node port's address.
#[test]
fn a_pod_may_use_one_port_for_a_node_port_and_for_its_backend() {
    on_uplink("one port for two ways", |node, family| {
        let (client, front, backend) =
            (at(remote_ip(family), 40_000), at(node_ip(family), 30_080), at(node.server_ip(family), 8000));
        serve(node, &mut Services::default(), &node_port(udp_of(frontend(front, &[backend], &[]))));
        let seen = look(&passes(node, Program::NetdevIn, &udp(client, front))).src;
        assert_eq!(passes(node, Program::NetdevOut, &udp(backend, seen)), frame(&udp(front, client)));
        assert_eq!(passes(node, Program::NetdevOut, &udp(backend, client)), frame(&udp(backend, client)));
    });
}

/// Cilium's issue 28939: such entries stayed for hours.
#[test]
fn a_connection_with_direct_return_is_forgotten_after_its_one_fin() {
    on_uplink("half-closed DSR", |node, family| {
        let (client, front) = (at(world_ip(family), 5000), at(node_ip(family), 30_080));
        let mut service = node_port(frontend(front, &[at(remote_ip(family), 8000)], &[]));
        service.outside.as_mut().unwrap().returns_directly = true;
        serve(node, &mut Services::default(), &service);
        let now = conntrack::now().unwrap();
        passes(node, Program::NetdevIn, &tcp(client, front, SYN));
        for (flags, deleted) in [(ACK, 0), (ACK | FIN, 1)] {
            run(node, Program::NetdevIn, &tcp(client, front, flags));
            let found = nat::collect(&mut node.kernel, conntrack::Now { tick: now.tick + 600, ..now }).unwrap();
            assert_eq!(found[family].map(|found| found.deleted), [deleted; 2]);
        }
    });
}

#[test]
fn a_forged_reset_ends_no_translation() {
    on_uplink("resets of translated flows", |node, family| {
        let (pod, far) = (at(node.client_ip(family), 40_000), at(world_ip(family), 443));
        let [_, seen] = [SYN, ACK]
            .map(|flags| look(&passes(node, Program::NetdevOut, &numbered_tcp(pod, far, flags, 1, 1 << 30))).src);
        let now = conntrack::now().unwrap();
        for (sequence, deleted) in [(1 << 31, 0), (1 << 30, 1)] {
            passes(node, Program::NetdevIn, &numbered_tcp(far, seen, RST, sequence, 0));
            let found = nat::collect(&mut node.kernel, conntrack::Now { tick: now.tick + 200, ..now }).unwrap();
            assert_eq!(found[family].map(|found| found.deleted), [deleted; 2]);
        }
    });
}

#[test]
fn sctp_is_masqueraded() {
    on_uplink("sctp at uplinks", |node, family| {
        let (pod, far) = (at(node.client_ip(family), 2905), at(world_ip(family), 2905));
        let seen = look(&passes(node, Program::NetdevOut, &sctp(pod, far, 40))).src;
        assert!(seen.ip() == node_ip(family) && seen.port() != pod.port());
        assert_eq!(look(&passes(node, Program::NetdevIn, &sctp(far, seen, 80))).dst, pod);
    });
}

#[test]
fn only_a_node_names_the_frontend_for_direct_return() {
    on_uplink("direct return", |node, family| {
        // The first node's own output stands for a client that adds the option itself.
        let (client, front) = (at(world_ip(family), 5000), at(remote_ip(family), 80));
        let mut service = node_port(frontend(front, &[front], &[]));
        service.outside.as_mut().unwrap().returns_directly = true;
        serve(node, &mut Services::default(), &service);
        let syn = tcp(client, front, SYN);
        let named = passes(node, Program::NetdevIn, &syn).split_off(14);
        assert_eq!(named.len() - syn.len(), [8, 24][family]);
        node.dropped(134, |node| run(node, Program::NetdevIn, &named));
    });
}

#[test]
fn what_the_firewall_cannot_parse_does_not_pass_it() {
    on_uplink("host firewall", |node, family| {
        node.announce(NODE[family], 1, None);
        node.apply(vec![datapath::plan::Op::CreateSet(1)]);
        let packet = ip(world_ip(family), node_ip(family), 112, &[0; 32]);
        node.dropped(133, |node| run(node, Program::NetdevIn, &packet));
        let mut tagged = frame(&packet);
        tagged.splice(12..12, [0x81, 0, 0, 0]);
        node.dropped(166, |node| node.run(Program::NetdevIn, &tagged, UPLINK, 0));
    });
}

/// Each verifier must take both. What they do is tested with real devices, in `tests/it/traffic`.
#[test]
fn programs_load_for_devices_without_ethernet_and_for_jumbo_frames() {
    let native = |config: &mut Config| {
        with_everything(config);
        config.acceleration = datapath::Acceleration::Native;
    };
    on_node_with("other devices", native, |node| {
        let (mut netlink, end) =
            (Netlink::open().unwrap(), |name| PeerSpec { name, mtu: Some(9000), ..PeerSpec::default() });
        netlink.create_veth(&VethSpec { host: end("jumbo0"), peer: end("vpn0") }).unwrap();
        let devices = [("jumbo0", true), ("vpn0", false)].map(|(name, has_ethernet)| {
            let (index, name) = (netlink.link(name).unwrap().index, name.to_owned());
            Uplink {
                index,
                name,
                has_ethernet,
                is_bridge: false,
                ipv4: None,
                ipv6: None,
                has_router: false,
                needs_xdp: has_ethernet,
            }
        });
        let mut uplinks = node.datapath.uplinks().unwrap();
        uplinks.set_devices(&devices).unwrap();
        // Frames in pieces came with Linux 5.18.
        let is_old = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap().starts_with("5.");
        let accelerated = uplinks.accelerate(&devices);
        assert!(accelerated.is_ok() || is_old, "{accelerated:?}");
    });
}
