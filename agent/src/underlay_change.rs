//! Notices when the node's address or its device's MTU changes. The agent then starts over, in the same process.
//!
//! Keys, programs, listeners and every connection to a store depend on them, and traffic goes on during a start.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::net::IpAddr;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use netlink::{Link, Netlink};

use crate::{Args, node};

/// A change counts when it is seen twice in a row.
const EVERY: Duration = Duration::from_secs(2);

/// What the agent started with.
pub(crate) struct Underlay {
    device: Link,
    follows_mtu: bool,
    node_ips: Vec<IpAddr>,
    /// None of these replaces an address that is lost: they have other purposes.
    present: BTreeSet<IpAddr>,
}

/// The node's addresses from now on; none if they stay.
#[derive(Default, PartialEq)]
pub(crate) struct Change(Vec<IpAddr>);

impl Underlay {
    pub(crate) fn read(args: &Args, netlink: &mut Netlink) -> Result<Self> {
        Ok(Self {
            device: node::underlay(args, netlink)?,
            follows_mtu: args.traffic.routing.mtu == 0,
            node_ips: args.ipv4_node.map(IpAddr::V4).into_iter().chain(args.ipv6_node.map(IpAddr::V6)).collect(),
            present: addresses(netlink)?,
        })
    }

    pub(crate) async fn changed(&self) -> Change {
        let mut last = None;
        loop {
            runtime::sleep(EVERY).await;
            // The device may be gone for a moment.
            match self.look().ok().flatten() {
                Some(change) if last.as_ref() == Some(&change) => return change,
                seen => last = seen,
            }
        }
    }

    fn look(&self) -> Result<Option<Change>> {
        let mut netlink = Netlink::open()?;
        let (device, present) = (netlink.link(&self.device.name)?, addresses(&mut netlink)?);
        let mut ips = self.node_ips.clone();
        for lost in ips.iter_mut().filter(|ip| self.present.contains(ip) && !present.contains(ip)) {
            let is_new =
                |ip: &IpAddr| ip.is_ipv4() == lost.is_ipv4() && !self.present.contains(ip) && !is_link_local(*ip);
            // Without a successor, an agent could not start.
            let Some(new) = netlink.lasting_addresses(device.index)?.into_iter().find(is_new) else { return Ok(None) };
            *lost = new;
        }
        Ok((ips != self.node_ips || (self.follows_mtu && device.mtu != self.device.mtu)).then_some(Change(ips)))
    }
}

impl Change {
    /// Replaces this process by a new agent. Returns only if that fails.
    pub(crate) fn start_over(&self) -> anyhow::Error {
        let flag = |ip: &IpAddr| if ip.is_ipv4() { "--ipv4-node=" } else { "--ipv6-node=" };
        let is_replaced = |word: &OsString| self.0.iter().any(|ip| word.to_string_lossy().starts_with(flag(ip)));
        let mut words = std::env::args_os().filter(|word| !is_replaced(word));
        // The file is gone if a package has replaced it.
        let program =
            std::env::current_exe().ok().filter(|path| path.exists()).unwrap_or_else(|| "/proc/self/exe".into());
        let mut command = Command::new(program);
        command
            .arg0(words.next().unwrap_or_default())
            .args(words)
            .args(self.0.iter().map(|ip| format!("{}{ip}", flag(ip))));
        anyhow::Error::new(command.exec()).context("start the agent again")
    }
}

fn addresses(netlink: &mut Netlink) -> Result<BTreeSet<IpAddr>> {
    Ok(netlink.addresses(None)?.into_iter().map(|(_, net)| net.addr()).collect())
}

fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}
