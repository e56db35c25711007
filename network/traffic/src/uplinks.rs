//! Serves the devices that face a network, and follows the ranges that are not masqueraded.

mod selection;
mod sources;

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Context, Result, anyhow};
use datapath::Uplink;
use model::NewDefault;
use runtime::Tasks;
use statedb::Writer;
use tables::{Alarm, HostRoute};
use tokio::sync::watch;

use self::selection::{Node, Selection};
pub use self::sources::is_routable;
use super::alarm::{INTERVAL, Notice, report};
use super::ip_masq_file;
use super::options::TrafficOptions;
use crate::{Config, Network};

pub(super) struct Uplinks {
    kernel: datapath::Uplinks,
    network: Network,
    /// `--devices` as it was given.
    list: Option<String>,
    serves_all_devices: bool,
    has_sources_by_route: bool,
    node_ips: Vec<IpAddr>,
    options: TrafficOptions,
    has_asymmetric_routes: bool,
    /// Is told the devices that have our programs, the default route's first.
    in_use: watch::Sender<Vec<Uplink>>,
    /// Whether the kernel has what the tables say.
    is_current: bool,
    /// Devices that only rules by source lead to.
    behind_rules: Vec<String>,
    /// The node's addresses at the last update.
    addresses: BTreeSet<IpAddr>,
    left_out: Vec<String>,
    /// The devices that were last offered XDP, and whether each needed it.
    accelerated: Option<Vec<(u32, bool)>>,
    without_xdp: Option<String>,
}

// === impl Uplinks ===

impl Uplinks {
    pub(super) fn new(
        kernel: datapath::Uplinks,
        network: Network,
        config: &Config,
        in_use: watch::Sender<Vec<Uplink>>,
    ) -> Self {
        Self {
            kernel,
            network,
            list: config.devices.clone(),
            serves_all_devices: config.serves_all_devices,
            has_sources_by_route: config.defaults.have(NewDefault::SourcesByRoute),
            node_ips: config.own.ips(model::AddressKind::InternalIp).collect(),
            options: config.options.clone(),
            has_asymmetric_routes: config.has_asymmetric_routes,
            in_use,
            is_current: false,
            behind_rules: Vec::new(),
            addresses: BTreeSet::new(),
            left_out: Vec::new(),
            accelerated: None,
            without_xdp: None,
        }
    }

    /// Attaches the programs now, before any pod is connected, and follows the tables from then on.
    pub(super) fn start(mut self, tasks: &Tasks, alarms: Writer<Alarm>) {
        let mut changes = self.network.watch();
        self.update(&alarms);
        tasks.spawn("uplinks", async move {
            loop {
                tokio::select! {
                    () = changes.changed() => self.is_current = false,
                    () = runtime::sleep(INTERVAL) => {}
                }
                self.update(&alarms);
            }
        });
    }

    fn update(&mut self, alarms: &Writer<Alarm>) {
        let notice = |text: Option<String>| text.map_or(Ok(()), |text| Err(Notice(text).into()));
        let ranges = self.update_ranges().context("the ranges that are not masqueraded stay as they were");
        let devices = if self.is_current { Ok(()) } else { self.update_devices() };
        let filters = self.behind_rules.iter().try_for_each(|name| datapath::accept_other_return_path(name));
        let xdp = self.without_xdp.as_ref().map(|why| format!("{why}; --bpf-lb-acceleration=best-effort accepts that"));
        report(alarms, "uplinks", devices.and(ranges).and(filters.map_err(Into::into)).and(notice(xdp)));
        let left_out = match (!self.left_out.is_empty()).then(|| self.left_out.join("; ")) {
            // These devices were asked for, so 0.2.0 was degraded too.
            Some(text) if !self.serves_all_devices => Err(anyhow!(text)),
            text => notice(text),
        };
        report(alarms, "devices-left-out", left_out);
    }

    fn update_devices(&mut self) -> Result<()> {
        let (devices, addresses) = (self.network.devices.snapshot(), self.network.addresses.snapshot());
        let (routes, rules) = (self.network.routes.snapshot(), self.network.rules.snapshot());
        let node = Node {
            devices: devices.iter().map(|row| &**row).collect(),
            addresses: addresses.iter().map(|row| &**row).collect(),
            routes: routes.iter().map(|row| &**row).filter(|route| !route.is_local).collect(),
            ips: &self.node_ips,
            has_sources_by_route: self.has_sources_by_route,
        };
        let rules: Vec<_> = rules.iter().filter(|_| self.has_sources_by_route).collect();
        let Selection { served, left_out } = match self.serves_all_devices {
            true => selection::select(&node, self.list.as_deref()),
            false => selection::select_as_0_2(&node, self.list.as_deref(), &self.in_use.borrow()),
        };
        self.left_out = left_out;
        let tables: BTreeSet<u32> =
            rules.iter().map(|rule| rule.table).filter(|table| *table != HostRoute::MAIN).collect();
        let behind_rules: BTreeSet<u32> =
            node.routes.iter().filter(|route| tables.contains(&route.table)).map(|route| route.device).collect();
        // The first device is on the way back in any case.
        let is_loose = |(at, device): &(usize, &Uplink)| {
            self.has_asymmetric_routes || (*at > 0 && behind_rules.contains(&device.index))
        };
        self.behind_rules = served.iter().enumerate().filter(is_loose).map(|(_, device)| device.name.clone()).collect();

        let sources = self.kernel.set_sources(&sources::by_destination(&node, &served));
        let rules = self.kernel.set_source_rules(&rules.iter().map(|rule| rule.from).collect::<Vec<_>>());
        let attached = self.kernel.set_devices(&served);
        let accelerated = Some(served.iter().map(|it| (it.index, it.needs_xdp)).collect());
        // Not tried more often, because a driver may reset its queues for each try.
        if accelerated != self.accelerated {
            self.without_xdp = self.kernel.accelerate(&served).err().map(|error| runtime::chain(&error));
            self.accelerated = accelerated;
        }
        self.in_use.send_if_modified(|known| std::mem::replace(known, served) != *known);
        let present = node.addresses.iter().map(|address| address.ip).filter(|ip| is_routable(*ip)).collect();
        self.kernel.forget_addresses(&Vec::from_iter(&self.addresses - &present))?;
        self.addresses = present;
        attached.and(rules)?;
        sources.context("masquerading may not take the source that the node would")?;
        self.is_current = true;
        Ok(())
    }

    fn update_ranges(&mut self) -> Result<()> {
        let options = &self.options;
        let mut ranges: Vec<_> =
            options.ipv4_native_routing_cidr.into_iter().chain(options.ipv6_native_routing_cidr).collect();
        if options.enable_ip_masq_agent {
            match ip_masq_file::read(&options.ip_masq_agent_config_path) {
                Ok(listed) => ranges.extend(listed),
                Err(error) => {
                    self.kernel.add_not_masqueraded(&ranges)?;
                    return Err(error);
                }
            }
        }
        Ok(self.kernel.set_not_masqueraded(&ranges)?)
    }
}
