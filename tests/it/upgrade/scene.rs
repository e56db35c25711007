//! The hosts with an earlier release: `a1` and `a2` are the cluster alpha, `b1` is beta, and `a3` joins later. `out` and `partner` are in no cluster.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};

use super::probes::Kind::{Forbidden, OnlyTcp, Plain, Translated};
use super::probes::{Path, Probes};
use crate::hosts::steps::says;
use crate::hosts::{Host, Hosts, package};
use crate::traffic::peer::{PORT, Peer};

const HOSTS: [(&str, u8); 6] = [("a1", 31), ("a2", 32), ("a3", 33), ("b1", 41), ("out", 50), ("partner", 51)];
/// Those with the earlier release, in the order of an upgrade.
pub(super) const MEMBERS: [&str; 3] = ["a1", "a2", "b1"];
const PODS: [(&str, &str); 6] =
    [("a1", "client"), ("a1", "near"), ("a1", "stranger"), ("a2", "far"), ("a2", "db"), ("b1", "remote")];

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Release {
    pub(super) commit: &'static str,
    pub(super) version: &'static str,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Features {
    /// With masquerading, an egress gateway and the host firewall.
    Tunnel,
    /// With DSR and Maglev, and without masquerading.
    Native,
}

pub(super) struct Scene {
    /// They end before the hosts do.
    pub(super) probes: Probes,
    pub(super) release: Release,
    pub(super) features: Features,
    /// The options and the files of each member, as they were under that release.
    pub(super) settings: BTreeMap<&'static str, Settings>,
    pub(super) peers: Peers,
    pub(super) hosts: Hosts,
}

pub(super) struct Settings {
    pub(super) options: BTreeMap<String, String>,
    /// The lines of its files, without comments: a package replaces those of a file that nobody has changed.
    pub(super) lines: String,
}

