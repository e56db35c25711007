//! Derives the node's own addresses from the tables of its network: those of all devices, broadcast addresses, and local routes.
//! Policy treats them as the host and not as the world, and most have the node ports.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use model::{AddressKind, NewDefault, Node, Prefix};
use runtime::Tasks;
use statedb::Snapshot;
use tables::{Alarm, Device, DeviceAddress, HostRoute};
use tokio::sync::watch;
use traffic::is_routable;

use crate::Args;
use crate::database::Tables;

/// On this device, kube-proxy in ipvs mode keeps the addresses of Services, which are not the host's.
const SERVICES: &str = "kube-ipvs0";

/// Every node port needs a frontend at each floating address, and a node may hold those of many load balancers.
const MAX_FLOATING: usize = 32;
/// The largest range of a local route that counts: each of its addresses needs a row in the ipcache.
const MAX_HOST_BITS: u8 = 10;

/// Channels with the current addresses.
pub(crate) struct LocalAddresses {
    pub(crate) all: watch::Receiver<BTreeSet<IpAddr>>,
    /// Those for node ports besides the addresses in the node's record: of further cards, of keepalived and kube-vip.
    pub(crate) floating: watch::Receiver<Vec<IpAddr>>,
}

/// Reads the tables now, and after each change.
pub(crate) fn follow(tasks: &Tasks, args: &Args, own: &Node, tables: &Tables) -> LocalAddresses {
    let (all, floating) = (watch::Sender::new(BTreeSet::new()), watch::Sender::new(Vec::new()));
    let channels = LocalAddresses { all: all.subscribe(), floating: floating.subscribe() };
    let network = tables.network().readers();
    let (own, alarms): (Vec<_>, _) = (own.ips(AddressKind::InternalIp).collect(), tables.alarms.write.clone());
    let (ranges, serves_ports, has_firewall) =
        (args.traffic.nodeport_addresses.clone(), args.traffic.serves_host_ports(), args.enable_host_firewall);
    let has_further_ports = args.defaults().have(NewDefault::AllDevices) || !ranges.is_empty();
    // The firewall was open at their addresses, which no defaults may keep.
    let has_local_routes = args.defaults().have(NewDefault::LocalRoutesAreHost) || has_firewall;
    let mut changes = network.watch();
    let update = move || {
        let alarm = |name: &str, message: Option<String>| match message {
            Some(message) => drop(alarms.upsert(Alarm::notice(name, message))),
            None => drop(alarms.delete(&name.into())),
        };
        let (devices, addresses) = (network.devices.snapshot(), network.addresses.snapshot());
        let (mut of_host, too_large) =
            if has_local_routes { of_local_routes(&network.routes.snapshot()) } else { (BTreeSet::new(), None) };
        let is_of_host = |address: &&_| device_name(&devices, address).is_some_and(|name| name != SERVICES);
        of_host.extend(addresses.iter().map(|row| &**row).filter(is_of_host).flat_map(answered));
        let mut with_ports =
            if has_further_ports { for_ports(&devices, &addresses, &own, &ranges) } else { Vec::new() };
        let without = with_ports.get(MAX_FLOATING).filter(|_| serves_ports).map(|ip| {
            format!("node ports and host ports are served at {MAX_FLOATING} further addresses, and not at {ip}: choose with --nodeport-addresses")
        });
        with_ports.truncate(MAX_FLOATING);
        alarm("traffic/node-port-addresses", without);
        let open = too_large.filter(|_| has_firewall).map(|range| {
            format!(
                "the host firewall does not protect {range}, a local route of more than {} addresses",
                1 << MAX_HOST_BITS
            )
        });
        alarm("traffic/local-route", open);
        publish(&all, of_host);
        publish(&floating, with_ports);
    };
    update();
    tasks.spawn("local-addresses", async move {
        loop {
            changes.changed().await;
            update();
        }
    });
    channels
}

fn publish<T: PartialEq>(channel: &watch::Sender<T>, now: T) {
    channel.send_if_modified(|known| std::mem::replace(known, now) != *known);
}

fn device_name<'a>(devices: &'a Snapshot<Device>, address: &DeviceAddress) -> Option<&'a str> {
    devices.get(&address.device).map(|device| device.name.as_str())
}

/// The addresses beside `own` and within `ranges`, if there are any. Those on the devices of `own` come first.
fn for_ports(
    devices: &Snapshot<Device>,
    addresses: &Snapshot<DeviceAddress>,
    own: &[IpAddr],
    ranges: &[Prefix],
) -> Vec<IpAddr> {
    let is_of_pods = |name: &str| name == SERVICES || datapath::is_for_pods(name) || name.starts_with("cilium_");
    let has_ports = |address: &&DeviceAddress| {
        device_name(devices, address).is_some_and(|name| !is_of_pods(name))
            && is_routable(address.ip)
            && !address.is_temporary
            && !own.contains(&address.ip)
            && (ranges.is_empty() || ranges.iter().any(|range| range.contains(address.ip)))
    };
    let main: BTreeSet<u32> = addresses.iter().filter(|it| own.contains(&it.ip)).map(|it| it.device).collect();
    let found = addresses.iter().map(|row| &**row).filter(has_ports);
    let sorted: BTreeSet<_> = found.map(|address| (!main.contains(&address.device), address.ip)).collect();
    let mut seen = BTreeSet::new();
    sorted.into_iter().map(|(_, ip)| ip).filter(|ip| seen.insert(*ip)).collect()
}

/// Also returns a range that is left out for its size.
fn of_local_routes(routes: &Snapshot<HostRoute>) -> (BTreeSet<IpAddr>, Option<Prefix>) {
    let (mut ips, mut too_large) = (BTreeSet::new(), None);
    for route in routes.iter().filter(|route| route.is_local && is_routable(route.destination.addr())) {
        let Ok(net) = IpNet::new(route.destination.addr(), route.destination.bits()) else { continue };
        if net.max_prefix_len() - net.prefix_len() > MAX_HOST_BITS {
            too_large = Some(route.destination);
        } else {
            ips.extend(net.hosts().chain([net.network(), net.broadcast()]));
        }
    }
    (ips, too_large)
}

/// Returns an address and the broadcast address of its network. A group that a device has joined by address (`autojoin`) counts:
/// the host gets its packets, so its firewall must see them.
fn answered(address: &DeviceAddress) -> Vec<IpAddr> {
    let net = IpNet::new(address.ip, address.network.bits()).ok();
    let broadcast = net.filter(|net| net.addr().is_ipv4() && net.prefix_len() <= 30).map(|net| net.broadcast());
    let counts = is_routable(address.ip) || address.ip.is_multicast();
    [Some(address.ip), broadcast].into_iter().flatten().filter(|_| counts).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_has_an_address_and_a_broadcast() {
        let check = |net: &str, expected: &[&str]| {
            let net: IpNet = net.parse().unwrap();
            let (ip, network) = (net.addr(), net.trunc().to_string().parse().unwrap());
            let address = DeviceAddress { device: 1, position: 0, ip, network, is_lasting: true, is_temporary: false };
            let found: Vec<String> = answered(&address).iter().map(ToString::to_string).collect();
            assert_eq!(found, expected, "{net}");
        };
        check("172.17.0.1/16", &["172.17.0.1", "172.17.255.255"]);
        check("10.0.0.1/32", &["10.0.0.1"]);
        check("10.0.0.1/31", &["10.0.0.1"]);
        check("fd00::1/64", &["fd00::1"]);
        check("239.1.1.1/32", &["239.1.1.1"]);
        check("127.0.0.1/8", &[]);
        check("fe80::1/64", &[]);
    }
}
