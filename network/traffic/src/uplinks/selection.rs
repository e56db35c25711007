//! Chooses the devices that get the programs.

use std::net::IpAddr;

use datapath::Uplink;
use model::{IpFamily, Prefix};
use tables::{Device, DeviceAddress, DeviceKind, HostRoute};

use super::sources;
use crate::device_list::{self, Verdict};

/// How the devices of other pod networks begin, which a node has during a migration.
const OTHER_POD_NETWORKS: [&str; 4] = ["cilium_", "cali", "cni", "flannel"];

/// The rows of the node's tables.
pub(super) struct Node<'a> {
    pub(super) devices: Vec<&'a Device>,
    pub(super) addresses: Vec<&'a DeviceAddress>,
    /// Without local ones.
    pub(super) routes: Vec<&'a HostRoute>,
    /// Its addresses in the cluster.
    pub(super) ips: &'a [IpAddr],
    /// Otherwise each device has one source, and it is one of its own.
    pub(super) has_sources_by_route: bool,
}

#[derive(Debug, Default)]
pub(super) struct Selection {
    /// That of the preferred default route comes first.
    pub(super) served: Vec<Uplink>,
    /// A sentence for each device that has an address, is not served, and that nobody has excluded by name.
    pub(super) left_out: Vec<String>,
}

/// As release 0.2.0 chose: the Ethernet devices with an address that `list` means; without one, those with a default route or the
/// node's address. One that is `in_use` stays, because it may lack these for a moment.
pub(super) fn select_as_0_2(node: &Node<'_>, list: Option<&str>, in_use: &[Uplink]) -> Selection {
    let addresses = |device: u32| node.addresses.iter().filter(move |address| address.device == device);
    let is_main = |device: u32| {
        let leads_out = |route: &&HostRoute| route.table == HostRoute::MAIN && route.destination.bits() == 0;
        node.routes.iter().filter(|route| route.device == device).any(leads_out)
            || addresses(device).any(|address| node.ips.contains(&address.ip))
    };
    let is_meant = |device: u32| match list {
        Some(_) => is_main(device) || addresses(device).any(|address| sources::is_routable(address.ip)),
        None => is_main(device),
    };
    let was_served = |device: u32| in_use.iter().any(|served| served.index == device);
    let meant = select_without(node, list, &[]).served.into_iter();
    let meant = meant.filter(|device| is_meant(device.index) || was_served(device.index));
    let (served, others): (Vec<_>, Vec<_>) = meant.partition(|device| device.has_ethernet);
    let left_out = |Uplink { name, .. }| {
        format!(
            "{name} has no masquerading, node ports or host firewall, because the defaults of 0.2.0 serve only Ethernet: move on to \
             newer ones, or name only the other devices in --devices"
        )
    };
    let mut left_out: Vec<String> = others.into_iter().map(left_out).collect();
    if served.is_empty() {
        left_out.push("no Ethernet device leads out of this node: name one with --devices".to_owned());
    }
    Selection { served, left_out }
}

/// `list` is `--devices`.
pub(super) fn select(node: &Node<'_>, list: Option<&str>) -> Selection {
    select_without(node, list, &OTHER_POD_NETWORKS)
}

