//! The task that keeps kernel and tables together, on a node: what it does in its own time.

use crate::{
    cluster::Intent,
    fixture::{CLIENT, Node, V4, at, on_node, tcp_port, world_ip},
    packet::{SYN, frame, tcp},
};
use datapath::{
    Datapath, HOST_DEVICE, MapId, NET_DEVICE, Program, Status, VXLAN_DEVICE,
    kernel::{Kernel, Pinned},
    test_run,
};
use ebpf_abi::{CtEntry, CtKey, Plain};
use model::Direction;
use netlink::{Netlink, read_sysctl, write_sysctl};
use statedb::Reader;
use std::{future::Future, net::IpAddr, time::Duration};
use tables::{Endpoint, NodeRow};
use tokio::sync::watch;

/// Longer than anything here takes. An emulated machine is slower.
fn timeout() -> Duration {
    Duration::from_secs(if std::env::var_os("CAUSEWAY_TEST_EMULATED").is_some() { 120 } else { 30 })
}

/// Runs the driver for as long as `work` takes, which hears of its status.
fn driven<F: Future<Output = ()>>(
    node: &Node,
    intent: &Intent,
    nodes: Reader<NodeRow>,
    work: impl FnOnce(watch::Receiver<Status>) -> F,
) {
    let inputs = datapath::driver::Inputs {
        egress: None,
        datapath: Datapath::start(node.datapath.config().clone()).unwrap(),
        tables: intent.tables.clone(),
        nodes,
        realized: intent.realized.clone(),
        journal: datapath::Journal::default(),
    };
    let (status, changed) = watch::channel(Status::default());
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).enable_all().build().unwrap();
    runtime.block_on(async {
        tokio::select! {
            () = datapath::driver::run(inputs, status) => {}
            result = tokio::time::timeout(timeout(), work(changed)) => result.unwrap(),
        }
    });
}

/// The client as an endpoint that is to run.
fn run_client(node: &Node, intent: &Intent) -> Endpoint {
    let mut row = node.client.clone();
    row.id = model::EndpointId(7);
    intent.endpoints.upsert(row.clone());
    for ip in row.ips() {
        intent.announce(ip.into(), CLIENT, None);
    }
    intent.policy_is_current();
    row
}