/// Hosts and pods by name.
pub(super) struct Peers(BTreeMap<&'static str, Arc<Peer>>);

// === impl Scene ===

impl Scene {
    pub(super) fn start(release: Release, features: Features) -> Result<Self> {
        let hosts = Hosts::start(&HOSTS)?;
        std::fs::rename(
            hosts.folder().join(package(env!("CARGO_PKG_VERSION"), hosts.folder())?),
            hosts.folder().join("new.deb"),
        )?;
        std::fs::copy(release.package()?, hosts.folder().join("old.deb"))?;
        hosts.wire("eth1", ["a1", "out"])?;
        hosts.host("a1")?.run("ip address add 192.168.9.31/24 dev eth1; ip link set eth1 up")?;
        // With DSR, the backend's host answers the clients behind that card.
        hosts.host("a2")?.run("ip route add 192.168.9.0/24 via 192.168.50.50")?;
        for name in MEMBERS {
            hosts.host(name)?.run("dpkg --install /mnt/old.deb")?;
            features.configure(hosts.host(name)?)?;
        }
        mesh(&hosts)?;
        let peers = Peers::start(&hosts)?;
        hosts.host("out")?.run(&format!(
            "ip address add 192.168.9.50/24 dev eth1; ip link set eth1 up
             ip route add {} via 192.168.9.31; ip route add {} via 192.168.50.31; ip route add 203.0.113.0/24 via 192.168.50.31",
            peers.get("near").ip(false),
            peers.get("client").ip(false),
        ))?;
        let probes = Probes::start(peers.paths(release, features)?)?;
        let settings = MEMBERS.into_iter().map(|name| Ok((name, Settings::read(hosts.host(name)?)?)));
        let settings = settings.collect::<Result<_>>()?;
        probes.expect_no_fault("the time before the upgrade")?;
        Ok(Self { probes, release, features, settings, peers, hosts })
    }

    pub(super) fn upgrade(&self, name: &str) -> Result<()> {
        self.install(name, "apt-get install --yes /mnt/new.deb")
    }

    pub(super) fn downgrade(&self, name: &str) -> Result<()> {
        self.install(name, "apt-get install --yes --allow-downgrades /mnt/old.deb")
    }

    fn install(&self, name: &str, command: &str) -> Result<()> {
        let host = self.hosts.host(name)?;
        host.run(command)?;
        is_healthy(host)
    }

    pub(super) fn print_logs(&self) {
        for host in self.hosts.all() {
            let logs = host.run("tail -n 12 /var/log/causeway-*.log; true");
            println!("{}:\n{}", host.name, logs.unwrap_or_default());
        }
    }
}

pub(super) fn is_healthy(host: &Host) -> Result<()> {
    says(host, "causeway status --brief || true", |printed| printed.trim() == "OK")
}

fn mesh(hosts: &Hosts) -> Result<()> {
    let (a1, b1) = (hosts.host("a1")?, hosts.host("b1")?);
    a1.run("causeway up --cluster-name alpha")?;
    join(hosts, "a2")?;
    b1.run("causeway up --cluster-name beta")?;
    a1.run("causeway clustermesh invite --to beta > invite; scp invite b1:")?;
    b1.run("causeway clustermesh join invite > reply; scp reply a1:")?;
    a1.run("causeway clustermesh accept reply").map(drop)
}

/// Adds a host to alpha.
pub(super) fn join(hosts: &Hosts, name: &str) -> Result<()> {
    let token = hosts.host("a1")?.run("causeway token 2>/dev/null")?;
    let token = token.split_whitespace().last().context("no token")?;
    hosts.host(name)?.run(&format!("causeway join 192.168.50.31 {token}")).map(drop)
}

// === impl Release ===

impl Release {
    fn package(self) -> Result<PathBuf> {
        let all =
            std::env::var_os("CAUSEWAY_TEST_RELEASED").context("`cargo xtask test --upgrade` builds the releases")?;
        let files = std::fs::read_dir(PathBuf::from(all).join(self.commit).join("debug"))?;
        let mut paths = files.flatten().map(|file| file.path());
        paths.find(|path| path.extension().is_some_and(|it| it == "deb")).context("the release has no package")
    }
}

// === impl Features ===

impl Features {
    pub(super) fn configure(self, host: &Host) -> Result<()> {
        let (options, objects) = match self {
            Self::Tunnel => (
                "enable-ipv4-masquerade: true\nenable-egress-gateway: true\nenable-host-firewall: true",
                include_str!("tunnel.yaml"),
            ),
            Self::Native => (
                "enable-ipv4-masquerade: false\nrouting-mode: native\nauto-direct-node-routes: true\nbpf-lb-mode: dsr\n\
                 bpf-lb-algorithm: maglev",
                "",
            ),
        };
        host.run(&format!("printf '%s\\n' 'kube-proxy-replacement: true' '{options}' >>/etc/causeway/agent.yaml"))?;
        host.run("mkdir -p /etc/causeway/manifests")?;
        let all = [include_str!("objects.yaml"), objects].join("---\n");
        Ok(std::fs::write(host.path("/etc/causeway/manifests/objects.yaml"), all)?)
    }
}

// === impl Settings ===

impl Settings {
    pub(super) fn read(host: &Host) -> Result<Self> {
        let options =
            host.run("curl --silent --unix-socket /var/run/causeway/causeway.sock http://agent/v1/config/options")?;
        let lines = host.run("find /etc/causeway -name '*.yaml' | sort | xargs grep -H '^[^#]'")?;
        Ok(Self { options: serde_json::from_str(&options)?, lines })
    }
}

// === impl Peers ===

impl Peers {
    fn start(hosts: &Hosts) -> Result<Self> {
        let mut all = BTreeMap::new();
        let mut add = |name, netns: PathBuf, ip: IpAddr| {
            all.insert(name, Arc::new(Peer::start(name, &netns.to_string_lossy(), [ip; 2])?));
            anyhow::Ok(())
        };
        for (name, number) in HOSTS {
            add(name, hosts.host(name)?.path("/proc/1/ns/net"), [192, 168, 50, number].into())?;
        }
        for (host, name) in PODS {
            let host = hosts.host(host)?;
            let printed =
                host.run(&format!("causeway endpoint add {name} --netns {name} --create --label app={name}"))?;
            let address = printed.lines().find_map(|line| line.strip_prefix("address")).context("no address")?;
            add(name, host.path(&format!("/run/netns/{name}")), address.trim().parse()?)?;
        }
        Ok(Self(all))
    }

    pub(super) fn get(&self, name: &str) -> &Arc<Peer> {
        &self.0[name]
    }

    fn paths(&self, release: Release, features: Features) -> Result<Vec<Path>> {
        let at = |name| self.get(name).at(false, PORT).to_string();
        let out = if features == Features::Tunnel { Translated } else { Plain };
        let mut paths = vec![
            ("a pod of the same host", "client", at("near"), Plain),
            ("a pod of another host", "client", at("far"), Plain),
            ("a pod of another cluster", "client", at("remote"), Plain),
            ("a pod that policy allows", "client", at("db"), Plain),
            ("a host to a pod", "a1", at("far"), Plain),
            ("a Service", "client", "10.96.0.2:80".into(), Plain),
            ("a Service from a host", "a1", "10.96.0.2:80".into(), Plain),
            ("a global Service", "far", "10.96.0.3:80".into(), Plain),
            ("another host", "client", at("a2"), OnlyTcp),
            ("a Service on another host", "client", "10.96.0.1:443".into(), OnlyTcp),
            ("a node port of another host", "client", "192.168.50.32:30080".into(), Translated),
            ("a node port from outside", "out", "192.168.50.31:30080".into(), Translated),
            ("a load balancer from outside", "out", "203.0.113.2:80".into(), Translated),
            ("the outside", "client", at("out"), out),
            ("the outside through a second card", "near", "192.168.9.50:8080".into(), out),
            ("a stranger to the database", "stranger", at("db"), Forbidden),
            ("another cluster to the database", "remote", at("db"), Forbidden),
        ];
        if features == Features::Tunnel {
            paths.push(("an egress gateway", "client", at("partner"), Translated));
            paths.push(("the outside to a host", "out", at("a2"), Forbidden));
        }
        // These two differ between the releases.
        let is_0_2 = release == super::V0_2;
        let (second_card, not_listed) = if is_0_2 { (Forbidden, Plain) } else { (Translated, Forbidden) };
        paths.push((SECOND_CARD, "out", "192.168.9.31:30080".into(), second_card));
        paths.push((NOT_LISTED, "client", "203.0.113.2:80".into(), not_listed));
        let path = |(name, from, to, kind): (_, &str, String, _)| {
            Ok(Path { name, from: Arc::clone(self.get(from)), to: to.parse::<SocketAddr>()?, kind })
        };
        paths.into_iter().map(path).collect()
    }
}

pub(super) const SECOND_CARD: &str = "a node port at a second card";
pub(super) const NOT_LISTED: &str = "a load balancer from a pod that it does not list";
