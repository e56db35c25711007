//! Starting again, other layouts, cleaning up, and what loading costs.

use crate::{
    fixture::{CLIENT, Node, REDIRECT, SERVER, at, config, emulated, on_node, on_node_with, tcp_port},
    packet::{ACK, SYN, tcp},
};
use datapath::{Datapath, MapId, Program, kernel::Kernel, test_run};
use model::Direction;
use netlink::Netlink;
use std::collections::BTreeSet;
use std::time::Duration;

/// Verifier steps: the limit of the kernel is a million; ours leaves room for what is to come.
const BUDGET: u32 = 250_000;
/// CPU time for verifying all programs, on a slow machine.
const LOAD: Duration = Duration::from_secs(5);

#[test]
fn programs_stay_within_their_budget() {
    on_node_with("budget", crate::nat::with_everything, |node| {
        let costs = node.datapath.costs();
        assert_eq!(costs.len(), 16);
        println!("{costs:?}");
        for cost in costs {
            // Linux says it since 5.16; before, it is 0.
            assert!(cost.verified_instructions < BUDGET, "{cost:?}");
        }
        let load: Duration = costs.iter().map(|cost| cost.duration).sum();
        assert!(!load.is_zero() && (emulated() || load < LOAD), "{costs:?}");
    });
}

#[test]
fn programs_stay_within_their_budget_with_encryption_and_limits() {
    on_node_with("budget", crate::nat::with_everything, |node| {
        let (encryption, acceleration) = (Some(datapath::Encryption::Wireguard), datapath::Acceleration::Disabled);
        let config =
            datapath::Config { encryption, acceleration, bandwidth_manager: true, ..node.datapath.config().clone() };
        let datapath = Datapath::start(config).unwrap();
        println!("{:?}", datapath.costs());
        assert!(datapath.costs().iter().all(|cost| cost.verified_instructions < BUDGET));
    });
}

#[test]
fn programs_stay_within_their_budget_with_all_fast_paths() {
    let adjust = |config: &mut datapath::Config| {
        crate::nat::with_everything(config);
        (config.encapsulates, config.host_routing, config.balances_pod_sockets) = (true, true, true);
    };
    on_node_with("budget", adjust, |node| {
        let costs = node.datapath.costs();
        println!("{costs:?}");
        assert!(costs.iter().all(|cost| cost.verified_instructions < BUDGET), "{costs:?}");
    });
}

#[test]
fn a_restart_keeps_flows_and_rows_and_replaces_programs_in_place() {
    on_node("restart", |node| {
        node.allow(SERVER, Direction::Ingress, CLIENT, tcp_port(8000));
        let veth = node.client.host_ifindex;
        node.kernel.attach("lxc101", veth).unwrap();
        let (client, server) = (at(node.client_ip(0), 40_000), at(node.server_ip(0), 8000));
        assert_eq!(node.client_sends(&tcp(client, server, SYN)).action, REDIRECT);
        // Of IPv4: over IPv6 the attached interface speaks for itself, whenever it likes.
        let flows = |node: &mut Node| node.kernel.dump(MapId::Ct4).unwrap().len();
        let before = flows(node);
        let again = Datapath::start(node.datapath.config().clone()).unwrap();
        assert_eq!(again.replaced_maps(), &[] as &[&str]);
        assert_eq!(again.devices(), node.datapath.devices());
        assert_eq!(node.kernel.attached().unwrap(), ["lxc101"]);
        let packet = crate::packet::frame(&tcp(server, client, SYN | ACK));
        let run = test_run(again.program(Program::LxcIn), &packet, node.server.host_ifindex, 0, 1).unwrap();
        assert_eq!((run.action, flows(node)), (REDIRECT, before), "an answer to a flow of before");
        // A pod that left meanwhile leaves a link without interface.
        Netlink::open().unwrap().delete_link("lxc101").unwrap();
        Datapath::start(node.datapath.config().clone()).unwrap();
        assert_eq!(node.kernel.attached().unwrap(), Vec::<String>::new());
    });
}

