//! Programs that run on several CPUs at once, by threads that are pinned to them.

use crate::{
    fixture::{CLIENT, FAMILIES, Node, REDIRECT, at, emulated, on_node, remote_ip, world_ip},
    nat::{UPLINK, on_uplink},
    packet::{SYN, frame, look, tcp, udp},
    services::{frontend, serve, udp_of, vip},
};
use datapath::{
    MapId, Program, TestRun,
    kernel::Kernel,
    plan::{endpoint, service::Services},
    test_run,
};
use nix::{
    sched::{CpuSet, sched_getaffinity, sched_setaffinity},
    unistd::Pid,
};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

fn cpus() -> Vec<usize> {
    let allowed = sched_getaffinity(Pid::from_raw(0)).unwrap();
    (0..CpuSet::count()).filter(|cpu| allowed.is_set(*cpu).unwrap()).collect()
}

/// Runs `work` in a thread for each of these CPUs, which inherits the caller's network namespace.
fn pinned<T: Send>(cpus: &[usize], work: impl Fn(usize) -> T + Sync) -> Vec<T> {
    std::thread::scope(|scope| {
        let start = |(number, cpu): (usize, &usize)| {
            let (mut set, work) = (CpuSet::new(), &work);
            set.set(*cpu).unwrap();
            scope.spawn(move || {
                sched_setaffinity(Pid::from_raw(0), &set).unwrap();
                work(number)
            })
        };
        let threads: Vec<_> = cpus.iter().enumerate().map(start).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

fn two_cpus() -> [usize; 2] {
    let cpus = cpus();
    [cpus[0], cpus[1 % cpus.len()]]
}

/// Sends each packet on two CPUs at the same moment, and returns both results.
fn twice_at_once(node: &Node, program: Program, ifindex: u32, packets: &[Vec<u8>]) -> Vec<(TestRun, TestRun)> {
    let (program, arrived) = (node.datapath.program(program), AtomicUsize::new(0));
    let mut runs = pinned(&two_cpus(), |_| {
        let send = |(round, packet): (usize, &Vec<u8>)| {
            arrived.fetch_add(1, Ordering::SeqCst);
            let mut spins = 0..10_000;
            while arrived.load(Ordering::SeqCst) < 2 * (round + 1) {
                // The other thread may have lost its CPU.
                spins.next().map_or_else(std::thread::yield_now, |_| std::hint::spin_loop());
            }
            test_run(program, packet, ifindex, 0, 1).unwrap()
        };
        packets.iter().enumerate().map(send).collect::<Vec<_>>()
    });
    runs.remove(0).into_iter().zip(runs.remove(0)).collect()
}

fn flows() -> u16 {
    if emulated() { 100 } else { 1000 }
}

#[test]
fn two_first_packets_of_a_flow_get_one_backend() {
    on_node("two first packets", |node| {
        let mut services = Services::default();
        for family in FAMILIES {
            let (front, backends) =
                (at(vip(family), 53), [8000, 8001, 8002, 8003].map(|port| at(remote_ip(family), port)));
            serve(node, &mut services, &udp_of(frontend(front, &backends, &[])));
            let packets: Vec<_> =
                (0..flows()).map(|n| frame(&udp(at(node.client_ip(family), 20_000 + n), front))).collect();
            for (one, other) in twice_at_once(node, Program::LxcIn, node.client.host_ifindex, &packets) {
                assert_eq!((one.action, other.action), (REDIRECT, REDIRECT));
                assert_eq!(look(&one.packet).dst, look(&other.packet).dst);
                assert_eq!(look(&one.packet).src, look(&other.packet).src);
            }
        }
    });
}

#[test]
fn two_first_packets_of_a_flow_are_masqueraded_alike() {
    on_uplink("two first packets at a device", |node, family| {
        // Low ports are replaced by random ones.
        let (pod, far) = (node.client_ip(family), at(world_ip(family), 53));
        let packets: Vec<_> = (0..flows()).map(|n| frame(&udp(at(pod, 2000 + n), far))).collect();
        for (sent, (one, other)) in packets.iter().zip(twice_at_once(node, Program::NetdevOut, UPLINK, &packets)) {
            assert_eq!(one.packet, other.packet);
            let answer = node.run(Program::NetdevIn, &frame(&udp(far, look(&one.packet).src)), UPLINK, 0);
            assert_eq!(look(&answer.packet).dst, look(sent).src);
        }
    });
}

/// The kernel gives the memory of a replaced row to the next one at once, also while a program reads it.
#[test]
fn a_packet_never_gets_the_row_of_another_pod() {
    on_node("reused rows", |node| {
        let rows = [&node.client, &node.server].map(|pod| endpoint::rows(pod, pod.identity.unwrap().get(), false));
        let packet = frame(&tcp(at(node.client_ip(0), 40_000), at(remote_ip(0), 80), SYN));
        let from_host = frame(&tcp(at(remote_ip(0), 40_000), at(node.client_ip(0), 80), SYN));
        let delivered = node.run(Program::FromHost, &from_host, UPLINK, 0).packet;
        let (is_over, root) = (AtomicBool::new(false), node.datapath.config().bpf_root.clone());
        let (datapath, ifindex) = (&node.datapath, node.client.host_ifindex);
        let programs = [Program::LxcIn, Program::FromHost].map(|program| datapath.program(program));
        pinned(&two_cpus(), |thread| {
            if thread == 0 {
                let mut kernel = datapath::kernel::Pinned::new(&root);
                let of = |map| {
                    rows.iter().flatten().filter(move |row| row.0 == map).map(|row| (row.1.clone(), row.2.clone()))
                };
                let batches =
                    [MapId::Ifaces, MapId::Endpoints4].map(|map| (map, Vec::from_iter(of(map).cycle().take(999))));
                while !is_over.load(Ordering::Relaxed) {
                    batches.iter().for_each(|(map, batch)| kernel.update(*map, batch).unwrap());
                }
                return;
            }
            let mut wrong = 0;
            for _ in 0..if emulated() { 2000 } else { 200_000 } {
                test_run(programs[0], &packet, ifindex, 0, 1).unwrap();
                let run = test_run(programs[1], &from_host, UPLINK, 0, 1).unwrap();
                wrong += usize::from(run.action == REDIRECT && run.packet != delivered);
            }
            is_over.store(true, Ordering::Relaxed);
            assert_eq!(wrong, 0, "packets with another pod's MAC address");
        });
        assert!(node.flows().iter().all(|flow| flow.source_identity == CLIENT), "a packet had another pod's identity");
    });
}

/// Each CPU takes a batch of free entries for itself, so a small map evicts entries long before it is full.
#[test]
fn small_maps_keep_what_every_cpu_writes() {
    crate::fixture::on_node_with(
        "free lists",
        |config| config.flows = datapath::FlowSizes::all(16),
        |node| {
            let (program, ifindex, client) =
                (node.datapath.program(Program::LxcIn), node.client.host_ifindex, node.client_ip(0));
            let cpus = cpus();
            pinned(&cpus, |thread| {
                for port in 0..100 {
                    let packet = frame(&tcp(at(client, 1000 + thread as u16 * 100 + port), at(remote_ip(0), 80), SYN));
                    assert_eq!(test_run(program, &packet, ifindex, 0, 1).unwrap().action, REDIRECT);
                }
            });
            assert_eq!(node.flows().len(), cpus.len() * 100);
        },
    );
}
