//! Random networks and options, judged by a model that says which connection must arrive, and from which address.

use std::net::{IpAddr, SocketAddr, UdpSocket};

use anyhow::{Context, Result, ensure};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::cluster::{BALANCERS, Cluster, HOST_PORT, Service};
use super::peer::{ANSWER, PORT, Peer};
use super::site::{Link, Site, Wire};

const SITES: u8 = 3;
/// So many seeds in a row share their options, and one cluster.
const SEEDS_PER_CLUSTER: u64 = 10;
/// Below the ports that the kernel chooses.
const FIRST_UNUSED_PORT: u16 = 6400;

#[derive(Debug)]
struct Options {
    is_native: bool,
    masquerades: bool,
    has_host_firewall: bool,
    uses_tcx: bool,
    marks_identities: bool,
    /// The network between the nodes drops packets with foreign sources.
    checks_sources: bool,
}

#[derive(Debug)]
struct Topology {
    drops_invalid: bool,
    /// Of the nodes' first cards.
    rp_filter: u8,
    sites: Vec<Attachment>,
}

/// How a site is connected.
#[derive(Debug)]
struct Attachment {
    node: usize,
    link: Link,
    routing: Routing,
    rp_filter: u8,
}

/// How the node knows the way to a site's host.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Routing {
    MainTable,
    /// The route names a further address of the device as its source.
    OtherSource,
    /// A table that all packets are looked up in, as VPNs have it.
    OwnTable,
    /// Only packets from the site's addresses take the way.
    BySource,
    /// Through two links, with a rule for the address of each.
    Multipath,
}

/// A connection, and what must become of it.
struct Expected<'a> {
    from: &'a Peer,
    /// Without one, the kernel chooses.
    from_port: Option<u16>,
    to: SocketAddr,
    /// Who answers; `None` if nobody may.
    server: Option<&'a str>,
    /// The server sees one of these; any, if there are none.
    sources: Vec<IpAddr>,
}

/// The Services of one family.
struct Services {
    /// With a backend on the first node, and with one on the second.
    balanced: [Service; 2],
    /// With direct server return from the second.
    direct: Service,
}

/// Tries these seeds.
pub(super) fn judge(seeds: impl IntoIterator<Item = u64>) -> Result<()> {
    let seeds: Vec<u64> = seeds.into_iter().collect();
    for seeds in seeds.chunk_by(|one, next| one / SEEDS_PER_CLUSTER == next / SEEDS_PER_CLUSTER) {
        let options = Options::random(seeds[0] / SEEDS_PER_CLUSTER);
        println!("seeds {seeds:?}: {options:?}");
        let (cluster, services) = options.start()?;
        for seed in seeds {
            let topology = Topology::random(*seed);
            let unused_port = FIRST_UNUSED_PORT + u16::try_from(seed % SEEDS_PER_CLUSTER)?;
            try_topology(&cluster, &services, &options, &topology, unused_port)
                .with_context(|| format!("seed {seed}: {options:?}, {topology:?}"))?;
        }
    }
    Ok(())
}