async fn until(mut holds: impl FnMut() -> bool) {
    while !holds() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

#[test]
fn the_driver_carries_rows_and_routes_into_the_kernel() {
    on_node("driver", |node| {
        let intent = Intent::new();
        let (nodes, nodes_reader) = statedb::table();
        let host = node.datapath.devices().host;
        let routed = |cidr: &str| {
            let routes = Netlink::open().unwrap().routes(Some(host)).unwrap();
            routes.into_iter().find(|route| route.destination.to_string() == cidr)
        };
        driven(node, &intent, nodes_reader, async |mut changed| {
            let row = run_client(node, &intent);
            let realized = intent.realized.reader();
            realized.wait_for(|rows| rows.len() == 1).await;
            changed.wait_for(|status| status.pruned && status.error.is_none()).await.unwrap();
            let mut far = model::Node::new("far".parse().unwrap(), "west".parse().unwrap(), model::ClusterId::NONE);
            far.ipv4_alloc_cidr = Some("10.9.0.0/24".parse().unwrap());
            far.ipv6_alloc_cidr = Some("fd09::/64".parse().unwrap());
            let far = NodeRow { node: std::sync::Arc::new(far) };
            nodes.upsert(far.clone());
            until(|| routed("10.9.0.0/24").is_some() && routed("fd09::/64").is_some()).await;
            assert_eq!(routed("10.9.0.0/24").unwrap().mtu, Some(1450));
            nodes.delete(&statedb::Row::key(&far));
            until(|| routed("10.9.0.0/24").is_none() && routed("fd09::/64").is_none()).await;
            assert!(routed("10.1.0.0/24").is_some(), "our own stays");
            intent.endpoints.delete(&row.id);
            realized.wait_for(|rows| rows.is_empty()).await;
        });
    });
}

/// Reading full maps of flows takes long. Here it cannot even begin, because the only thread for such work is taken.
#[test]
fn changes_do_not_wait_while_the_flows_of_a_pod_are_deleted() {
    on_node("deletion of flows", |node| {
        let intent = Intent::new();
        let (_nodes, nodes_reader) = statedb::table();
        let mut kernel = Pinned::new(&node.datapath.config().bpf_root);
        let syn = frame(&tcp(at(node.client_ip(V4), 40_000), at(world_ip(V4), 80), SYN));
        driven(node, &intent, nodes_reader, async |_| {
            let (row, realized) = (run_client(node, &intent), intent.realized.reader());
            intent.allow(CLIENT, Direction::Egress, 0, tcp_port(80));
            intent.policy_is_current();
            realized.wait_for(|rows| rows.len() == 1).await;
            test_run(node.datapath.program(Program::LxcIn), &syn, row.host_ifindex, 0, 1).unwrap();
            let (release, released) = std::sync::mpsc::channel::<()>();
            let taken = tokio::task::spawn_blocking(move || released.recv());

            intent.endpoints.delete(&row.id);
            let heir = Endpoint { id: model::EndpointId(8), ..row };
            intent.endpoints.upsert(heir.clone());
            intent.policy_is_current();
            for other in [[10, 9, 0, 1], [10, 9, 0, 2]] {
                intent.announce(IpAddr::from(other).into(), CLIENT, None);
                until(|| kernel.lookup(MapId::Ipcache4, &other).unwrap().is_some()).await;
            }
            assert_eq!(kernel.dump(MapId::Ct4).unwrap().len(), 1);
            assert!(realized.snapshot().get(&heir.id).is_none(), "a pod with the same address would inherit the flow");

            drop(release);
            taken.await.unwrap().unwrap_err();
            realized.wait_for(|rows| rows.get(&heir.id).is_some()).await;
            assert_eq!(kernel.dump(MapId::Ct4).unwrap().len(), 0);
        });
    });
}

/// What udev does a moment after a device appears, and `sysctl --system` to all of them.
#[test]
fn rp_filter_is_turned_off_again_whoever_turns_it_on() {
    on_node("return path", |node| {
        let intent = Intent::new();
        let (_nodes, nodes_reader) = statedb::table();
        let key = |device: &str| format!("net/ipv4/conf/{device}/rp_filter");
        let pod = node.client.host_ifname.to_string();
        // Before the agent knows of the pod.
        write_sysctl(&key(&pod), "2").unwrap();
        driven(node, &intent, nodes_reader, async |_| {
            run_client(node, &intent);
            intent.realized.reader().wait_for(|rows| rows.len() == 1).await;
            let devices = [&*pod, HOST_DEVICE, NET_DEVICE, VXLAN_DEVICE, "all"];
            until(|| devices.iter().all(|device| read_sysctl(&key(device)).unwrap() == "0")).await;
            write_sysctl(&key("default"), "2").unwrap();
            assert_eq!(devices.map(|device| read_sysctl(&key(device)).unwrap()), ["0"; 5], "they follow the default");
            for value in ["0", "2", "1"] {
                for device in devices {
                    write_sysctl(&key(device), value).unwrap();
                }
                until(|| devices.iter().all(|device| read_sysctl(&key(device)).unwrap() == "0")).await;
            }
            // Nobody's business.
            write_sysctl(&key("lo"), "2").unwrap();
            write_sysctl(&key(&pod), "2").unwrap();
            until(|| read_sysctl(&key(&pod)).unwrap() == "0").await;
            assert_eq!(read_sysctl(&key("lo")).unwrap(), "2");
        });
    });
}

/// An agent that restarted every five minutes never collected any.
#[test]
fn expired_flows_are_collected_soon_after_the_start() {
    on_node("first collection", |node| {
        let intent = Intent::new();
        let (_nodes, nodes_reader) = statedb::table();
        let mut kernel = Pinned::new(&node.datapath.config().bpf_root);
        driven(node, &intent, nodes_reader, async |mut changed| {
            changed.wait_for(|status| status.pruned).await.unwrap();
            let key = CtKey { daddr: 9u32, saddr: 8, dport: 1, sport: 2, proto: 6, scope: 0, rev_nat: 0 };
            let expired = (key.as_bytes().to_vec(), CtEntry::default().as_bytes().to_vec());
            kernel.update(MapId::Ct4, &[expired]).unwrap();
            let collected = |status: &Status| status.gc.completed == 1 && status.gc.last.deleted == 1;
            changed.wait_for(collected).await.unwrap();
        });
        assert_eq!(node.flows().len(), 0);
    });
}
