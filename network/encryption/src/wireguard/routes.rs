//! Leads packets into the WireGuard devices, by routing rules and tables of its own.
//!
//! With routes, the host knows the smaller MTU and chooses a source that the peer accepts, whichever device it would have used.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::RangeInclusive;

use anyhow::Result;
use datapath::encryption::{ENCRYPTED_MARK, Protected, WIREGUARD_PORTS};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use netlink::{Netlink, NextHop, Rule, RuleTarget};

use super::sources::Sources;
use crate::kernel_rows::KernelRows;
use crate::peer::Peer;
use crate::reconciler::Round;
use crate::{Config, floating, net, store_ports};

/// The addresses of nodes, for the tunnel and for what pods send them. Its default route takes unknown nodes.
const NODES: u32 = 2054;
/// With native routing: the pods of other nodes.
const PODS: u32 = 2055;
/// With node encryption: the addresses of nodes, for all packets.
const HOSTS: u32 = 2056;
/// From here on, one table for each port that this node leaves clear: the nodes that do not.
const LACK_CLEAR_PORT: u32 = 2057;
/// Eight are of the options.
const MOST_CLEAR_PORTS: u32 = 8 + store_ports::MOST as u32;
const TABLES: RangeInclusive<u32> = NODES..=LACK_CLEAR_PORT + MOST_CLEAR_PORTS - 1;
const PRIORITIES: RangeInclusive<u32> = 90..=95;

const TCP: u8 = 6;
const UDP: u8 = 17;
/// ICMP, IP in IP, TCP, UDP, IPv6 in IP, GRE, ESP, VRRP, SCTP, and that of sockets which write their own headers.
const USUAL_PROTOCOLS: [u8; 10] = [1, 4, TCP, UDP, 41, 47, 50, 112, 132, 255];

#[derive(Default)]
pub(super) struct Routes {
    routes: KernelRows<(u32, IpNet), NextHop>,
    rules: Option<Vec<Rule>>,
    sources: Sources,
}

pub(super) fn remove(netlink: &mut Netlink) -> Result<()> {
    netlink.set_rules(&PRIORITIES, &[])?;
    for (table, destination) in netlink.table_routes(&TABLES)?.into_keys() {
        netlink.delete_table_route(table, destination)?;
    }
    Ok(())
}

impl Routes {
    pub(super) fn read(&mut self, netlink: &mut Netlink) -> Result<()> {
        self.routes.read(netlink.table_routes(&TABLES)?);
        self.rules = None;
        self.sources = Sources::default();
        Ok(())
    }

    /// `devices` has the interface for each peer.
    pub(super) fn write(&mut self, config: &Config, round: &Round<'_>, devices: &[u32], main: u32) -> Result<()> {
        let mut netlink = Netlink::open()?;
        if !round.is_complete {
            let known: BTreeSet<IpNet> = round.peers.iter().flat_map(Peer::destinations).collect();
            let is_exempt = |ip| config.options.encryption_clear_addresses.iter().any(|range| range.contains(ip));
            self.routes.disown(|(table, to), _| {
                known.contains(to) || (*table == NODES && to.prefix_len() > 0 && is_exempt(to.addr()))
            });
        }
        let mut steps = self.routes.steps(&routes(config, round, &mut self.sources, devices, main), round.is_complete);
        // The default routes come after the exceptions.
        steps.put.sort_by_key(|((_, destination), _)| destination.prefix_len() == 0);
        let adds_ipv6 = steps.put.iter().any(|((_, destination), _)| destination.addr().is_ipv6());
        // One that the kernel refuses must not cut off the other nodes, or the other family.
        let mut refusal = Ok(());
        for ((table, destination), hop) in steps.put {
            refusal = refusal.and(netlink.set_table_route(table, destination, hop));
        }
        for (table, destination) in steps.delete {
            netlink.delete_table_route(table, destination)?;
        }
        let rules = rules(config, round, config.options.encrypt_node && filters_arp(round));
        if adds_ipv6 {
            // A connected socket of IPv6 keeps its route when another table gets one, and looks again only when a rule changes.
            let idle =
                Rule { priority: *PRIORITIES.start(), is_ipv6: true, target: RuleTarget::Nothing, ..Rule::default() };
            self.rules = None;
            netlink.set_rules(&PRIORITIES, &[&rules[..], &[idle]].concat())?;
        }
        if self.rules.as_ref() != Some(&rules) {
            netlink.set_rules(&PRIORITIES, &rules)?;
            self.rules = Some(rules);
        }
        Ok(refusal?)
    }
}

/// Whether the kernel answers ARP only at the device to which its route to the asker leads. It announces no change of that.
fn filters_arp(round: &Round<'_>) -> bool {
    let is_on = |device: &str| {
        netlink::read_sysctl(&format!("net/ipv4/conf/{device}/arp_filter")).is_ok_and(|value| value != "0")
    };
    is_on("all") || round.own_cards.iter().any(|card| is_on(card))
}

/// Each behind its table.
fn clear_ports<'a>(config: &'a Config, round: &'a Round<'_>) -> impl Iterator<Item = (u32, u16)> + 'a {
    let ports = config.datapath.clear_ports.iter().chain(round.store_ports).copied();
    (LACK_CLEAR_PORT..).zip(ports).filter(|(_, port)| *port != 0)
}

