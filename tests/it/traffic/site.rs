//! A further network: a router that drops foreign sources, and a host behind it. Neither has a route to pods.

use std::io::{BufRead, BufReader};
use std::net::IpAddr;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use testbed::Mesh;

use super::cluster::BALANCERS;
use super::peer::Peer;
use crate::child::Child;

pub(super) struct Site {
    pub(super) number: u8,
    pub(super) router: Peer,
    pub(super) host: Peer,
}

/// How a node is connected to a site.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Link {
    Card,
    /// With a card as its port.
    Bridge,
    /// Without an Ethernet header, and with a smaller MTU.
    Tun,
}

/// A link between a node and a site's router. It goes when this is dropped.
pub(super) struct Wire {
    /// Its name at the node.
    pub(super) device: String,
    /// The addresses of both ends are in the networks of these two numbers.
    numbers: (u8, u8),
    node: String,
    vpn: Option<Child>,
}

// === impl Site ===

impl Site {
    pub(super) fn new(mesh: &mut Mesh, number: u8) -> Result<Self> {
        let ips = |last: u8| {
            anyhow::Ok([format!("198.18.{number}.{last}").parse()?, format!("fd18:{number}::{last}").parse()?])
        };
        let router = Peer::start("router", &mesh.sandbox(&format!("router{number}"))?, ips(1)?)?;
        let host = Peer::start("host", &mesh.sandbox(&format!("host{number}"))?, ips(9)?)?;
        let set_up = |peer: &Peer| {
            let [ipv4, ipv6] = [false, true].map(|ipv6| peer.ip(ipv6));
            format!(
                "sysctl -qw net.ipv6.conf.default.accept_dad=0 net.ipv6.conf.lan.accept_dad=0
                 ip address add {ipv4}/24 dev lan; ip address add {ipv6}/64 dev lan nodad; ip link set lan up"
            )
        };
        router.run(&format!(
            "ip link add name lan type veth peer name lan netns {}; {}
             sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1",
            host.netns,
            set_up(&router)
        ))?;
        let [via4, via6] = [false, true].map(|ipv6| router.ip(ipv6));
        host.run(&format!("{}; ip route add default via {via4}; ip route add default via {via6}", set_up(&host)))?;
        Ok(Self { number, router, host })
    }

    /// The range of its host.
    pub(super) fn range(&self, ipv6: bool) -> String {
        if ipv6 { format!("fd18:{}::/64", self.number) } else { format!("198.18.{}.0/24", self.number) }
    }

    /// Makes the site's first or second link, with addresses at both ends. The first leads to load balancers.
    pub(super) fn connect(&self, node: &Peer, link: Link, is_second: bool) -> Result<Wire> {
        let numbers = (20 + u8::from(is_second), self.number);
        let (device, router) = (format!("site{}-{}", numbers.1, numbers.0), &self.router.netns);
        let mut wire = Wire { device: device.clone(), numbers, node: node.netns.clone(), vpn: None };
        let end = format!("to-{}", numbers.0);
        match link {
            Link::Card => node.run(&format!("ip link add name {device} type veth peer name {end} netns {router}"))?,
            Link::Bridge => node.run(&format!(
                "ip link add name {device} type bridge mcast_snooping 0
                 ip link add name {device}p up master {device} type veth peer name {end} netns {router}"
            ))?,
            Link::Tun => {
                let ends = [&device, &end].map(|name| format!("TUN,tun-name={name},iff-no-pi"));
                let netns = format!("--net=/run/netns/{}", node.netns);
                let mut socat = Command::new("nsenter");
                socat.args([&netns, "socat", "-d", "-d"]).args(ends).stderr(Stdio::piped());
                let log = wire.vpn.insert(Child::spawn(&mut socat)?).stderr.as_mut().context("socat has a log")?;
                // It ends if a device is moved away before it has set both up.
                let mut lines = BufReader::new(log).lines().map_while(Result::ok);
                ensure!(lines.any(|line| line.contains("starting data transfer loop")), "socat makes no devices");
                node.run(&format!("ip link set {end} netns {router}"))?;
                // socat ends if it cannot deliver a packet, so the router sends none before the node's end is up.
                self.router.run(&format!(
                    "ip link set {end} mtu 1400 addrgenmode none; sysctl -qw net.ipv6.conf.{end}.disable_ipv6=1"
                ))?;
                node.run(&format!("ip link set {device} mtu 1400"))?
            }
        };
        let add = |last: u8, device: &str| {
            let [ipv4, ipv6] = [false, true].map(|ipv6| wire.ip(ipv6, last));
            format!("ip address add {ipv4}/24 dev {device}; ip address add {ipv6}/64 dev {device} nodad")
        };
        self.router.run(&format!("ip link set {end} up"))?;
        node.run(&format!("ip link set {device} up; {}", add(11, &device)))?;
        let ([node4, node6], [balancers4, balancers6]) = ([false, true].map(|ipv6| wire.node_ip(ipv6)), BALANCERS);
        self.router.run(&format!(
            "sysctl -qw net.ipv6.conf.{end}.disable_ipv6=0; {}
             nft 'table inet {end}; delete table inet {end}; table inet {end} {{ chain sources {{
                 type filter hook prerouting priority 0
                 iifname {end} ip saddr != {{ {node4}/24, {balancers4} }} counter drop
                 iifname {end} ip6 saddr != {{ {node6}/64, {balancers6}, fe80::/10, :: }} counter drop; }}; }}'",
            add(1, &end)
        ))?;
        if !is_second {
            self.router.run(&format!(
                "ip route replace {balancers4} via {node4}; ip route replace {balancers6} via {node6}"
            ))?;
        }
        Ok(wire)
    }
}

// === impl Wire ===

impl Wire {
    pub(super) fn node_ip(&self, ipv6: bool) -> IpAddr {
        self.ip(ipv6, 11)
    }

    pub(super) fn router_ip(&self, ipv6: bool) -> IpAddr {
        self.ip(ipv6, 1)
    }

    /// An address in its network.
    pub(super) fn ip(&self, ipv6: bool, last: u8) -> IpAddr {
        let (first, second) = self.numbers;
        let text = if ipv6 { format!("fd{first}:{second}::{last}") } else { format!("172.{first}.{second}.{last}") };
        text.parse().expect("it is an address")
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.vpn = None;
        let _ = testbed::run(&self.node, &["sh", "-c", &format!("ip link del {0}p; ip link del {0}", self.device)]);
    }
}
