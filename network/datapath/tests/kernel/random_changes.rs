//! Seeded packets of a few flows, with changes between them: a node with the flow cache does exactly what one without it does.

use crate::{
    cards::{Cards, NODES, address, past_the_stack, tunnelled},
    fixture::{
        CLIENT, DROP, FAMILIES, Node, REDIRECT, REMOTE, SERVER, at, emulated, on_node_with, remote_ip, tcp_port,
        world_ip,
    },
    packet::{ACK, FIN, RST, SYN, frame, numbered_tcp, udp},
    services::{frontend, serve, udp_of, vip},
};
use datapath::{
    Config, Program, conntrack, flow_cache, nat,
    plan::{Op, ipcache, service::Services},
};
use model::{Direction, NumericIdentity, PortProto, Protocol};
use nix::{
    sched::{CpuSet, sched_getaffinity, sched_setaffinity},
    unistd::Pid,
};
use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::IndexedRandom};
use std::net::SocketAddr;

const PORT: u16 = 8000;
const PSH: u8 = 8;
const OTHER: u32 = 1003;
/// In a policy row: every pod of the cluster.
const CLUSTER: u32 = 11;
const ANY: PortProto = PortProto::new(0, Protocol::Any);
const DIRECTIONS: [Direction; 2] = [Direction::Ingress, Direction::Egress];

/// The seed of its flow, and the action, the frame and the mark that a packet has left a program with.
type Outcome = (u64, u32, Box<[u8]>, u32);

struct Script<'a> {
    node: &'a mut Node,
    cards: Cards,
    services: Services,
    cpus: Vec<usize>,
    rules: Vec<(u32, Direction, u32, PortProto)>,
    outcomes: Vec<Outcome>,
}

/// A flow of the client. Its port is new, so that no translation has to draw one.
struct Flow {
    seed: u64,
    rng: SmallRng,
    family: usize,
    is_tcp: bool,
    client: SocketAddr,
    /// The backend of `service`, if the client names that.
    peer: SocketAddr,
    service: Option<SocketAddr>,
    /// Once its Service is deleted, another one would give it a random port.
    has_lost_service: bool,
    vni: u32,
    acknowledged: u32,
}

#[test]
fn no_cached_decision_outlives_what_it_was_derived_from() {
    // --long: 30,000 flows through random changes instead of 600.
    let flows = if emulated() { 60 } else { std::env::var_os("CAUSEWAY_TEST_LONG").map_or(600, |_| 30_000) };
    let outcomes_with_cache_of = |size| {
        let adjust = |config: &mut Config| {
            past_the_stack(config);
            // Nothing may depend on how fast a run is.
            (config.flow_cache_max, config.timeouts.close_secs) = (size, 1000);
        };
        let mut outcomes = Vec::new();
        on_node_with("random changes", adjust, |node| {
            outcomes = Script::run(node, flows);
            let (hits, all) = (flow_cache::counts(&mut node.kernel).unwrap().hits as usize, outcomes.len());
            assert!(if size == 0 { hits == 0 } else { hits > all / 5 }, "control: {hits} hits among {all} packets");
        });
        outcomes
    };
    let without = outcomes_with_cache_of(0);
    for size in [Config::FLOW_CACHE_MAX, 4] {
        let cached = outcomes_with_cache_of(size);
        cached.iter().zip(&without).for_each(|(cached, walked)| assert_eq!(cached, walked));
        assert_eq!(cached.len(), without.len());
    }
}

impl<'a> Script<'a> {
    fn run(node: &'a mut Node, flows: u64) -> Vec<Outcome> {
        let (cards, allowed) = (Cards::add(node), sched_getaffinity(Pid::from_raw(0)).unwrap());
        let cpus = (0..CpuSet::count()).filter(|cpu| allowed.is_set(*cpu).unwrap()).take(2).collect();
        for (pod, last) in [(&mut node.client, 1), (&mut node.server, 2)] {
            (pod.mac.0, pod.host_mac.0) = ([2, 0, 0, 0, 1, last], [2, 0, 0, 0, 2, last]);
        }
        node.apply(vec![Op::CreateSet(OTHER)]);
        let mut script =
            Self { node, cards, services: Services::default(), cpus, rules: Vec::new(), outcomes: Vec::new() };
        for seed in 0..flows {
            let mut flow = script.begin(seed);
            for _ in 0..100 {
                match flow.rng.random_range(0..40) {
                    0..2 => script.change(&mut flow),
                    2..5 => script.move_to(*script.cpus.choose(&mut flow.rng).unwrap()),
                    _ => script.send(&mut flow),
                }
            }
        }
        script.outcomes
    }