/// Passes over the devices whose names begin as one of `pod_networks`, unless the list names them.
fn select_without(node: &Node<'_>, list: Option<&str>, pod_networks: &[&str]) -> Selection {
    let mut selection = Selection::default();
    let mut defaults: Vec<_> =
        node.routes.iter().filter(|route| route.table == HostRoute::MAIN && route.destination.bits() == 0).collect();
    defaults.sort_by_key(|route| (!route.destination.is_ipv4(), route.metric));
    let faces_network = |device: &&&Device| {
        device.kind != DeviceKind::Internal && !device.is_port && !datapath::is_for_pods(&device.name)
    };
    for device in node.devices.iter().filter(faces_network) {
        let addresses = || node.addresses.iter().filter(|address| address.device == device.index);
        let verdict = device_list::verdict(list.unwrap_or_default(), &device.name);
        let is_of_pods = pod_networks.iter().any(|start| device.name.starts_with(start));
        // Decrypted packets must meet the programs, whatever the list says.
        let is_ours = datapath::WIREGUARD_DEVICES.contains(&device.name.as_str());
        let why = match if is_ours { Verdict::Default } else { verdict } {
            Verdict::Excluded => continue,
            Verdict::Default | Verdict::NotNamed if is_of_pods => continue,
            Verdict::NotNamed => "--devices does not name it",
            _ if device.kind == DeviceKind::Other => "its kind of link is not supported",
            Verdict::Named | Verdict::Default => {
                let is_main = defaults.iter().any(|route| route.device == device.index)
                    || addresses().any(|address| node.ips.contains(&address.ip));
                let of_node = |family| node.ips.iter().copied().find(|ip| Prefix::host(*ip).family() == family);
                let source =
                    |family| if is_ours { of_node(family) } else { sources::of_device(node, device.index, family) };
                let has_ethernet = device.kind != DeviceKind::Ip;
                // A VPN's routes need no router's address.
                let leads_to_router =
                    |route: &&HostRoute| route.device == device.index && (route.via.is_some() || !has_ethernet);
                selection.served.push(Uplink {
                    index: device.index,
                    name: device.name.clone(),
                    has_ethernet,
                    is_bridge: device.kind == DeviceKind::Bridge,
                    ipv4: if let Some(IpAddr::V4(ip)) = source(IpFamily::Ipv4) { Some(ip) } else { None },
                    ipv6: if let Some(IpAddr::V6(ip)) = source(IpFamily::Ipv6) { Some(ip) } else { None },
                    has_router: !is_ours && node.routes.iter().any(leads_to_router),
                    needs_xdp: has_ethernet && (verdict == Verdict::Named || is_main),
                });
                continue;
            }
        };
        if device.is_up && addresses().any(|address| sources::is_routable(address.ip)) {
            let name = &device.name;
            selection.left_out.push(format!(
                "{name} has no masquerading, node ports or host firewall, because {why}; if that is meant, add !{name} to --devices"
            ));
        }
    }
    if selection.served.is_empty() && selection.left_out.is_empty() {
        selection.left_out.push("no device leads out of this node: check --devices".to_owned());
    }
    let rank = |device: &Uplink| {
        let holds =
            node.addresses.iter().any(|address| address.device == device.index && node.ips.contains(&address.ip));
        (defaults.iter().position(|route| route.device == device.index).unwrap_or(usize::MAX), !holds)
    };
    selection.served.sort_by_key(rank);
    selection
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Devices as `name:kind`, numbered from 1; addresses as `device address/bits`; routes as `device range [via] [from]`.
    pub(in crate::uplinks) fn with_node<T>(
        devices: &str,
        addresses: &[&str],
        routes: &[&str],
        body: impl Fn(&Node<'_>) -> T,
    ) -> T {
        let device = |(index, text): (u32, &str)| {
            let (name, kind) = text.split_once(':').unwrap_or((text, ""));
            let kinds = [("ip", DeviceKind::Ip), ("internal", DeviceKind::Internal), ("other", DeviceKind::Other)];
            let (is_port, kind) =
                (kind == "port", kinds.iter().find(|it| it.0 == kind).map_or(DeviceKind::Ethernet, |it| it.1));
            Device { index, name: name.to_owned(), kind, is_port, is_up: true }
        };
        let address = |(position, text): (usize, &&str)| {
            let (device, net) = text.split_once(' ').unwrap();
            let net: ipnet::IpNet = net.parse().unwrap();
            let (device, network) = (device.parse().unwrap(), net.trunc().to_string().parse().unwrap());
            DeviceAddress { device, position, ip: net.addr(), network, is_lasting: true, is_temporary: false }
        };
        let route = |text: &&str| {
            let words: Vec<&str> = text.split(' ').collect();
            let ip = |at: usize| words.get(at).and_then(|word| word.parse().ok());
            let (device, destination) = (words[0].parse().unwrap(), words[1].parse().unwrap());
            HostRoute {
                table: HostRoute::MAIN,
                destination,
                metric: 0,
                device,
                via: ip(2),
                source: ip(3),
                is_local: false,
            }
        };
        let devices: Vec<_> = (1..).zip(devices.split(' ')).map(device).collect();
        let addresses: Vec<_> = addresses.iter().enumerate().map(address).collect();
        let routes: Vec<_> = routes.iter().map(route).collect();
        let ips = ["192.0.2.11".parse().unwrap(), "2001:db8::11".parse().unwrap()];
        body(&Node {
            devices: devices.iter().collect(),
            addresses: addresses.iter().collect(),
            routes: routes.iter().collect(),
            ips: &ips,
            has_sources_by_route: true,
        })
    }

    /// An upgrade from 0.2.0 opened node ports at a second card, and reset the connections through it.
    #[test]
    fn with_the_defaults_of_0_2_a_second_card_is_left_alone() {
        let names = |routes: &[&str], in_use: &[Uplink]| {
            let addresses = ["1 192.0.2.11/24", "2 10.9.0.1/24", "3 10.8.0.1/24", "4 10.7.0.1/32"];
            let found =
                with_node("eth0 eth1 eth2 wg0:ip", &addresses, routes, |node| select_as_0_2(node, None, in_use));
            let is_told = found.left_out.iter().any(|text| text.starts_with("wg0 has no"));
            assert_eq!(is_told, !routes.is_empty(), "a default route leads through wg0, which is not served");
            (found.served.iter().map(|device| device.name.clone()).collect::<Vec<_>>(), found.served)
        };
        let (served, in_use) = names(&["3 0.0.0.0/0 10.8.0.2", "4 ::/0"], &[]);
        assert_eq!(served, ["eth2", "eth0"]);
        assert_eq!(names(&[], &in_use).0, ["eth0", "eth2"]);
    }

    /// An upgrade from 0.2.0 opened the host firewall at podman's bridge, and closed it at a VPN and below an excluded VLAN.
    #[test]
    fn with_the_defaults_of_0_2_a_list_means_the_ethernet_devices_with_an_address() {
        let addresses = ["1 192.0.2.11/24", "2 fe80::1/64", "3 10.9.0.1/24", "4 10.88.0.1/16", "5 10.7.0.1/32"];
        let devices = "eth0 eth1 store0 cni-podman0 tun0:ip";
        let found = with_node(devices, &addresses, &[], |node| select_as_0_2(node, Some("!store0"), &[]));
        assert_eq!(Vec::from_iter(found.served.iter().map(|device| &device.name)), ["eth0", "cni-podman0"]);
        assert!(matches!(&found.left_out[..], [only] if only.starts_with("tun0 has no")), "{:?}", found.left_out);
    }

    #[test]
    fn every_device_that_faces_a_network_is_served_or_named() {
        let devices = "lo:internal eth0:port bond0 eth1 wg0:ip ib0:other cilium_host causeway_host docker0";
        let addresses = ["3 192.0.2.11/24", "5 10.9.0.1/32", "6 10.8.0.1/24", "7 10.7.0.1/32", "9 172.17.0.1/16"];
        for (list, served, left_out) in [
            (None, "docker0 bond0 eth1 wg0", "ib0"),
            (Some("!ib+,!docker0"), "bond0 eth1 wg0", ""),
            (Some("eth+,bond0"), "bond0 eth1", "wg0 ib0 docker0"),
            (Some("bond0,cilium_host,!+"), "bond0 cilium_host", ""),
        ] {
            let found = with_node(devices, &addresses, &["9 0.0.0.0/0 172.17.0.2"], |node| select(node, list));
            let names: Vec<_> = found.served.iter().map(|device| device.name.as_str()).collect();
            let named: Vec<_> = found.left_out.iter().filter_map(|text| text.split(' ').next()).collect();
            assert_eq!((names.join(" "), named.join(" ")), (served.to_owned(), left_out.to_owned()), "{list:?}");
        }
    }
}
