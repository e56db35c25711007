//! Creates, configures and removes a pod's pair of devices.

use std::net::IpAddr;
use std::path::Path;

use ipnet::IpNet;
use netlink::{Mac, Namespace, Netlink, PeerSpec, Route, VethSpec, write_sysctl_if_exists};

use crate::attachment::Attachment;
use crate::error::Error;
use crate::network;

/// A pod's veth pair.
pub(crate) struct Pair {
    pub(crate) host_ifname: String,
    pub(crate) host_index: u32,
    pub(crate) host_mac: Mac,
    pub(crate) mac: Mac,
}

/// An address of the pod, and the gateway of its default route.
pub(crate) struct Address {
    pub(crate) ip: IpAddr,
    pub(crate) gateway: IpAddr,
}

/// Returns the name of the pod's interface on the host: `lxc` and twelve hexadecimal digits, a hash of the attachment.
/// Every call about an attachment gets the same name.
pub(crate) fn host_ifname(attachment: &Attachment) -> String {
    // FNV-1a is enough: names need not be secret, and among the pods of a node a collision of 48 bits is very unlikely.
    // It would not be noticed: `create` replaces the link that has the name.
    let bytes = attachment.container_id.bytes().chain([0]).chain(attachment.ifname.bytes());
    let hash = bytes
        .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3));
    format!("lxc{:012x}", hash & 0xffff_ffff_ffff)
}

/// Creates the pair, with the pod's end in `netns` and both ends down. Replaces the pair of an unfinished earlier call.
pub(crate) fn create(
    attachment: &Attachment,
    network: &str,
    netns: &Path,
    mtu: u32,
    sizes: netlink::BigTcp,
    is_netkit: bool,
) -> Result<Pair, Error> {
    let (host_ifname, ifname) = (host_ifname(attachment), &*attachment.ifname);
    let failed = |what: String| move |source| Error::Network { what, source };
    let namespace = Namespace::open_path(netns).map_err(failed(format!("open the sandbox {}", netns.display())))?;
    let mut netlink = Netlink::open().map_err(failed("reach the kernel's routing tables".to_owned()))?;
    let what = || format!("make the pair {host_ifname} and {ifname}");
    netlink.delete_link_if_exists(&host_ifname).map_err(failed(what()))?;
    // Set both MAC addresses explicitly, so that udev does not change them: the pod and the agent are told both.
    let (host_mac, mac) = (Mac::random(), Mac::random());
    let host = PeerSpec { name: &host_ifname, mac: Some(host_mac), mtu: Some(mtu), namespace: None };
    let peer = PeerSpec { name: ifname, mac: Some(mac), mtu: Some(mtu), namespace: Some(&namespace) };
    let create = if is_netkit { Netlink::create_netkit } else { Netlink::create_veth };
    create(&mut netlink, &VethSpec { host, peer }).map_err(failed(what()))?;
    let host_index = netlink.link(&host_ifname).map_err(failed(what()))?.index;
    if sizes.is_on() {
        let enlarge = |netlink: &mut Netlink, name| netlink.link(name).and_then(|end| netlink.set_big_tcp(&end, sizes));
        enlarge(&mut netlink, &host_ifname).map_err(failed(what()))?;
        in_namespace(&namespace, |netlink| enlarge(netlink, ifname)).map_err(failed(what()))?;
    }
    if let Some(label) = network::label(network, attachment) {
        netlink.set_alias(host_index, &label).map_err(failed(what()))?;
    }
    Ok(Pair { host_ifname, host_index, host_mac, mac })
}

/// Sets up the pod's end: addresses, the gateway as a permanent neighbour, and routes through it.
pub(crate) fn configure(
    netns: &Path,
    ifname: &str,
    pair: &Pair,
    addresses: &[Address],
    route_mtu: u32,
) -> Result<(), Error> {
    let failed = |source| Error::Network { what: format!("set up {ifname} in {}", netns.display()), source };
    let namespace = Namespace::open_path(netns).map_err(failed)?;
    in_namespace(&namespace, |netlink| {
        let ipv6 = |name: &str| format!("net/ipv6/conf/{ifname}/{name}");
        if addresses.iter().any(|address| address.ip.is_ipv6()) {
            // Container runtimes disable IPv6 in sandboxes that do not ask for it.
            write_sysctl_if_exists(&ipv6("disable_ipv6"), "0")?;
            write_sysctl_if_exists(&ipv6("accept_ra"), "0")?;
        } else {
            // The datapath drops this pod's IPv6 packets. With IPv6 off, programs fail at once instead of timing out.
            write_sysctl_if_exists(&ipv6("disable_ipv6"), "1")?;
        }
        let link = netlink.link(ifname)?.index;
        netlink.set_up(link)?;
        for Address { ip, gateway } in addresses {
            netlink.ensure_address(link, host_net(*ip))?;
            netlink.ensure_neighbour(link, *gateway, pair.host_mac)?;
            netlink.ensure_route(&Route::on_link(host_net(*gateway), link))?;
            let all = if ip.is_ipv4() { IpAddr::from([0u8; 4]) } else { IpAddr::from([0u8; 16]) };
            let everything = IpNet::new_assert(all, 0);
            netlink.ensure_route(&Route { mtu: Some(route_mtu), ..Route::via(everything, link, *gateway) })?;
        }
        Ok(())
    })
    .map_err(failed)
}

/// Sets the host's end up. From now on the pod can send and receive.
pub(crate) fn open(pair: &Pair) -> Result<(), Error> {
    let failed = |source| Error::Network { what: format!("open {}", pair.host_ifname), source };
    Netlink::open().and_then(|mut netlink| netlink.set_up(pair.host_index)).map_err(failed)
}

/// Removes the pair, if it exists.
pub(crate) fn remove(host_ifname: &str) -> Result<(), Error> {
    let failed = |source| Error::Network { what: format!("remove {host_ifname}"), source };
    Netlink::open().and_then(|mut netlink| netlink.delete_link_if_exists(host_ifname)).map(|_| ()).map_err(failed)
}

/// Lists the addresses of the pod's interface.
pub(crate) fn addresses(netns: &Path, ifname: &str) -> Result<Vec<IpAddr>, Error> {
    let failed = |source| Error::Network { what: format!("look at {ifname} in {}", netns.display()), source };
    let namespace = Namespace::open_path(netns).map_err(failed)?;
    in_namespace(&namespace, |netlink| {
        let link = netlink.link(ifname)?.index;
        Ok(netlink.addresses(Some(link))?.into_iter().map(|(_, net)| net.addr()).collect())
    })
    .map_err(failed)
}

fn host_net(ip: IpAddr) -> IpNet {
    IpNet::from(ip)
}

pub(crate) fn in_namespace<T: Send>(
    namespace: &Namespace,
    work: impl FnOnce(&mut Netlink) -> netlink::Result<T> + Send,
) -> netlink::Result<T> {
    namespace.enter(|| work(&mut Netlink::open()?))?
}

#[cfg(test)]
mod tests;