    /// Allows everything again, or most packets would be dropped before long.
    fn begin(&mut self, seed: u64) -> Flow {
        for (set, direction, remote, port) in self.rules.drain(..) {
            self.node.revoke(set, direction, remote, port);
        }
        for (set, direction) in [CLIENT, SERVER, OTHER].into_iter().flat_map(|set| DIRECTIONS.map(|it| (set, it))) {
            self.node.allow(set, direction, 0, ANY);
        }
        [self.node.client.clone(), self.node.server.clone()].iter().for_each(|pod| self.node.set_endpoint(pod, false));
        self.cards.route(&format!("{}/32", NODES[0]), 0, None);
        let mut rng = SmallRng::seed_from_u64(seed);
        let family = *FAMILIES.choose(&mut rng).unwrap();
        self.node.announce(&remote_ip(family).to_string(), REMOTE, Some(NODES[0]));
        let client = at(self.node.client_ip(family), 33_000 + seed as u16);
        let (service, is_tcp) = (rng.random_bool(0.5).then(|| at(vip(family), 80)), rng.random_bool(0.7));
        let mut flow = Flow {
            seed,
            rng,
            family,
            is_tcp,
            client,
            peer: client,
            service,
            has_lost_service: false,
            vni: REMOTE,
            acknowledged: 1 << 16,
        };
        self.forget(&flow);
        self.choose_peer(&mut flow, false);
        flow
    }

    /// The last backend may keep its flows.
    fn choose_peer(&mut self, flow: &mut Flow, drains: bool) {
        let ips = [self.node.server_ip(flow.family), remote_ip(flow.family), world_ip(flow.family)];
        let last = std::mem::replace(&mut flow.peer, at(*ips.choose(&mut flow.rng).unwrap(), PORT));
        if let Some(service) = flow.service.filter(|_| !flow.has_lost_service) {
            let row =
                frontend(service, &[flow.peer], Some(last).filter(|last| drains && *last != flow.peer).as_slice());
            serve(self.node, &mut self.services, &if flow.is_tcp { row } else { udp_of(row) });
        }
    }

    fn forget(&mut self, flow: &Flow) {
        conntrack::delete_flows_of(&mut self.node.kernel, &[flow.client.ip()]).unwrap();
        nat::delete_flows_of(&mut self.node.kernel, &[flow.client.ip()]).unwrap();
    }

    fn change(&mut self, flow: &mut Flow) {
        let (node, rng, remote) = (&mut *self.node, &mut flow.rng, remote_ip(flow.family));
        let (identity, tunnel) = (*[REMOTE, OTHER].choose(rng).unwrap(), NODES.choose(rng).copied());
        match rng.random_range(0..14) {
            0..3 => {
                let (set, direction) =
                    (*[CLIENT, CLIENT, SERVER].choose(rng).unwrap(), *DIRECTIONS.choose(rng).unwrap());
                let peer = *[0, CLUSTER, CLIENT, SERVER, REMOTE, OTHER].choose(rng).unwrap();
                let port = *[ANY, tcp_port(PORT)].choose(rng).unwrap();
                node.rule(set, direction, peer, port, true, 2);
                self.rules.push((set, direction, peer, port));
            }
            3 => node.revoke(CLIENT, *DIRECTIONS.choose(rng).unwrap(), 0, ANY),
            4 => node.announce(&remote.to_string(), identity, tunnel),
            5 => node.apply(vec![ipcache::delete(remote.into())]),
            6 => node.announce(
                ["203.0.113.0/24", "2001:db8::/64"][flow.family],
                2,
                tunnel.filter(|_| rng.random_bool(0.2)),
            ),
            7 => {
                let mut pod = if rng.random() { node.client.clone() } else { node.server.clone() };
                (pod.identity, pod.mac.0[1]) = (Some(NumericIdentity::new(OTHER)), rng.random());
                node.set_endpoint(&pod, rng.random_bool(0.2));
            }
            8 => self.cards.route(&format!("{}/32", NODES[0]), rng.random_range(0..2), None),
            9 => flow.vni = identity,
            10 => self.forget(flow),
            11 => {
                flow.has_lost_service = true;
                let protocol = if flow.is_tcp { Protocol::Tcp } else { Protocol::Udp };
                node.apply(self.services.remove(model::L3n4Addr::new(vip(flow.family), 80, protocol)));
            }
            kind => self.choose_peer(flow, kind == 12),
        }
    }