fn try_topology(
    cluster: &Cluster,
    services: &[Services; 2],
    options: &Options,
    topology: &Topology,
    unused_port: u16,
) -> Result<()> {
    for node in &cluster.nodes {
        let rule = if topology.drops_invalid { "ct state invalid drop;" } else { "" };
        node.run(&format!(
            "sysctl -qw net.ipv4.conf.eth0.rp_filter={}
             nft 'table inet wall; delete table inet wall; table inet wall {{ chain pass {{ type filter hook forward priority 0; {rule} }}; }}'",
            topology.rp_filter
        ))?;
    }
    let attached = topology.sites.iter().zip(&cluster.sites);
    let wires: Vec<_> = attached.clone().map(|(how, site)| how.connect(cluster, site)).collect::<Result<_>>()?;
    let mut expected = Vec::new();
    for (services, ipv6) in services.iter().zip([false, true]) {
        for ((how, site), wires) in attached.clone().zip(&wires) {
            let of_site = how.expected(cluster, options, services, (site, wires), ipv6)?;
            // The agent may not have seen the site yet. From then on, every connection must work at the first try.
            for last in of_site.iter().filter(|it| it.server.is_some()) {
                wait_until("the agent serves the site", SETTLE, || last.check_connection())?;
            }
            expected.extend(of_site);
        }
        expected.extend(options.expected(cluster, services, ipv6, unused_port)?);
    }
    expected.iter().try_for_each(Expected::check)?;
    drop(wires);
    for (node, plan) in cluster.nodes.iter().zip(&cluster.mesh.cluster("east")?.nodes) {
        node.run("for family in -4 -6; do while ip $family rule del priority 100; do :; done; done 2>/dev/null")?;
        wait_until("the agent forgets the sites", SETTLE, || {
            let devices = cluster.mesh.causeway(plan, &["statedb", "show", "device-addresses"])?;
            ensure!(!devices.contains(" 172.2"), "{devices}");
            Ok(())
        })?;
        let status = cluster.mesh.causeway(plan, &["status", "--verbose"])?;
        ensure!(!status.contains("traffic/uplinks") && !status.contains("traffic/devices"), "{status}");
    }
    Ok(())
}

// === impl Options ===

impl Options {
    fn random(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        // By turns, so that any two clusters in a row have both.
        let is_native = seed % 2 == 1;
        Self {
            is_native,
            masquerades: seed % 5 != 4,
            has_host_firewall: random.random(),
            uses_tcx: seed.div_ceil(2).is_multiple_of(2),
            marks_identities: random.random(),
            checks_sources: !is_native && random.random_bool(0.75),
        }
    }

    fn start(&self) -> Result<(Cluster, [Services; 2])> {
        let flags = format!(
            "--kube-proxy-replacement --cgroup-root=/nonexistent --bpf-lb-mode-annotation --auto-direct-node-routes --routing-mode={} \
             --enable-ipv4-masquerade={1} --enable-ipv6-masquerade={1} --enable-host-firewall={2} --enable-tcx={3} --enable-identity-mark={4}",
            if self.is_native { "native" } else { "tunnel" },
            self.masquerades,
            self.has_host_firewall,
            self.uses_tcx,
            self.marks_identities
        );
        let cluster = Cluster::with_sites(2, SITES, &flags.split(' ').collect::<Vec<_>>())?;
        for node in cluster.mesh.cluster("east")?.nodes.iter().filter(|_| self.checks_sources) {
            cluster.mesh.network.check_sources(node, &BALANCERS)?;
        }
        let services = |ipv6| {
            let add = |label, mode| {
                let annotations = json!({"service.cilium.io/forwarding-mode": mode});
                cluster.service(ipv6, label, &json!({"type": "LoadBalancer", "annotations": annotations}))
            };
            anyhow::Ok(Services {
                balanced: [add("app=near", "snat")?, add("app=far", "snat")?],
                direct: add("app=far", "dsr")?,
            })
        };
        let services = [services(false)?, services(true)?];
        Ok((cluster, services))
    }

