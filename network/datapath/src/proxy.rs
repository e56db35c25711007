//! What the kernel needs to hand packets to the DNS proxy and to Envoy: ports, a routing rule, a parameter, and rules for netfilter.

use crate::{
    Config, Error, dump,
    kernel::{KernelError, Pinned},
    load::set_cell,
    pins::NET_DEVICE,
};
use ebpf_abi::{ConfigCell, Mark, PROXY_LOWEST_PORT};
use ipnet::{Ipv4Net, Ipv6Net};
use model::{Direction, NumericIdentity, PortPrefix, PortProto, Protocol};
use netlink::{MarkRules, Netlink, write_sysctl};
use statedb::{Changes, Reader};
use std::{collections::BTreeMap, ops::RangeInclusive, path::Path};
use tables::{PolicyKey, PolicyMapRow, PolicyVerdict};

pub use ebpf_abi::{CONFIG_PORTS, LISTENER_PORTS};

/// The mark by which the programs know the DNS proxy's sockets and packets.
pub const MARK: u32 = Mark::PROXY.0;
/// The marks of the connections to backends: of the listeners of CiliumEnvoyConfigs, and of those that a rule names.
pub const UPSTREAM_MARKS: [u32; 2] = [Mark::UPSTREAM.0, Mark::UPSTREAM_OF_RULE.0];
/// The ports from which the DNS proxy may ask servers.
pub const SOURCE_PORTS: RangeInclusive<u16> = PROXY_LOWEST_PORT..=u16::MAX;

const _: () =
    assert!(model::ENVOYS_OWN_PORTS.start == LISTENER_PORTS.start && model::ENVOYS_OWN_PORTS.end == CONFIG_PORTS.end);
/// Our table of nftables.
pub(crate) const TABLE: &str = "causeway_proxy";

/// Keeps the routing rule. It is added with the first rule for layer 7, because it and the parameter make the host's route
/// lookups slower.
pub(crate) struct RoutingRule {
    /// `None` once a policy row has needed Envoy.
    rows: Option<Changes<PolicyMapRow>>,
    is_needed: bool,
    is_in_place: bool,
}

/// Tells the programs at which port of the loopback addresses the DNS proxy listens.
///
/// # Errors
/// [`Error::CheckPin`] if the datapath has not been started.
pub fn set_port(bpf_root: &Path, port: u16) -> Result<(), Error> {
    set_cell(bpf_root, ConfigCell::DnsProxyPort, port.into())
}

/// The marks of a listener of Envoy, and of its connections to servers.
#[must_use]
pub fn marks(direction: Direction, port: u16) -> [u32; 2] {
    let is_egress = direction == Direction::Egress;
    [Mark::listener(is_egress, port).0, if is_egress { Mark::PROXY.0 } else { Mark::ADMITTED.0 }]
}

/// The kernel's policy rows that lead to Envoy, with the ports of their listeners.
///
/// # Errors
/// If the maps cannot be read.
pub fn listener_ports(bpf_root: &Path) -> Result<BTreeMap<PolicyKey, u16>, KernelError> {
    let entry = |row: dump::PolicyDump| {
        let port = PortPrefix::new(PortProto::new(row.port, Protocol::Tcp), row.l4_prefix.checked_sub(8)?);
        let [set, remote] = [row.set, row.identity].map(NumericIdentity::new);
        Some((PolicyKey { set, direction: row.direction, remote, port }, row.listener?))
    };
    Ok(dump::policy(&mut Pinned::new(bpf_root), None)?.into_iter().filter_map(entry).collect())
}

// === impl RoutingRule ===

impl RoutingRule {
    pub(crate) fn new(policy: &Reader<PolicyMapRow>) -> Self {
        Self { rows: Some(policy.changes()), is_needed: false, is_in_place: false }
    }

    /// Adds the rule if it is needed and may be missing.
    pub(crate) fn ensure(&mut self, config: &Config) -> Result<(), Error> {
        // Listeners of CiliumEnvoyConfigs take the addresses of pods, too.
        if config.envoy_config && self.rows.take().is_some() {
            self.is_needed = true;
        }
        for change in self.rows.as_mut().map(Changes::drain).unwrap_or_default() {
            self.is_needed |= change.row().verdict.is_redirect();
            if change.row().verdict == PolicyVerdict::Http {
                (self.rows, self.is_in_place) = (None, false);
            }
        }
        if !self.is_needed || self.is_in_place {
            return Ok(());
        }
        // Otherwise the stack finds the proxy's socket for a server's answer before it routes it, and then refuses to forward
        // it to the program that would hand it over. The parameter applies to IPv6 too.
        write_sysctl("net/ipv4/ip_early_demux", "0").map_err(Error::Sysctl)?;
        let mut netlink = Netlink::open().map_err(Error::Routes)?;
        let families = [
            config.router_ipv4.map(|_| Ipv4Net::default().into()),
            config.router_ipv6.map(|_| Ipv6Net::default().into()),
        ];
        for all in families.into_iter().flatten() {
            netlink.ensure_local_delivery(NET_DEVICE, all).map_err(Error::Routes)?;
        }
        if self.rows.is_none() {
            set_netfilter_rules();
        }
        self.is_in_place = true;
        Ok(())
    }

    /// Somebody may have removed the rule.
    pub(crate) fn compare_next(&mut self) {
        self.is_in_place = false;
    }

    /// Returns when the rule may have become needed.
    pub(crate) async fn wait(&mut self) {
        match &mut self.rows {
            Some(rows) => rows.wait().await,
            None => std::future::pending().await,
        }
    }
}

/// A node whose netfilter translates nothing works without them, so a kernel without nftables is no error.
fn set_netfilter_rules() {
    let rules = MarkRules { table: TABLE };
    if let Err(error) = rules.set_untracked(Mark::UNTRACKED.0, Mark::UNTRACKED_MASK) {
        let error = runtime::chain(&error);
        tracing::warn!(error, "connections that kube-proxy translates will not reach ports with HTTP rules");
    } else if let Err(error) = rules.set_hidden(Mark::LISTENER.0, Mark::LISTENER_MASK, LISTENER_PORTS, NET_DEVICE) {
        let error = runtime::chain(&error);
        tracing::warn!(error, "Envoy's listeners accept connections to their own ports, and only then close them");
    }
}