    fn move_to(&self, cpu: usize) {
        let mut only = CpuSet::new();
        only.set(cpu).and_then(|()| sched_setaffinity(Pid::from_raw(0), &only)).unwrap();
    }

    fn send(&mut self, flow: &mut Flow) {
        let flags = [(ACK, 60), (ACK | PSH, 60), (SYN, 2), (SYN | ACK, 1), (FIN | ACK, 1), (RST, 1)];
        let (flags, sequence) = (flags.choose_weighted(&mut flow.rng, |it| it.1).unwrap().0, flow.acknowledged);
        flow.acknowledged += u32::from(flow.rng.random_ratio(1, 50)) << 21;
        let packet = |from, to| {
            if flow.is_tcp { numbered_tcp(from, to, flags, sequence, flow.acknowledged) } else { udp(from, to) }
        };
        let (card, is_world) = (self.cards.devices[0].index, flow.peer.ip() == world_ip(flow.family));
        let (program, sent, device) = match flow.rng.random() {
            true => (
                Program::LxcIn,
                frame(&packet(flow.client, flow.service.unwrap_or(flow.peer))),
                self.node.client.host_ifindex,
            ),
            false if is_world => {
                (Program::NetdevIn, frame(&packet(flow.peer, at(address(0, flow.family, 1), flow.client.port()))), card)
            }
            false if flow.peer.ip() == remote_ip(flow.family) => {
                (Program::NetdevIn, tunnelled(NODES[0], flow.vni, &packet(flow.peer, flow.client)), card)
            }
            false => (Program::LxcIn, frame(&packet(flow.peer, flow.client)), self.node.server.host_ifindex),
        };
        let mut run = self.node.run(program, &sent, device, 0);
        let is_to_service = flow.service.is_some() && device == self.node.client.host_ifindex;
        if run.action == DROP && is_to_service {
            // Before a drop, it is translated only if conntrack's verdict is stale, and a hit in the cache renews no verdict.
            run.packet.clear();
        } else if is_to_service && !flow.is_tcp && !has_source_port(&run.packet, flow.client.port()) {
            // Its backend has spoken first, so it has got a random port.
            run.packet.clear();
        } else if run.packet.len() > sent.len() {
            // The kernel may write the MAC addresses later, and the outer header's identification is random.
            [0..12, 18..20, 24..26].into_iter().for_each(|bytes| run.packet[bytes].fill(0));
        } else if is_world && program == Program::LxcIn && run.action == REDIRECT {
            self.node.run(Program::NetdevOut, &run.packet, card, 0);
        }
        // Millions are kept, and the packet's own buffer has room for 4 KiB.
        self.outcomes.push((flow.seed, run.action, run.packet.as_slice().into(), run.mark));
    }
}

/// Whether the datagram in a frame goes from this port to the backend's or the Service's.
fn has_source_port(packet: &[u8], port: u16) -> bool {
    let headers = [PORT, 80].map(|to| [port.to_be_bytes(), to.to_be_bytes()]);
    packet.windows(4).any(|bytes| headers.iter().any(|ports| bytes == ports.as_flattened()))
}