    /// The connections that need no site.
    fn expected<'a>(
        &self,
        cluster: &'a Cluster,
        services: &Services,
        ipv6: bool,
        unused_port: u16,
    ) -> Result<Vec<Expected<'a>>> {
        let Cluster { client, near, far, nodes: [node, other], outside, .. } = cluster;
        let Services { balanced: [to_near, to_far], direct } = services;
        let (ip, at) = (|peer: &Peer| vec![peer.ip(ipv6)], |peer: &Peer| peer.at(ipv6, PORT));
        let of_node = vec![node.ip(ipv6), cluster.router("east-1", ipv6)?];
        let is_hidden = self.masquerades && !self.is_native && !self.has_host_firewall;
        let rows = [
            (client, at(near), "near", ip(client)),
            (client, at(far), "far", ip(client)),
            (client, at(node), "east-1", ip(client)),
            (client, at(other), "east-2", if is_hidden { ip(node) } else { ip(client) }),
            (client, to_near.cluster_ip, "near", ip(client)),
            (client, to_far.cluster_ip, "far", ip(client)),
            (client, direct.balancer, "far", ip(client)),
            (client, other.at(ipv6, to_far.node_port), "far", Vec::new()),
            (client, other.at(ipv6, to_near.node_port), "near", Vec::new()),
            (node, at(near), "near", of_node.clone()),
            (node, at(far), "far", of_node.clone()),
            (node, at(other), "east-2", ip(node)),
            (node, to_near.cluster_ip, "near", Vec::new()),
            (node, to_far.cluster_ip, "far", of_node.clone()),
            (node, at(outside), "outside", ip(node)),
            (outside, at(node), "east-1", ip(outside)),
            (outside, node.at(ipv6, HOST_PORT), "near", ip(outside)),
            (outside, node.at(ipv6, to_near.node_port), "near", ip(outside)),
            (outside, node.at(ipv6, to_far.node_port), "far", of_node.clone()),
            (outside, to_near.balancer, "near", ip(outside)),
            (outside, to_far.balancer, "far", of_node),
        ];
        let mut all: Vec<_> = rows
            .map(|(from, to, server, sources)| Expected { from, from_port: None, to, server: Some(server), sources })
            .into();
        all.push(Expected {
            from: outside,
            // A port that has just led to the same backend through another address would be translated.
            from_port: Some(unused_port),
            to: direct.balancer,
            server: Some("far"),
            sources: ip(outside),
        });
        all.push(Expected {
            from: client,
            from_port: None,
            to: at(outside),
            server: self.masquerades.then_some("outside"),
            sources: ip(node),
        });
        Ok(all)
    }
}

// === impl Topology ===

impl Topology {
    fn random(seed: u64) -> Self {
        use Routing::{BySource, MainTable, Multipath, OtherSource, OwnTable};
        let mut random = StdRng::seed_from_u64(!seed);
        let (drops_invalid, rp_filter, sites) =
            (random.random(), random.random_range(0..=2), random.random_range(1..=SITES));
        let mut attachment = |_| Attachment {
            node: random.random_range(0..2),
            link: *[Link::Card, Link::Bridge, Link::Tun].choose(&mut random).expect("there are links"),
            routing: *[MainTable, OtherSource, OwnTable, BySource, Multipath]
                .choose(&mut random)
                .expect("there are ways"),
            rp_filter: random.random_range(0..=2),
        };
        Self { drops_invalid, rp_filter, sites: (0..sites).map(&mut attachment).collect() }
    }
}

// === impl Attachment ===

impl Attachment {
    fn connect(&self, cluster: &Cluster, site: &Site) -> Result<Vec<Wire>> {
        let node = &cluster.nodes[self.node];
        let mut wires = vec![site.connect(node, self.link, false)?];
        if self.routing == Routing::Multipath {
            wires.push(site.connect(node, Link::Card, true)?);
        }
        let mut script =
            vec!["sysctl -qw net.ipv4.fib_multipath_hash_policy=1 net.ipv6.fib_multipath_hash_policy=1".to_owned()];
        script.extend(
            wires.iter().map(|wire| format!("sysctl -qw net.ipv4.conf.{}.rp_filter={}", wire.device, self.rp_filter)),
        );
        for ipv6 in [false, true] {
            let (ip, range, first) = (if ipv6 { "ip -6" } else { "ip -4" }, site.range(ipv6), &wires[0]);
            let hop = |wire: &Wire| format!("via {} dev {}", wire.router_ip(ipv6), wire.device);
            let by_rule = |wire: &Wire, table: u8, from: &str| {
                let table = 100 + site.number * 2 + table;
                format!(
                    "{ip} route replace {range} {} table {table}; {ip} rule add priority 100 from {from} lookup {table}",
                    hop(wire)
                )
            };
            let own = |wire: &Wire| wire.node_ip(ipv6).to_string();
            script.extend(match self.routing {
                Routing::MainTable => vec![format!("{ip} route add {range} {}", hop(first))],
                Routing::OtherSource => {
                    let (source, nodad) = (first.ip(ipv6, 12), if ipv6 { "nodad" } else { "" });
                    let add = format!("ip address add {source} dev {} {nodad}", first.device);
                    vec![add, format!("{ip} route add {range} {} src {source}", hop(first))]
                }
                Routing::OwnTable => vec![by_rule(first, 0, "all")],
                Routing::BySource => {
                    vec![by_rule(first, 0, &own(first)), by_rule(first, 0, BALANCERS[usize::from(ipv6)])]
                }
                Routing::Multipath => vec![
                    format!("{ip} route add {range} nexthop {} nexthop {}", hop(first), hop(&wires[1])),
                    by_rule(first, 0, &own(first)),
                    by_rule(&wires[1], 1, &own(&wires[1])),
                ],
            });
        }
        node.run(&script.join("\n"))?;
        Ok(wires)
    }

