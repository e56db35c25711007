//! Follows all addresses of this node: those of further network cards, of bridges such as docker0, and broadcast
//! addresses. Policy treats them as the host and not as the world.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use netlink::Netlink;
use runtime::Tasks;
use tokio::sync::watch;

/// Time between two reads. Devices change rarely, and a read takes less than 1 ms.
const EVERY: Duration = Duration::from_secs(5);

/// On this device, kube-proxy in ipvs mode keeps the addresses of Services, which are not the host's.
const SERVICES: &str = "kube-ipvs0";

/// Every node port needs a frontend at each floating address, and a node may hold those of many load balancers.
const MAX_FLOATING: usize = 32;

/// Channels with the current addresses.
pub(crate) struct LocalAddresses {
    pub(crate) all: watch::Receiver<BTreeSet<IpAddr>>,
    /// Further addresses of the devices that have the node's own, such as those of keepalived and kube-vip.
    pub(crate) floating: watch::Receiver<Vec<IpAddr>>,
}

/// Reads the addresses now and then regularly. `own` are those in the node's record.
pub(crate) fn follow(tasks: &Tasks, own: Vec<IpAddr>) -> LocalAddresses {
    let ((all, all_receiver), (floating, floating_receiver)) =
        (watch::channel(BTreeSet::new()), watch::channel(Vec::new()));
    let mut failed = false;
    let mut update = move || match read() {
        Ok(nets) => {
            failed = false;
            publish(&all, nets.iter().flat_map(|(_, net)| answered(*net)).collect());
            publish(&floating, beside(&own, &nets));
        }
        // Keep the known addresses, and log only the first failure in a row.
        Err(error) if !std::mem::replace(&mut failed, true) => {
            tracing::warn!(%error, "cannot read the addresses of this node: policy may not treat all of them as host");
        }
        Err(_) => {}
    };
    update();
    tasks.spawn("local-addresses", async move {
        loop {
            runtime::sleep(EVERY).await;
            update();
        }
    });
    LocalAddresses { all: all_receiver, floating: floating_receiver }
}

fn publish<T: PartialEq>(channel: &watch::Sender<T>, now: T) {
    channel.send_if_modified(|known| std::mem::replace(known, now) != *known);
}

/// The addresses, each with the index of its device.
fn read() -> Result<Vec<(u32, IpNet)>, netlink::Error> {
    let mut netlink = Netlink::open()?;
    let services = netlink.find_link(SERVICES)?.map(|link| link.index);
    Ok(netlink.addresses(None)?.into_iter().filter(|(link, _)| Some(*link) != services).collect())
}

/// The other addresses of the devices that have one of `own`.
fn beside(own: &[IpAddr], nets: &[(u32, IpNet)]) -> Vec<IpAddr> {
    let devices: BTreeSet<u32> = nets.iter().filter(|(_, net)| own.contains(&net.addr())).map(|(at, _)| *at).collect();
    let ips = nets.iter().filter(|(at, _)| devices.contains(at)).filter_map(|(_, net)| answered(*net).first().copied());
    ips.filter(|ip| !own.contains(ip)).take(MAX_FLOATING).collect()
}

/// Returns an interface's address and the broadcast address of its network. Loopback is left out because no pod can
/// reach it. Link-local IPv6 is left out because it belongs to the host in any case.
fn answered(net: IpNet) -> Vec<IpAddr> {
    let reachable = match net.addr() {
        IpAddr::V4(ip) => !ip.is_loopback(),
        IpAddr::V6(ip) => !ip.is_loopback() && !ip.is_unicast_link_local(),
    };
    let broadcast = matches!(net, IpNet::V4(net) if net.prefix_len() <= 30).then(|| net.broadcast());
    [Some(net.addr()), broadcast].into_iter().flatten().filter(|_| reachable).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_has_an_address_and_a_broadcast() {
        let check = |net: &str, expected: &[&str]| {
            let found: Vec<String> = answered(net.parse().unwrap()).iter().map(ToString::to_string).collect();
            assert_eq!(found, expected, "{net}");
        };
        check("172.17.0.1/16", &["172.17.0.1", "172.17.255.255"]);
        check("10.0.0.1/32", &["10.0.0.1"]);
        check("10.0.0.1/31", &["10.0.0.1"]);
        check("fd00::1/64", &["fd00::1"]);
        check("127.0.0.1/8", &[]);
        check("fe80::1/64", &[]);
    }
}
