//! The hosts and pods of the scene, and the ways between them.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use testbed::http;

use super::features::Features;
use crate::hosts::{Host, Hosts};
use crate::traffic::peer::{PORT, Peer};
use crate::upgrade::probes::Kind::{self, Forbidden, Http, OnlyTcp, Plain, Translated};
use crate::upgrade::probes::Path;
use crate::upgrade::release::{Release, V0_2};

/// Those whose names begin with `a` are of the cluster alpha, and `b1` is beta.
pub(super) const HOSTS: [(&str, u8); 9] = [
    ("a1", 31),
    ("a2", 32),
    ("a3", 33),
    ("a4", 34),
    ("b1", 41),
    ("out", 50),
    ("partner", 51),
    ("neighbor", 52),
    ("router", 53),
];
pub(super) const OUTSIDE: [&str; 4] = ["out", "partner", "neighbor", "router"];
pub(super) const PODS: [(&str, &str); 13] = [
    ("a1", "client"),
    ("a1", "near"),
    ("a1", "stranger"),
    ("a1", "asker"),
    ("a1", "late"),
    ("a2", "far"),
    ("a2", "db"),
    ("a2", "plain"),
    ("a2", "vault"),
    ("a2", "web"),
    ("a2", "later"),
    ("b1", "remote"),
    ("b1", "last"),
];

pub(super) const SECOND_CARD: &str = "a node port at a second card";
pub(super) const THROUGH_SECOND_CARD: &str = "the outside through a second card";
pub(super) const NOT_LISTED: &str = "a load balancer from a pod that it does not list";

/// Hosts and pods by name.
pub(super) struct Peers(BTreeMap<&'static str, Arc<Peer>>);

impl Peers {
    /// Adds the pods, and starts a server in each pod and host.
    pub(super) fn start(hosts: &Hosts) -> Result<Self> {
        let mut all = BTreeMap::new();
        let mut add = |name, netns: PathBuf, ips| {
            all.insert(name, Arc::new(Peer::start(name, &netns.to_string_lossy(), ips)?));
            anyhow::Ok(())
        };
        for (name, _) in HOSTS {
            let host = hosts.host(name)?;
            add(name, host.path("/proc/1/ns/net"), addresses(host, "")?)?;
        }
        for (host, name) in PODS {
            let host = hosts.host(host)?;
            host.run(&format!("causeway endpoint add {name} --netns {name} --create --label app={name}"))?;
            add(name, host.path(&format!("/run/netns/{name}")), addresses(host, &format!("-netns {name}"))?)?;
        }
        Ok(Self(all))
    }

    pub(super) fn get(&self, name: &str) -> &Arc<Peer> {
        &self.0[name]
    }

    /// No client has two paths to one server. It may take one port for both, and the earlier releases then mix up the replies.
    pub(super) fn paths(&self, release: Release, features: Features) -> Result<Vec<Path>> {
        let at = |name| self.get(name).at(false, PORT).to_string();
        let at6 = |name| self.get(name).at(true, PORT).to_string();
        let out = if features == Features::Tunnel { Translated } else { Plain };
        let mut paths: Vec<(&str, &str, String, Kind)> = vec![
            ("a pod of the same host", "client", at("near"), Plain),
            ("a pod of another host", "client", at("plain"), Plain),
            ("a pod of another cluster", "client", at("remote"), Plain),
            ("a pod of another cluster by IPv6", "client", at6("remote"), Plain),
            ("a pod that policy allows", "client", at("db"), Plain),
            ("a host to a pod", "a1", at("plain"), Plain),
            ("a Service", "client", "10.96.0.2:80".into(), Plain),
            ("a Service by IPv6", "client", "[fd96::2]:80".into(), Plain),
            ("a Service from a host", "a1", "10.96.0.2:80".into(), Translated),
            ("a global Service", "far", "10.96.0.3:80".into(), Plain),
            ("another host", "client", at("a2"), OnlyTcp),
            ("a Service on another host", "client", "10.96.0.1:443".into(), OnlyTcp),
            ("a node port of another host", "near", "192.168.50.32:30080".into(), Translated),
            ("a node port from outside", "partner", "192.168.50.31:30080".into(), Translated),
            ("a node port from outside by IPv6", "partner", "[fd50::31]:30080".into(), Translated),
            ("a load balancer from outside", "out", "203.0.113.2:80".into(), Translated),
            ("an announced address", "neighbor", "192.168.50.200:80".into(), Translated),
            ("the outside", "client", at("out"), out),
            ("the outside by IPv6", "client", at6("out"), out),
            (THROUGH_SECOND_CARD, "near", "192.168.9.50:8080".into(), out),
            ("a DNS name", "asker", at("out"), out),
            ("an address without a DNS name", "asker", at("neighbor"), Forbidden),
            ("a stranger to the database", "stranger", at("db"), Forbidden),
            ("a stranger to the database by IPv6", "stranger", at6("db"), Forbidden),
            ("another cluster to the database", "remote", at("db"), Forbidden),
            ("a load balancer from a host that it does not list", "partner", "203.0.113.2:80".into(), Forbidden),
            (SECOND_CARD, "out", "192.168.9.31:30080".into(), if release == V0_2 { Forbidden } else { Translated }),
            (NOT_LISTED, "stranger", "203.0.113.2:80".into(), if release == V0_2 { Plain } else { Forbidden }),
        ];
        if features == Features::Tunnel {
            paths.push(("an egress gateway", "client", at("partner"), Translated));
            paths.push(("the outside to a host", "out", at("a2"), Forbidden));
        }
        if release != V0_2 {
            let web = self.get("web").at(false, http::PORT).to_string();
            paths.extend(match features {
                Features::Tunnel => vec![
                    ("a pod that demands a proof", "client", at("vault"), Plain),
                    ("an HTTP rule", "client", web.clone(), Http(403)),
                    ("a stranger to an HTTP rule", "stranger", web, Forbidden),
                    ("an Ingress", "neighbor", "192.168.50.201:80".into(), Http(404)),
                ],
                Features::Native => vec![
                    ("an address that BGP advertises", "router", "198.51.100.1:80".into(), Translated),
                    ("a local redirect", "stranger", "192.0.2.10:80".into(), Plain),
                    ("a Gateway", "neighbor", "192.168.50.202:80".into(), Translated),
                ],
            });
        }
        let paths = paths.into_iter();
        paths
            .map(|(name, from, to, kind)| Ok(Path::new(name, self.get(from), to.parse::<SocketAddr>()?, kind)))
            .collect()
    }
}

/// The two addresses of `eth0`. `options` are those of `ip`.
fn addresses(host: &Host, options: &str) -> Result<[IpAddr; 2]> {
    let printed = host.run(&format!("ip {options} -brief address show dev eth0 scope global"))?;
    let found: Vec<IpAddr> = printed.split([' ', '/']).filter_map(|word| word.parse().ok()).collect();
    found.try_into().ok().with_context(|| format!("on {}, not both families: {printed}", host.name))
}