fn routes(
    config: &Config,
    round: &Round<'_>,
    sources: &mut Sources,
    devices: &[u32],
    main: u32,
) -> BTreeMap<(u32, IpNet), NextHop> {
    let mut routes = BTreeMap::new();
    let floating: BTreeSet<IpAddr> = round.peers.iter().flat_map(|peer| peer.floating.iter().copied()).collect();
    let mut add = |table, destination: IpNet, device: Option<u32>| {
        let is_ipv6 = destination.addr().is_ipv6();
        if !floating::has_family(round.own, is_ipv6) {
            return;
        }
        // A peer with floating addresses also accepts ours.
        let recorded = Sources::recorded(config, round, destination.addr());
        let source = match recorded.filter(|_| !floating.contains(&destination.addr())) {
            Some(recorded) => Some(recorded),
            None => sources.usual(round, destination.addr()).or(recorded),
        };
        match device {
            Some(index) => _ = routes.insert((table, destination), NextHop::Device { index, source }),
            // Of two records with one address, the one that encrypts counts.
            None => _ = routes.entry((table, destination)).or_insert(NextHop::Throw),
        }
    };
    let cover = config.floating_cover();
    for (peer, device) in round.peers.iter().zip(devices) {
        if peer.is_clear() {
            peer.all_addresses().for_each(|address| add(NODES, address.into(), None));
        } else if peer.is_encrypted() {
            let floating = peer.floating.iter().copied().filter(|ip| cover.covers(*ip));
            peer.all_addresses().chain(floating).for_each(|address| add(NODES, address.into(), Some(*device)));
            if peer.limits.sent == Protected::ALL {
                let theirs = store_ports::exempted_by(&peer.node, &config.datapath.clear_ports);
                let lacking = clear_ports(config, round).filter(|(_, port)| !theirs.contains(port));
                for table in lacking.map(|(table, _)| table).chain([HOSTS]) {
                    let addresses = peer.all_addresses().chain(peer.floating.iter().copied());
                    addresses.for_each(|address| add(table, address.into(), Some(*device)));
                }
            }
            let pods = peer.node.pod_cidrs().filter(|range| config.datapath.native_routing && range.bits() > 0);
            pods.for_each(|range| add(PODS, net(range), Some(*device)));
        }
    }
    if !round.is_beginning {
        [Ipv4Net::default().into(), Ipv6Net::default().into()].into_iter().for_each(|all| add(NODES, all, Some(main)));
    }
    routes
}

fn rules(config: &Config, round: &Round<'_>, filters_arp: bool) -> Vec<Rule> {
    let own = round.own;
    let (datapath, mut rules) = (&config.datapath, Vec::new());
    for is_ipv6 in [false, true].into_iter().filter(|is_ipv6| floating::has_family(own, *is_ipv6)) {
        let rule =
            |place: u32, target| Rule { priority: PRIORITIES.start() + place, is_ipv6, target, ..Rule::default() };
        if datapath.uses_tunnel() {
            let (protocol, destination_port) = (Some(UDP), Some(datapath.tunnel_port));
            rules.push(Rule { is_local: true, protocol, destination_port, ..rule(0, RuleTarget::Table(NODES)) });
        }
        if datapath.native_routing {
            rules.push(rule(1, RuleTarget::Table(PODS)));
            let ranges = own.pod_cidrs().filter(|range| range.is_ipv4() != is_ipv6);
            rules.extend(
                ranges.map(|range| Rule { from: Some(net(range)), ..rule(2, RuleTarget::TableWithoutDefault(NODES)) }),
            );
        }
        if config.options.encrypt_node {
            rules.push(rule(5, RuleTarget::Nothing));
            let both_ways = |port: u16, rule: Rule| {
                let rule = Rule { protocol: Some(TCP), ..rule };
                [Rule { source_port: Some(port), ..rule.clone() }, Rule { destination_port: Some(port), ..rule }]
            };
            for (table, port) in clear_ports(config, round) {
                rules.extend(both_ways(port, rule(2, RuleTarget::Table(table))));
                rules.extend(both_ways(port, rule(3, RuleTarget::Goto(*PRIORITIES.end()))));
            }
            // This node may be the router between two others.
            rules.extend(WIREGUARD_PORTS.map(Some).map(|port| Rule {
                protocol: Some(UDP),
                source_port: port,
                destination_port: port,
                ..rule(3, RuleTarget::Goto(*PRIORITIES.end()))
            }));
            let to_hosts = rule(4, RuleTarget::Table(HOSTS));
            if filters_arp && !is_ipv6 {
                // The filter's lookup has no protocol, and no rule can ask for that.
                rules.push(Rule { with_mark: Some(ENCRYPTED_MARK), ..rule(3, RuleTarget::Goto(*PRIORITIES.end())) });
                rules.extend(USUAL_PROTOCOLS.map(|number| Rule { protocol: Some(number), ..to_hosts.clone() }));
            } else {
                rules.push(Rule { without_mark: Some(ENCRYPTED_MARK), ..to_hosts });
            }
        }
    }
    rules
}