#[test]
fn larger_maps_for_services_keep_their_rows() {
    on_node("resize", |node| {
        let backend = [(7u32.to_ne_bytes().to_vec(), vec![1; MapId::Backends4.spec().value as usize])];
        node.kernel.update(MapId::Backends4, &backend).unwrap();
        let again = Datapath::start(datapath::Config { lb_max: 100_000, ..node.datapath.config().clone() }).unwrap();
        assert_eq!(again.replaced_maps().len(), MapId::OF_SERVICES.len());
        assert_eq!(again.kernel().dump(MapId::Backends4).unwrap(), backend);
        let more: Vec<_> = (8..100_000u32).map(|id| (id.to_ne_bytes().to_vec(), backend[0].1.clone())).collect();
        again.kernel().update(MapId::Backends4, &more).unwrap();
    });
}

#[test]
fn a_pin_of_another_layout_is_not_reused_but_flows_are_carried_over() {
    on_node("layout", |node| {
        let mut larger = node.datapath.config().clone();
        larger.flows.tcp *= 2;
        larger.ipcache_max *= 2;
        let packet = tcp(at(node.client_ip(0), 1), at(crate::fixture::remote_ip(0), 80), SYN);
        assert_eq!(node.client_sends(&packet).action, REDIRECT);
        let flows = node.kernel.dump(MapId::Ct4).unwrap();
        assert_eq!(flows.len(), 1);
        let again = Datapath::start(larger).unwrap();
        assert_eq!(again.replaced_maps(), ["ipcache4", "ipcache6"], "tables fill these again, and no others");
        assert_eq!(again.kernel().dump(MapId::Ipcache4).unwrap(), Vec::new());
        assert_eq!(again.kernel().dump(MapId::Ct4).unwrap(), flows);
        // The old programs go on until ours are attached: what they let begin meanwhile must not be lost either.
        let late = tcp(at(node.client_ip(0), 2), at(crate::fixture::remote_ip(0), 80), SYN);
        assert_eq!(node.client_sends(&late).action, REDIRECT);
        assert_eq!(again.kernel().dump(MapId::Ct4).unwrap().len(), 1);
        again.attach_programs().unwrap();
        assert_eq!(again.kernel().dump(MapId::Ct4).unwrap().len(), 2);
        let once_more = Datapath::start(again.config().clone()).unwrap();
        assert_eq!(once_more.replaced_maps(), &[] as &[&str]);
    });
}

#[test]
fn flows_of_another_version_are_carried_over_and_its_pin_goes() {
    on_node("version", |node| {
        let packet = tcp(at(node.client_ip(0), 1), at(crate::fixture::remote_ip(0), 80), SYN);
        assert_eq!(node.client_sends(&packet).action, REDIRECT);
        let flows = node.kernel.dump(MapId::Ct4).unwrap();
        let maps = node.datapath.config().bpf_root.join("maps");
        let (ours, other) = (maps.join(ebpf_abi::maps::CT4.pin), maps.join("ct4_v999"));
        std::fs::rename(&ours, &other).unwrap();
        let again = Datapath::start(node.datapath.config().clone()).unwrap();
        assert_eq!(again.replaced_maps(), &[] as &[&str], "nothing waits for tables");
        assert_eq!(again.kernel().dump(MapId::Ct4).unwrap(), flows);
        assert!(ours.exists() && !other.exists());
    });
}

/// Regression: after the way back to 0.2.0, a busy flow of UDP to a Service got its replies from the backend's address for good.
#[test]
fn flows_of_other_protocols_have_a_pin_that_0_2_copies() {
    on_node("second pin", |node| {
        let packet = crate::packet::udp(at(node.client_ip(0), 1), at(crate::fixture::remote_ip(0), 80));
        assert_eq!(node.client_sends(&packet).action, REDIRECT);
        let config = node.datapath.config().clone();
        Datapath::start(config.clone()).unwrap();
        // As in 0.2.0, only the pins that begin with `ct4_v` count.
        let maps = config.bpf_root.join("maps");
        std::fs::remove_file(maps.join(ebpf_abi::maps::CT_ANY4.pin)).unwrap();
        std::fs::rename(maps.join("ct4_v0"), maps.join("ct4_v999")).unwrap();
        assert_eq!(Datapath::start(config).unwrap().kernel().dump(MapId::CtAny4).unwrap().len(), 1);
    });
}

