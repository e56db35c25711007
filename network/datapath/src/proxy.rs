//! What the kernel needs to hand packets to the DNS proxy: the proxy's port, a routing rule and a parameter.

use crate::{Config, Error, load::set_cell, pins::NET_DEVICE};
use ebpf_abi::{ConfigCell, Mark, PROXY_LOWEST_PORT};
use ipnet::{Ipv4Net, Ipv6Net};
use netlink::{Netlink, write_sysctl};
use statedb::{Changes, Reader};
use std::{ops::RangeInclusive, path::Path};
use tables::{PolicyMapRow, PolicyVerdict};

/// The mark by which the programs know the proxy's sockets and packets.
pub const MARK: u32 = Mark::PROXY.0;
/// The ports from which the proxy may ask servers.
pub const SOURCE_PORTS: RangeInclusive<u16> = PROXY_LOWEST_PORT..=u16::MAX;

/// Keeps the routing rule. It is added with the first DNS rule, because it and the parameter make the host's route lookups
/// slower.
pub(crate) struct RoutingRule {
    /// `None` once a policy row has needed the proxy.
    rows: Option<Changes<PolicyMapRow>>,
    is_in_place: bool,
}

/// Tells the programs at which port of the loopback addresses the proxy listens.
///
/// # Errors
/// [`Error::CheckPin`] if the datapath has not been started.
pub fn set_port(bpf_root: &Path, port: u16) -> Result<(), Error> {
    set_cell(bpf_root, ConfigCell::DnsProxyPort, port.into())
}

// === impl RoutingRule ===

impl RoutingRule {
    pub(crate) fn new(policy: &Reader<PolicyMapRow>) -> Self {
        Self { rows: Some(policy.changes()), is_in_place: false }
    }

    /// Adds the rule if it is needed and may be missing.
    pub(crate) fn ensure(&mut self, config: &Config) -> Result<(), Error> {
        self.rows.take_if(|rows| rows.drain().iter().any(|change| change.row().verdict == PolicyVerdict::Dns));
        if self.rows.is_some() || self.is_in_place {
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
