//! The kernel as an evaluator: the engine's rows go into real maps, and a packet of each flow runs through the real
//! programs by `BPF_PROG_TEST_RUN`. The verdict is read from the program's result and from the counters of drops.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use datapath::kernel::{Kernel, Pinned};
use datapath::plan::{self, Op, apply};
use datapath::{Config, Datapath, MapId, Program, conntrack, test_run};
use ebpf_abi::{Counter, Direction, Plain, Reason, metric_index};
use model::{Aggregates, ClusterId, ClusterIdLayout, NumericIdentity, Source};
use policy::HttpRules;
use tables::{Endpoint, IpcacheRow, Origin};

use crate::case::{Case, Flow, SCTP, Sides, TCP, UDP, Verdict};
use crate::engine::Engine;
use crate::{fixture, packet};

/// The counters of drops by policy: reason, direction, and what it means.
const DROPS: [(Reason, u8, Verdict); 4] = [
    (Reason::POLICY_DENIED, Direction::EGRESS, Verdict::Closed),
    (Reason::POLICY_DENY, Direction::EGRESS, Verdict::Denied),
    (Reason::POLICY_DENIED, Direction::INGRESS, Verdict::Closed),
    (Reason::POLICY_DENY, Direction::INGRESS, Verdict::Denied),
];

pub(crate) struct Node<'a> {
    datapath: &'a Datapath,
    kernel: Pinned,
    /// With the addresses of the generator's local pods.
    pods: Vec<Endpoint>,
    /// Sets are emptied and used again, because the kernel takes many milliseconds to make one.
    sets: BTreeSet<u32>,
    counted: [u64; 4],
    packets: u16,
}

