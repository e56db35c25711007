//! A router that speaks BGP, with a client behind it. What it has learnt is read from its kernel.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ipnet::IpNet;
use netlink::{Namespace, TableRoute};

use crate::network::in_namespace;
use crate::{Mesh, Process, run, wait_until};

/// Keeps the kernel's routes equal to GoBGP's. Debian's GoBGP cannot talk to Debian's zebra.
const COPY_TO_KERNEL: &str = r#"touch /run/old; while sleep 0.1; do
    { gobgp global rib -a ipv4 && gobgp global rib -a ipv6; } >/run/rib 2>/dev/null || continue
    awk 'sub(/^S?\*>?/, "") { hops[$1] = hops[$1] " nexthop via " $2 } END { for (to in hops) print to hops[to] }' /run/rib >/run/new
    cmp -s /run/old /run/new || {
        awk 'FILENAME ~ /new/ { kept[$1]; print "route replace " $0; next } !($1 in kept) { print "route del " $1 }' /run/new /run/old |
            while read -r line; do ip $line || true; done
        mv /run/new /run/old
    }
done"#;

/// The program of a router.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Daemon {
    Bird,
    /// BIRD after a graceful restart.
    BirdAgain,
    Frr,
    GoBgp,
}

/// Dropping it ends its daemon, and deletes both namespaces.
pub struct Router {
    pub netns: String,
    /// The namespace of its client, which has the address 9 in [`Self::network`].
    pub client: String,
    number: u8,
    process: Option<Process>,
}

impl Router {
    /// Makes the namespaces. The router has no link to a node yet.
    ///
    /// # Errors
    ///
    /// When the kernel refuses, as below.
    pub fn new(mesh: &mut Mesh, number: u8) -> Result<Self> {
        let (netns, client) = (mesh.sandbox(&format!("bgp{number}"))?, mesh.sandbox(&format!("behind{number}"))?);
        let router = Self { netns, client, number, process: None };
        router.run(&format!(
            "sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv6.conf.default.accept_dad=0
             sysctl -qw net.ipv4.fib_multipath_hash_policy=1 net.ipv6.fib_multipath_hash_policy=1
             ip link add name lan up type veth peer name lan netns {client}
             ip address add 198.18.{number}.1/24 dev lan; ip address add fd18:{number}::1/64 dev lan
             nsenter --net=/run/netns/{client} sh -ec 'sysctl -qw net.ipv6.conf.lan.accept_dad=0; ip link set lan up
                 ip address add 198.18.{number}.9/24 dev lan; ip address add fd18:{number}::9/64 dev lan
                 ip route add default via 198.18.{number}.1; ip route add default via fd18:{number}::1'",
            client = router.client
        ))?;
        Ok(router)
    }

    /// The network of its client.
    pub fn network(&self, ipv6: bool) -> IpNet {
        let number = self.number;
        if ipv6 {
            IpNet::new_assert([0xfd18, number.into(), 0, 0, 0, 0, 0, 0u16].into(), 64)
        } else {
            IpNet::new_assert([198, 18, number, 0].into(), 24)
        }
    }

    /// Joins the network that all nodes share, and returns its addresses there.
    ///
    /// # Errors
    ///
    /// As above.
    pub fn join(&self, mesh: &Mesh) -> Result<[IpAddr; 2]> {
        let (underlay, last) = (&mesh.plan.underlay, 250 + self.number);
        let ips = [format!("192.168.240.{last}"), format!("fd00:240::{last}")];
        self.run(&format!(
            "ip link add name eth0 up type veth peer name bgp{last} netns {underlay}
             ip -n {underlay} link set bgp{last} master mesh up
             ip address add {}/24 dev eth0; ip address add {}/64 dev eth0",
            ips[0], ips[1]
        ))?;
        Ok([ips[0].parse()?, ips[1].parse()?])
    }

    /// Makes a link to a namespace, which is `bgpN` at both ends. With addresses, the router has 1 and the other end 2 in
    /// 172.30.N.0/24 and fd30:N::/64.
    ///
    /// # Errors
    ///
    /// As above.
    pub fn link(&self, netns: &str, number: u8, has_addresses: bool) -> Result<()> {
        self.run(&format!("ip link add name bgp{number} type veth peer name bgp{number} netns {netns}"))?;
        for (netns, last) in [(&*self.netns, 1), (netns, 2)] {
            let mut script = format!("sysctl -qw net.ipv6.conf.bgp{number}.accept_dad=0; ip link set bgp{number} up");
            if has_addresses {
                script += &format!(
                    "; ip address add 172.30.{number}.{last}/24 dev bgp{number}; ip address add fd30:{number}::{last}/64 dev bgp{number}"
                );
            }
            run(netns, &["sh", "-ec", &script])?;
        }
        Ok(())
    }

