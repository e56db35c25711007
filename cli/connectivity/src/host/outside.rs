//! A network outside the mesh: a network namespace that the host routes to, with two addresses of each family.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::{Result, ensure};
use ipnet::IpNet;
use netlink::{Namespace, Netlink, PeerSpec, Route, VethSpec};

/// The host's end of the link.
const DEVICE: &str = "cwtest_outside";

/// The addresses of a machine on the link, from the ranges for benchmarks (RFC 2544, RFC 5180). The host is number 1.
fn addresses(number: u8) -> [IpNet; 2] {
    let ipv6 = Ipv6Addr::new(0x2001, 2, 0, 0xff, 0, 0, 0, number.into());
    [IpNet::new_assert(Ipv4Addr::new(198, 19, 255, number).into(), 29), IpNet::new_assert(ipv6.into(), 125)]
}

/// Returns the first and the second addresses of the namespace, of the families that are used.
pub(super) fn create(name: &str, is_used: impl Fn(&IpAddr) -> bool) -> Result<(Vec<IpAddr>, Vec<IpAddr>)> {
    let [host, first, second] =
        [1, 2, 3].map(|number| addresses(number).into_iter().filter(|net| is_used(&net.addr())).collect::<Vec<_>>());
    let mut netlink = Netlink::open()?;
    for (_, taken) in netlink.addresses(None)? {
        let is_free = host.iter().all(|ours| !taken.contains(&ours.addr()) && !ours.contains(&taken.addr()));
        ensure!(is_free, "this host uses {taken}: name two other addresses with --external-ip and --external-other-ip");
    }
    let namespace = Namespace::create(name)?;
    let peer = PeerSpec { name: "eth0", namespace: Some(&namespace), ..PeerSpec::default() };
    netlink.create_veth(&VethSpec { host: PeerSpec { name: DEVICE, ..PeerSpec::default() }, peer })?;
    configure(&mut netlink, DEVICE, &host)?;
    namespace.enter(|| {
        let mut netlink = Netlink::open()?;
        let link = configure(&mut netlink, "eth0", &[&first[..], &second].concat())?;
        for (router, source) in host.iter().zip(&first) {
            let everywhere = IpNet::new_assert(router.addr(), 0).trunc();
            netlink
                .ensure_route(&Route { source: Some(source.addr()), ..Route::via(everywhere, link, router.addr()) })?;
        }
        anyhow::Ok(())
    })??;
    let ips = |nets: Vec<IpNet>| nets.iter().map(IpNet::addr).collect();
    Ok((ips(first), ips(second)))
}

fn configure(netlink: &mut Netlink, device: &str, addresses: &[IpNet]) -> Result<u32> {
    let link = netlink.link(device)?.index;
    netlink.set_up(link)?;
    addresses.iter().try_for_each(|address| netlink.ensure_address(link, *address))?;
    Ok(link)
}

pub(super) fn remove(name: &str) -> Result<()> {
    Netlink::open()?.delete_link_if_exists(DEVICE)?;
    Ok(Namespace::delete_if_exists(name).map(drop)?)
}