pub(crate) fn on_node(test: &str, body: impl FnOnce(&mut Node<'_>) + Send) {
    let aggregates = Aggregates::new(ClusterIdLayout::Max255, ClusterId::try_new(1).unwrap());
    let configure = |config: &mut Config| (config.aggregates, config.host_firewall) = (aggregates, true);
    fixture::on_node_with(test, configure, |node| {
        let mut netlink = netlink::Netlink::open().unwrap();
        let pods = (11..=15).map(|host| fixture::pod(&mut netlink, host.into(), 0, host)).collect();
        let (datapath, kernel) = (&node.datapath, node.datapath.kernel());
        body(&mut Node { datapath, kernel, pods, sets: BTreeSet::new(), counted: [0; 4], packets: 0 });
    });
}

impl Node<'_> {
    /// A redirect does not show if the host firewall then drops the packet.
    pub(crate) fn judge(&mut self, case: &Case) -> Vec<Sides> {
        let mut engine = Engine::new(case, HttpRules::Closed);
        self.load(&mut engine);
        let is_local = |address| engine.local.contains_key(&address);
        case.flows.iter().map(|flow| self.flow(flow, is_local(flow.from), is_local(flow.to))).collect()
    }

    fn load(&mut self, engine: &mut Engine<'_>) {
        conntrack::flush(&mut self.kernel).unwrap();
        self.packets = 0;
        let mut ops = Vec::new();
        for set in engine.local.values().map(|party| party.identity.get()).collect::<BTreeSet<_>>() {
            if self.sets.insert(set) {
                self.kernel.create_set(set).unwrap();
            }
            let map = MapId::PolicySet(set);
            ops.extend(self.kernel.dump(map).unwrap().into_iter().map(|(key, _)| Op::Delete { map, key }));
        }
        ops.extend(engine.rows().iter().map(plan::policy::upsert));
        for (address, identity) in engine.identities() {
            plan::ipcache::upsert(&ipcache_row(address, identity), &mut Default::default(), &mut ops);
        }
        for pod in &mut self.pods {
            let identity = engine.local[&pod.ipv4.unwrap().into()].identity;
            pod.identity = Some(identity);
            let rows = plan::endpoint::rows(pod, identity.get(), false);
            ops.extend(rows.into_iter().map(|(map, key, value)| Op::Update { map, key, value }));
        }
        apply(&mut self.kernel, ops).unwrap();
    }

    /// One packet leaves the source, and may reach the destination's policy too. Another comes from the network, so that the
    /// destination is also asked about what the source drops.
    fn flow(&mut self, flow: &Flow, from_here: bool, to_here: bool) -> Sides {
        let device =
            |address| self.pods.iter().find(|pod| pod.ips().any(|own| own == address)).map(|pod| pod.host_ifindex);
        let (source, destination, host) = (device(flow.from), device(flow.to), self.datapath.devices().host);
        let left = from_here.then(|| match (source, destination) {
            (Some(pod), _) => self.run(Program::LxcIn, pod, flow),
            (None, Some(_)) => self.run(Program::FromHost, host, flow),
            (None, None) => self.run(Program::NetdevOut, host, flow),
        });
        let arrived = to_here.then(|| match destination {
            Some(pod) => self.run(Program::LxcOut, pod, flow),
            None => self.run(Program::NetdevIn, host, flow),
        });
        if let Some([Verdict::Allowed, on_the_way]) = left.filter(|_| source.is_some() && to_here) {
            assert_eq!(Some(on_the_way), arrived.map(|sides| sides[1]), "{flow}: the two ways in differ");
        }
        [left.map_or(Verdict::Elsewhere, |sides| sides[0]), arrived.map_or(Verdict::Elsewhere, |sides| sides[1])]
    }

    /// Runs the first packet of a new connection. A side that did not drop it counts as allowed.
    fn run(&mut self, program: Program, device: u32, flow: &Flow) -> Sides {
        self.packets += 1;
        let frame = packet::frame(&first_packet(flow, 20_000 + self.packets));
        let run = test_run(self.datapath.program(program), &frame, device, 0, 1).unwrap();
        let mut sides = [Verdict::Allowed; 2];
        if run.action == fixture::DROP {
            let now = DROPS.map(|(reason, direction, _)| self.counter(reason, direction));
            let moved = (0..DROPS.len()).find(|at| now[*at] != self.counted[*at]);
            let (_, direction, verdict) =
                DROPS[moved.unwrap_or_else(|| panic!("{flow}: {program:?} drops it, not by policy"))];
            sides[usize::from(direction == Direction::INGRESS)] = verdict;
            self.counted = now;
        } else if program == Program::LxcIn && run.action == fixture::REDIRECT && run.packet == frame {
            // No address has a tunnel here, and a packet for a local pod gets its MAC address.
            sides[0] = Verdict::Dns;
        }
        // A packet that its receiver drops has an entry at its sender all the same.
        let has_entry = sides == [Verdict::Allowed; 2] || (program != Program::LxcOut && sides[0] == Verdict::Allowed);
        if has_entry && ![TCP, UDP, SCTP].contains(&flow.protocol) {
            // Without ports the next such packet, or one in the other direction, would belong to this connection.
            conntrack::flush(&mut self.kernel).unwrap();
        }
        sides
    }

    fn counter(&mut self, reason: Reason, direction: u8) -> u64 {
        let cells = self.kernel.per_cpu(MapId::Metrics, metric_index(reason.0, direction).as_bytes()).unwrap();
        cells.iter().map(|cell| Counter::from_bytes(cell).unwrap().packets).sum()
    }
}

fn ipcache_row(address: IpAddr, identity: NumericIdentity) -> IpcacheRow {
    let origin = Origin::new(Source::Local, crate::case::CLUSTER.parse().unwrap());
    IpcacheRow {
        prefix: address.into(),
        identity,
        tunnel_endpoint: None,
        is_on_underlay: false,
        encrypt_key: 0,
        policy_revision: 0,
        origin,
    }
}

/// `number` is the source port, or the identifier of an echo.
fn first_packet(flow: &Flow, number: u16) -> Vec<u8> {
    let (from, to) = (SocketAddr::new(flow.from, number), SocketAddr::new(flow.to, flow.port));
    match flow.protocol {
        TCP => packet::tcp(from, to, packet::SYN),
        UDP => packet::udp(from, to),
        SCTP => packet::sctp(from, to, 20),
        icmp => {
            let [high, low] = number.to_be_bytes();
            packet::ip(flow.from, flow.to, icmp, &[&[flow.port as u8, 0, 0, 0, high, low][..], &[0; 58]].concat())
        }
    }
}
