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

/// Reads the addresses now and then regularly. Returns a channel with the current set.
pub(crate) fn follow(tasks: &Tasks) -> watch::Receiver<BTreeSet<IpAddr>> {
    let (sender, receiver) = watch::channel(read().unwrap_or_else(complain));
    tasks.spawn("local-addresses", async move {
        let mut failed = false;
        loop {
            runtime::sleep(EVERY).await;
            match read() {
                Ok(now) => {
                    failed = false;
                    sender.send_if_modified(|known| std::mem::replace(known, now.clone()) != now);
                }
                // Keep the known addresses, and log only the first failure in a row.
                Err(error) if !std::mem::replace(&mut failed, true) => drop(complain(error)),
                Err(_) => {}
            }
        }
    });
    receiver
}

fn complain(error: netlink::Error) -> BTreeSet<IpAddr> {
    tracing::warn!(%error, "cannot read the addresses of this node: policy may not treat all of them as host");
    BTreeSet::new()
}

fn read() -> Result<BTreeSet<IpAddr>, netlink::Error> {
    let mut netlink = Netlink::open()?;
    let services = netlink.find_link(SERVICES)?.map(|link| link.index);
    let nets = netlink.addresses(None)?.into_iter().filter(|(link, _)| Some(*link) != services);
    Ok(nets.flat_map(|(_, net)| answered(net)).collect())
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
