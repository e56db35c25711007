//! Keeps the tables of the node's devices, addresses and routes as the kernel has them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result};
use ipnet::IpNet;
use model::Prefix;
use netlink::{Link, LinkKind, LinkLayer, Netlink, NetworkChange, NetworkChanges, TableRoute};
use runtime::Tasks;
use statedb::{Reader, Row, Watch, Writer};
use tables::{Alarm, Device, DeviceAddress, DeviceKind, HostRoute, SourceRule};
use tokio::io::unix::AsyncFd;

use crate::alarm::{INTERVAL, report};

/// The pause after a read is this many times its CPU time. A router among the nodes has very many routes. The time that a read
/// waits for the kernel's lock does not count, because a new device has no host firewall until the next one.
const SHARE: u32 = 10;
/// The kernel does not report every change, such as the end of a route's lifetime.
const READ_ANYWAY: Duration = Duration::from_secs(60);

/// The writers of the tables.
pub struct NetworkWriters {
    pub devices: Writer<Device>,
    pub addresses: Writer<DeviceAddress>,
    pub routes: Writer<HostRoute>,
    pub rules: Writer<SourceRule>,
}

/// Their readers.
#[derive(Clone)]
pub struct Network {
    pub devices: Reader<Device>,
    pub addresses: Reader<DeviceAddress>,
    pub routes: Reader<HostRoute>,
    pub rules: Reader<SourceRule>,
}

/// Wakes when any of the tables changes.
pub struct NetworkWatch([Watch; 4]);

// === impl NetworkWriters ===

impl NetworkWriters {
    /// Fills the tables now, and follows the kernel from then on.
    ///
    /// # Errors
    ///
    /// When the kernel refuses the first read.
    pub fn follow(self, tasks: &Tasks, alarms: Writer<Alarm>) -> Result<Network> {
        let mut changes = datapath::watch_network().context("watch the node's network devices")?;
        self.read()?;
        let network = self.readers();
        let devices = network.devices.clone();
        tasks.spawn("node-network", async move {
            let mut wait = READ_ANYWAY;
            loop {
                tokio::select! {
                    () = relevant_change(&mut changes, &devices) => {}
                    () = runtime::sleep(wait) => {}
                }
                let (result, cost) = runtime::with_cpu_time(|| self.read());
                wait = if result.is_ok() { READ_ANYWAY } else { INTERVAL };
                report(&alarms, "node-network", result);
                runtime::sleep(cost * SHARE).await;
            }
        });
        Ok(network)
    }

    pub fn readers(&self) -> Network {
        let (devices, addresses) = (self.devices.reader(), self.addresses.reader());
        Network { devices, addresses, routes: self.routes.reader(), rules: self.rules.reader() }
    }

    fn read(&self) -> Result<()> {
        let read = |mut netlink: Netlink| {
            Ok((netlink.links()?, netlink.all_addresses()?, netlink.routes_of_all_tables()?, netlink.source_rules()?))
        };
        let (mut links, addresses, routes, rules) =
            Netlink::open().and_then(read).context("read the node's devices, addresses and routes")?;
        links.retain(|link| !is_of_pod(&link.name));
        let names: BTreeMap<u32, &str> = links.iter().map(|link| (link.index, link.name.as_str())).collect();
        let mut positions = BTreeMap::new();
        let address = |address: &netlink::Address| {
            let position = *positions.entry(address.link).and_modify(|last| *last += 1).or_insert(0);
            let netlink::Address { link: device, net, is_lasting, is_temporary, .. } = *address;
            Some(DeviceAddress { device, position, ip: net.addr(), network: prefix(net)?, is_lasting, is_temporary })
        };
        let of_devices = addresses.iter().filter(|address| names.contains_key(&address.link));
        let held: BTreeSet<IpNet> = addresses.iter().map(|address| address.net.addr().into()).collect();
        let route = |row: &TableRoute| {
            let TableRoute {
                route: netlink::Route { destination, link: device, via, source, .. },
                table,
                metric,
                is_local,
                ..
            } = *row;
            // Local routes of other tables are for transparent proxies.
            let is_own_range = matches!(table, TableRoute::LOCAL | TableRoute::MAIN) && !held.contains(&destination);
            let is_kept =
                !datapath::is_for_pods(names.get(&device)?) && !row.is_node_route() && (!is_local || is_own_range);
            let destination = prefix(destination).filter(|_| is_kept)?;
            Some(HostRoute { table, destination, metric, device, via, source, is_local })
        };
        replace(&self.addresses, of_devices.filter_map(address));
        replace(&self.routes, routes.iter().filter_map(route));
        replace(
            &self.rules,
            rules.iter().filter_map(|rule| Some(SourceRule { from: prefix(rule.from)?, table: rule.table })),
        );
        replace(&self.devices, links.iter().map(|link| device(link, &links)));
        Ok(())
    }
}