    /// Silently drops all packets of a device, in both directions; `false` ends that.
    ///
    /// # Errors
    ///
    /// As above.
    pub fn set_cut(&self, device: &str, is_cut: bool) -> Result<()> {
        // nftables has no hook for egress before Linux 5.16.
        let script = if is_cut {
            let chain = format!("chain in {{ type filter hook ingress device {device} priority 0; drop; }};");
            format!("nft 'table netdev {device} {{ {chain} }}'; tc qdisc add dev {device} root pfifo limit 0")
        } else {
            format!("nft delete table netdev {device}; tc qdisc del dev {device} root")
        };
        run(&self.netns, &["sh", "-ec", &script]).map(drop)
    }

    /// Starts a daemon, after it has killed the one that runs.
    ///
    /// # Errors
    ///
    /// When the daemon is not installed.
    pub fn start(&mut self, mesh: &mut Mesh, daemon: Daemon, config: &str) -> Result<()> {
        self.kill()?;
        let file = mesh.plan.dir.join(format!("router{}.conf", self.number));
        std::fs::write(&file, config)?;
        let zebra = "/usr/lib/frr/zebra -f /dev/null -P 0 -r --log stdout & until [ -S /run/frr/zserv.api ]; do sleep 0.05; done";
        let (program, script) = match daemon {
            Daemon::Bird => ("/usr/sbin/bird", "exec bird -f -s /run/bird -c /run/conf".to_owned()),
            Daemon::BirdAgain => ("/usr/sbin/bird", "exec bird -R -f -s /run/bird -c /run/conf".to_owned()),
            Daemon::Frr => (
                "/usr/lib/frr/bgpd",
                format!(
                    "{zebra}; sed '/^router bgp/,$d' /run/conf >/run/bfd; sed -n '/^router bgp/,$p' /run/conf >/run/bgp
                     /usr/lib/frr/bfdd -P 0 -f /run/bfd & exec /usr/lib/frr/bgpd -P 0 --log stdout -f /run/bgp"
                ),
            ),
            Daemon::GoBgp => (
                "/usr/bin/gobgpd",
                format!(
                    "{COPY_TO_KERNEL} & exec gobgpd --pprof-disable --api-hosts 127.0.0.1:50051 -t toml -f /run/conf"
                ),
            ),
        };
        ensure!(std::path::Path::new(program).exists(), "{program} is missing: install bird2, frr and gobgpd");
        // Its sockets are in a /run of its own, and its processes end together.
        let script = format!(
            "exec 3<\"$0\"; mount -t tmpfs tmpfs /run; mkdir -m 777 /run/frr; umask 22; cat <&3 >/run/conf; {script}"
        );
        let words = [
            "unshare",
            "--mount",
            "--pid",
            "--fork",
            "--kill-child",
            "sh",
            "-ec",
            &script,
            &file.display().to_string(),
        ];
        self.process =
            Some(mesh.spawn("router", &self.netns, &file.with_extension("log"), &words.map(str::to_owned))?);
        Ok(())
    }

    /// Kills the daemon. The routes stay in the kernel.
    ///
    /// # Errors
    ///
    /// When it does not end.
    pub fn kill(&mut self) -> Result<()> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        process.kill()?;
        wait_until("the router's port is free", Duration::from_secs(10), || {
            ensure!(self.run("ss -Hltn sport = :179")?.is_empty());
            Ok(())
        })
    }

    /// Runs a script in the router's network.
    ///
    /// # Errors
    ///
    /// When it fails.
    pub fn run(&self, script: &str) -> Result<String> {
        run(&self.netns, &["sh", "-ec", script])
    }

    /// Gives BIRD a command.
    ///
    /// # Errors
    ///
    /// When it does not run.
    pub fn birdc(&self, command: &str) -> Result<String> {
        let pid = self.process.as_ref().context("no daemon runs")?.pid();
        self.run(&format!("birdc -s /proc/{pid}/root/run/bird {command}"))
    }

    /// Waits until the kernel has this many next hops for a prefix, and returns them.
    ///
    /// # Errors
    ///
    /// With the daemon's log, if it has not.
    pub fn expect(&self, prefix: IpNet, count: usize, within: Duration) -> Result<BTreeSet<IpAddr>> {
        let found = wait_until(&format!("{} has {count} next hops for {prefix}", self.netns), within, || {
            let hops = next_hops(&self.netns, prefix)?;
            ensure!(hops.len() == count, "it has {hops:?}");
            Ok(hops)
        });
        found.with_context(|| {
            let log = self.process.as_ref().and_then(|it| std::fs::read_to_string(it.log()).ok()).unwrap_or_default();
            log.lines().rev().take(15).collect::<Vec<_>>().join("\n")
        })
    }
}

/// The routers through which the main table of a namespace leads to exactly this prefix.
///
/// # Errors
///
/// When the namespace is gone.
pub fn next_hops(netns: &str, prefix: IpNet) -> Result<BTreeSet<IpAddr>> {
    let routes = in_namespace(&Namespace::open(netns)?, |netlink| netlink.routes_of_all_tables())?;
    Ok(routes
        .iter()
        .filter(|it| it.table == TableRoute::MAIN && it.route.destination == prefix)
        .filter_map(|it| it.route.via)
        .collect())
}

impl Drop for Router {
    fn drop(&mut self) {
        let _ = self.kill();
        let _ = [&self.netns, &self.client].map(|name| Namespace::delete_if_exists(name));
    }
}