/// Releases up to 0.2.0 have all protocols in `ct4_v1` and `nat4_v1`, with the same keys and values.
#[test]
fn flows_of_the_single_maps_are_sorted_by_protocol() {
    // In an emulator, loading the programs can take longer than a new flow usually lives.
    let lasting = |config: &mut datapath::Config| {
        crate::nat::with_everything(config);
        (config.timeouts.syn_secs, config.timeouts.any_secs) = (3600, 3600);
    };
    crate::nat::on_uplink_with("single maps", lasting, |node, family| {
        let (pod, far) = (at(node.client_ip(family), 2000), at(crate::fixture::world_ip(family), 443));
        let packets = [tcp(pod, far, SYN), crate::packet::udp(pod, far)].map(|packet| crate::packet::frame(&packet));
        let send = |node: &mut Node| {
            packets.each_ref().map(|packet| {
                node.run(Program::LxcIn, packet, node.client.host_ifindex, 0);
                node.run(Program::NetdevOut, packet, crate::nat::UPLINK, 0).packet
            })
        };
        let (translated, maps) = (send(node), node.datapath.config().bpf_root.join("maps"));
        let pairs = [MapId::CONNTRACK, MapId::NAT].map(|maps| [maps[family * 2], maps[family * 2 + 1]]);
        let dump =
            |node: &mut Node| pairs.map(|pair| pair.map(|map| BTreeSet::from_iter(node.kernel.dump(map).unwrap())));
        let before = dump(node);
        for [tcp, any] in pairs {
            let rows = node.kernel.dump(any).unwrap();
            node.kernel.update(tcp, &rows).unwrap();
            std::fs::rename(maps.join(tcp.spec().pin), maps.join(format!("{}_v1", tcp.spec().name))).unwrap();
            // After a way back, 0.2.0 has left this map alone, and its entries have become old.
            let outdated: Vec<_> = rows.into_iter().map(|(key, value)| (key, vec![0; value.len()])).collect();
            node.kernel.update(any, &outdated).unwrap();
        }
        node.datapath = Datapath::start(node.datapath.config().clone()).unwrap();
        node.kernel = node.datapath.kernel();
        assert!(before.as_flattened().iter().all(|rows| !rows.is_empty()));
        assert_eq!(dump(node), before);
        assert_eq!(send(node), translated, "the flows keep their random ports");
    });
}

#[test]
fn cleanup_leaves_nothing_and_may_be_repeated() {
    on_node("cleanup", |node| {
        let root = node.datapath.config().bpf_root.clone();
        node.kernel.attach("lxc101", node.client.host_ifindex).unwrap();
        let cleaned = datapath::cleanup(&root).unwrap();
        let attachments = cleaned.links + cleaned.filters;
        assert_eq!((attachments, cleaned.maps, cleaned.unmounted), (5, ebpf_abi::maps::ALL.len(), true));
        assert_eq!(cleaned.devices, [datapath::VXLAN_DEVICE, datapath::HOST_DEVICE, "lxc101"]);
        assert!(!root.exists());
        assert_eq!(datapath::cleanup(&root).unwrap(), datapath::Cleaned::default());
        let mut nl = Netlink::open().unwrap();
        let routes = nl.routes(None).unwrap();
        assert!(routes.iter().all(|route| route.destination.to_string() != "10.1.0.0/24"), "{routes:?}");
        // And it can begin again.
        Datapath::start(config(root)).unwrap();
    });
}

#[test]
fn the_object_and_the_shared_layouts_agree() {
    on_node("object", |node| {
        use datapath::dump;
        for map in [MapId::Ifaces, MapId::Endpoints4, MapId::Ipcache6, MapId::IpcacheLpm6, MapId::Services6] {
            node.kernel.dump(map).unwrap();
        }
        // Pins are checked against `ebpf_abi::maps` at every start: a difference would replace them.
        let again = Datapath::start(node.datapath.config().clone()).unwrap();
        assert_eq!(again.replaced_maps(), &[] as &[&str]);
        assert!(dump::ipcache(&mut node.kernel).unwrap().len() >= 4);
    });
}
