//! Two meshed clusters of plain hosts with an earlier release, the hosts around them, and traffic on every path.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testbed::dns::{self, Transport};
use testbed::{Tapped, http, wait_until};

use super::features::Features;
use super::paths::{HOSTS, OUTSIDE, PODS, Peers};
use crate::capture::Capture;
use crate::hosts::steps::{print_logs, says};
use crate::hosts::{Host, Hosts, WITHIN, package};
use crate::upgrade::probes::Probes;
use crate::upgrade::release::{Release, V0_2};

const BIRD: &str = "router id 192.168.50.53; protocol device {}
    protocol bfd { interface \"*\" { interval 1 s; multiplier 3; }; }
    protocol kernel { ipv4 { export all; }; }
    protocol bgp { local as 65000; neighbor 192.168.50.31 as 65001; passive on; graceful restart on; bfd on;
        error wait time 1, 10; ipv4 { import all; export none; }; }";

const FRONTENDS: &str = "causeway service list | awk '/^[0-9]/ { print $2, $3 }'";
/// Without the DNS proxy's, whose port the kernel chooses at each start.
const SOCKETS: &str = "ss --listening --tcp --udp --numeric --no-header \
    'not ( sport ge :32768 and ( src 127.0.0.1 or src [::1] ) )' | awk '{ print $1, $5 }'";

pub(crate) struct Scene {
    _capture: Capture,
    /// They end before the hosts do.
    pub(super) probes: Probes,
    pub(super) release: Release,
    pub(super) features: Features,
    /// The hosts with that release, in the order of an upgrade.
    pub(crate) members: Vec<&'static str>,
    /// What each of them had under that release.
    pub(super) settings: BTreeMap<&'static str, Settings>,
    pub(super) peers: Peers,
    _servers: (dns::Server, http::Server),
    pub(super) hosts: Hosts,
}

pub(super) struct Settings {
    pub(super) options: BTreeMap<String, String>,
    /// The lines of its files, without comments: a package replaces those of a file that nobody has changed.
    pub(super) lines: String,
    /// Where the host answers: the addresses of Services, and the sockets that listen.
    pub(super) addresses: BTreeSet<String>,
}

// === impl Scene ===

impl Scene {
    pub(crate) fn start(release: Release, features: Features) -> Result<Self> {
        let hosts = start_hosts()?;
        std::fs::copy(release.package()?, hosts.folder().join("old.deb"))?;
        let has_servers = release != V0_2 && features == Features::Tunnel;
        let members = if has_servers { vec!["a1", "a2", "a3", "b1"] } else { vec!["a1", "a2", "b1"] };
        for name in &members {
            hosts.host(name)?.run("dpkg --install /mnt/old.deb")?;
            features.configure(release, hosts.host(name)?)?;
        }
        let start = || {
            mesh(&hosts, has_servers)?;
            if release != V0_2 {
                hosts.host("a1")?.run(&format!("causeway apply -f - <<'EOF'\n{}EOF", features.applied_objects()))?;
            }
            let peers = Peers::start(&hosts)?;
            route(&hosts, &peers)?;
            let zone = ["allowed.test", "other.test"].map(|name| (name.to_owned(), peers.get("out").ip(false)));
            let partner = peers.get("partner");
            let names = dns::Server::start(&partner.netns, &[partner.ip(false)], zone.into())?;
            let web = http::Server::start(&peers.get("web").netns, "web", http::PORT)?;
            resolves(&peers)?;
            members.iter().try_for_each(|name| is_healthy(hosts.host(name)?))?;
            let probes = Probes::start(peers.paths(release, features)?)?;
            probes.expect_no_fault("the time before the upgrade")?;
            anyhow::Ok((peers, (names, web), probes))
        };
        let (peers, _servers, probes) = start().inspect_err(|_| print_logs(&hosts))?;
        let settings = members.iter().map(|name| Ok((*name, Settings::read(hosts.host(name)?)?)));
        let settings = settings.collect::<Result<_>>()?;
        let capture = Capture::default();
        if release != V0_2 && features == Features::Tunnel {
            let of = |name: &str| [false, true].map(|ipv6| peers.get(name).ip(ipv6));
            let nodes = members.iter().flat_map(|name| of(name)).collect();
            let pods = PODS.iter().flat_map(|(_, name)| of(name)).map(Into::into).collect();
            capture.listen(Tapped { netns: hosts.switch_netns(), nodes, pods })?;
        }
        Ok(Self { _capture: capture, probes, release, features, members, settings, peers, _servers, hosts })
    }

    /// Ends the traffic.
    pub(crate) fn into_hosts(self) -> Hosts {
        self.hosts
    }

    pub(super) fn upgrade(&self, name: &str) -> Result<()> {
        self.hosts.host(name)?.run("apt-get install --yes /mnt/new.deb")?;
        self.is_ready(name)
    }

    pub(super) fn downgrade(&self, name: &str) -> Result<()> {
        self.hosts.host(name)?.run("apt-get install --yes --allow-downgrades /mnt/old.deb").map(drop)
    }

    /// Waits until an administrator would go on with the next host.
    pub(super) fn is_ready(&self, name: &str) -> Result<()> {
        is_healthy(self.hosts.host(name)?)?;
        resolves(&self.peers)
    }
}

pub(super) fn is_healthy(host: &Host) -> Result<()> {
    says(host, "causeway status --brief --wait || true", |printed| printed.trim() == "OK")
}

/// Starts the hosts, with IPv6, and today's package as `/mnt/new.deb`. `a1` has a second card, which leads to `out`.
pub(crate) fn start_hosts() -> Result<Hosts> {
    let hosts = Hosts::start(&HOSTS)?;
    let new = package(env!("CARGO_PKG_VERSION"), hosts.folder())?;
    std::fs::rename(hosts.folder().join(new), hosts.folder().join("new.deb"))?;
    for (name, number) in HOSTS {
        // XDP needs links that behave like cables.
        hosts.on_switch(&format!("ethtool -K {name} gro on tx off"))?;
        hosts
            .host(name)?
            .run(&format!("ip address add fd50::{number}/64 dev eth0 nodad; ip -6 route add default via fd50::1"))?;
    }
    hosts.wire("eth1", ["a1", "out"])?;
    hosts.host("a1")?.run("ip address add 192.168.9.31/24 dev eth1; ip link set eth1 up")?;
    hosts.host("out")?.run("ip address add 192.168.9.50/24 dev eth1; ip link set eth1 up")?;
    // With DSR, the backend's host answers the clients behind that card.
    hosts.host("a2")?.run("ip route add 192.168.9.0/24 via 192.168.50.50")?;
    Ok(hosts)
}

/// Tells the hosts outside the ways to the load balancers, and to the pods of `a1`.
fn route(hosts: &Hosts, peers: &Peers) -> Result<()> {
    for name in OUTSIDE {
        let mut lines = "ip route add 203.0.113.0/24 via 192.168.50.31\n".to_owned();
        for (_, pod) in PODS.into_iter().filter(|(host, _)| *host == "a1") {
            let router = if (name, pod) == ("out", "near") { "192.168.9.31" } else { "192.168.50.31" };
            let [ipv4, ipv6] = [false, true].map(|ipv6| peers.get(pod).ip(ipv6));
            lines += &format!("ip route add {ipv4} via {router}; ip route add {ipv6} via fd50::31\n");
        }
        hosts.host(name)?.run(&lines)?;
    }
    hosts.host("router")?.run(&format!("echo '{BIRD}' >bird.conf; bird -c bird.conf -s bird.socket")).map(drop)
}

fn mesh(hosts: &Hosts, has_servers: bool) -> Result<()> {
    let (a1, b1) = (hosts.host("a1")?, hosts.host("b1")?);
    a1.run("causeway up --cluster-name alpha --cluster-pool-ipv4-cidr 10.3.0.0/16")?;
    if has_servers {
        for name in ["a2", "a3"] {
            join(hosts, name, "--server")?;
            // A server gets further options after its agent has started. They would look like a change by the upgrade.
            hosts.host(name)?.run("systemctl restart causeway-agent")?;
        }
    } else {
        join(hosts, "a2", "")?;
    }
    b1.run("causeway up --cluster-name beta --cluster-pool-ipv4-cidr 10.4.0.0/16")?;
    // The fixtures of releases are made of these hosts, and must not expire.
    a1.run("causeway clustermesh invite --to beta --valid-for 87600h > invite; scp invite b1:")?;
    b1.run("causeway clustermesh join invite --valid-for 87600h > reply; scp reply a1:")?;
    a1.run("causeway clustermesh accept reply").map(drop)
}

/// Adds a host to alpha. Both commands get `options`.
pub(crate) fn join(hosts: &Hosts, name: &str, options: &str) -> Result<()> {
    let printed = hosts.host("a1")?.run(&format!("causeway token {options} 2>/dev/null"))?;
    let token = printed.split_whitespace().max_by_key(|word| word.len()).context("no token")?;
    hosts.host(name)?.run(&format!("causeway join 192.168.50.31 {token} {options}")).map(drop)
}

/// Waits until the DNS rule holds. Its queries get no answer while the agent restarts, so no probe sends them.
fn resolves(peers: &Peers) -> Result<()> {
    let server = peers.get("partner").at(false, 53);
    let ask = |name| {
        let query = dns::query(1, name, false);
        dns::read_answer(&dns::ask(&peers.get("asker").netns, server, Transport::Udp, &query, Duration::from_secs(1))?)
    };
    wait_until("the DNS rule holds", WITHIN, || {
        let answers = [ask("allowed.test")?, ask("other.test")?];
        ensure!(answers == [(0, vec![peers.get("out").ip(false)]), (dns::REFUSED, vec![])], "{answers:?}");
        Ok(())
    })
}

// === impl Settings ===

impl Settings {
    pub(super) fn read(host: &Host) -> Result<Self> {
        let options =
            host.run("curl --silent --unix-socket /var/run/causeway/causeway.sock http://agent/v1/config/options")?;
        let lines = host.run("find /etc/causeway -name '*.yaml' | sort | xargs grep -H '^[^#]'")?;
        let frontends = host.run(FRONTENDS)?;
        let sockets = host.run(SOCKETS)?;
        ensure!(frontends.contains("NodePort") && sockets.contains(":4240"), "{frontends}{sockets}");
        let addresses = frontends.lines().chain(sockets.lines()).map(str::to_owned).collect();
        Ok(Self { options: serde_json::from_str(&options)?, lines, addresses })
    }
}