// === impl Network ===

impl Network {
    pub fn watch(&self) -> NetworkWatch {
        NetworkWatch([self.devices.watch(), self.addresses.watch(), self.routes.watch(), self.rules.watch()])
    }
}

impl NetworkWatch {
    pub async fn changed(&mut self) {
        let [devices, addresses, routes, rules] = &mut self.0;
        tokio::select! {
            () = devices.changed() => {}
            () = addresses.changed() => {}
            () = routes.changed() => {}
            () = rules.changed() => {}
        }
    }
}

/// Returns after a change that does not only concern pods.
async fn relevant_change(changes: &mut AsyncFd<NetworkChanges>, devices: &Reader<Device>) {
    loop {
        let Ok(mut ready) = changes.readable_mut().await else { return runtime::sleep(INTERVAL).await };
        let (changed, is_all) = ready.get_inner_mut().take();
        if is_all {
            ready.clear_ready();
        }
        let devices = devices.snapshot();
        let is_relevant = |change: &NetworkChange| match change {
            NetworkChange::Link(name) => !is_of_pod(name),
            NetworkChange::Address(index) => devices.get(index).is_some(),
            NetworkChange::Route(index) => {
                devices.get(index).is_some_and(|device| !datapath::is_for_pods(&device.name))
            }
            NetworkChange::Other => true,
        };
        if changed.iter().any(is_relevant) {
            return;
        }
    }
}

/// Whether a device belongs to a single pod.
fn is_of_pod(name: &str) -> bool {
    datapath::is_for_pods(name) && name != datapath::HOST_DEVICE
}

fn device(link: &Link, all: &[Link]) -> Device {
    let is_a =
        |link: &Link, kinds: &[&str]| matches!(&link.kind, LinkKind::Other(kind) if kinds.contains(&kind.as_str()));
    let kind = match link.layer {
        _ if link.carries_nothing() || is_a(link, &["vrf", "ifb", "nlmon"]) => DeviceKind::Internal,
        LinkLayer::Ethernet if link.kind == LinkKind::Bridge => DeviceKind::Bridge,
        LinkLayer::Ethernet => DeviceKind::Ethernet,
        LinkLayer::None => DeviceKind::Ip,
        LinkLayer::Loopback | LinkLayer::Other => DeviceKind::Other,
    };
    // The members of a VRF keep their own addresses and packets.
    let is_port = link.master.is_some_and(|master| !all.iter().any(|it| it.index == master && is_a(it, &["vrf"])));
    Device { index: link.index, name: link.name.clone(), kind, is_port, is_up: link.up }
}

fn prefix(net: IpNet) -> Option<Prefix> {
    Prefix::try_new(net.network(), net.prefix_len()).ok()
}

fn replace<R: Row>(table: &Writer<R>, rows: impl Iterator<Item = R>) {
    table.write(|txn| {
        let mut keys = BTreeSet::new();
        for row in rows {
            keys.insert(row.key());
            txn.upsert(row);
        }
        txn.retain(|row| keys.contains(&row.key()));
    });
}