    fn expected<'a>(
        &self,
        cluster: &'a Cluster,
        options: &Options,
        services: &Services,
        (site, wires): (&'a Site, &[Wire]),
        ipv6: bool,
    ) -> Result<Vec<Expected<'a>>> {
        let (pod, name) = [(&cluster.client, "east-1"), (&cluster.far, "east-2")][self.node];
        let of_node = vec![cluster.nodes[self.node].ip(ipv6), cluster.router(name, ipv6)?];
        let sources = match self.routing {
            Routing::OtherSource => vec![wires[0].ip(ipv6, 12)],
            _ => wires.iter().map(|wire| wire.node_ip(ipv6)).collect(),
        };
        let server = (options.masquerades && self.routing != Routing::BySource).then_some("host");
        // More than once, so that each of several paths is taken.
        let to_host =
            |_| Expected { from: pod, from_port: None, to: site.host.at(ipv6, PORT), server, sources: sources.clone() };
        let mut all: Vec<_> = (0..if server.is_some() { wires.len().pow(2) } else { 1 }).map(to_host).collect();
        for (node, (service, server)) in services.balanced.iter().zip(["near", "far"]).enumerate() {
            let sources = if node == self.node { vec![site.host.ip(ipv6)] } else { of_node.clone() };
            let node_ports = wires.iter().map(|wire| SocketAddr::new(wire.node_ip(ipv6), service.node_port));
            let to_service =
                |to| Expected { from: &site.host, from_port: None, to, server: Some(server), sources: sources.clone() };
            all.extend(node_ports.chain([service.balancer]).map(to_service));
        }
        Ok(all)
    }
}

// === impl Expected ===

impl Expected<'_> {
    fn check_connection(&self) -> Result<()> {
        let connection = match self.from_port {
            Some(port) => self.from.connect_from(port, self.to)?,
            None => self.from.connect(self.to)?,
        };
        let (from, to, seen_as) = (&self.from.netns, self.to, connection.seen_as);
        ensure!(Some(&*connection.server) == self.server, "from {from} to {to}, {} answers", connection.server);
        ensure!(
            self.sources.is_empty() || self.sources.contains(&seen_as),
            "from {from} to {to} the source is {seen_as}, not {:?}",
            self.sources
        );
        connection.echo().with_context(|| format!("a stream from {from} to {to}"))
    }

    fn check(&self) -> Result<()> {
        if self.server.is_none() {
            return self.from.gets_no_answer(self.to);
        }
        self.check_connection()?;
        let socket = self.from.enter(|| UdpSocket::bind(if self.to.is_ipv6() { "[::]:0" } else { "0.0.0.0:0" }))?;
        socket.set_read_timeout(Some(ANSWER))?;
        let answer = socket.send_to(b"x", self.to).and_then(|_| socket.recv_from(&mut [0]));
        let (_, from) = answer.with_context(|| format!("a datagram from {} to {}", self.from.netns, self.to))?;
        // A node's server is not bound to an address, and answers pods from its router address.
        let is_of_node = self.server.is_some_and(|name| name.starts_with("east-"));
        ensure!(from == self.to || is_of_node, "{from} answers a datagram to {}", self.to);
        Ok(())
    }
}
