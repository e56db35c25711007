//! Announces addresses of Services to the local network, as CiliumL2AnnouncementPolicies say. One node speaks for each.

mod election;
mod saved;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use datapath::Uplink;
use datapath::announcer::{Announcer, Device, Term};
use model::AnnouncementPolicy;
use tables::{FrontendKind, TrafficSpec};
use tokio::sync::watch;

pub(super) use self::election::Election;
use self::saved::Announced;
use super::alarm::{Notice, report};
use crate::Tables;

pub(super) struct Inputs {
    pub(super) tables: Tables,
    pub(super) host: policy::Host,
    pub(super) uplinks: watch::Receiver<Vec<Uplink>>,
    /// The pause between two rounds of the election.
    pub(super) pause: Duration,
    /// How long the node keeps its addresses without its agent.
    pub(super) lease: Duration,
    pub(super) file: PathBuf,
    pub(super) bpf_root: PathBuf,
}

/// Runs until the future is dropped.
pub(super) async fn run(inputs: Inputs, election: Election) {
    let (term, is_announcing) = (Term::new(&inputs.bpf_root), watch::Sender::new(false));
    // By itself, because a round may wait long for the store.
    let extend = async {
        let mut announces = is_announcing.subscribe();
        while announces.wait_for(|announces| *announces).await.is_ok() {
            let extended =
                term.extend(inputs.lease).context("cannot tell the kernel to go on answering for announced addresses");
            report(&inputs.tables.alarms, "l2-announcements/kernel", extended);
            runtime::sleep(inputs.lease / 3).await;
        }
    };
    tokio::join!(extend, announce(&inputs, election, &is_announcing));
}

async fn announce(inputs: &Inputs, mut election: Election, is_announcing: &watch::Sender<bool>) {
    let mut announced = saved::load(&inputs.file);
    election.held.extend(announced.iter().map(|(_, ip)| ip));
    let (mut announcer, mut unclaimed) = (None, Unclaimed::default());
    loop {
        let round = async {
            let announcer = match &mut announcer {
                Some(open) => open,
                none => none.insert(Announcer::open(&inputs.bpf_root).context("open a socket for announcements")?),
            };
            let mut devices = Device::all().context("list network devices")?;
            devices.retain(|name, _| inputs.uplinks.borrow().iter().any(|uplink| uplink.name == *name));
            let mut set = |addresses: &Announced| {
                let result =
                    announcer.set(&addresses.iter().filter_map(|(at, ip)| Some((*devices.get(at)?, *ip))).collect());
                is_announcing.send_replace(!addresses.is_empty());
                result.context("cannot announce addresses")
            };
            let (mut wanted, selected) =
                inputs.wanted(&devices).unwrap_or_else(|| (announced.clone(), BTreeSet::new()));
            // Before the election too, because the store may take long.
            set(&(&announced & &wanted))?;
            let elected = election.round(&wanted.iter().map(|(_, ip)| *ip).collect(), !selected.is_empty()).await;
            wanted.retain(|(_, ip)| election.held.contains(ip));
            if wanted != announced {
                announced = wanted;
                saved::save(&inputs.file, &announced);
            }
            set(&announced)?;
            elected?;
            Ok(unclaimed.check(&selected - &election.claimed, runtime::now(), inputs.pause * 3)?)
        };
        report(&inputs.tables.alarms, "l2-announcements", round.await);
        election.pause(inputs.pause).await;
    }
}

/// Since when no node has announced an address.
#[derive(Default)]
struct Unclaimed(BTreeMap<IpAddr, Instant>);

impl Unclaimed {
    /// Other nodes get `patience` to claim an address.
    fn check(&mut self, addresses: BTreeSet<IpAddr>, now: Instant, patience: Duration) -> Result<(), Notice> {
        self.0 = addresses.into_iter().map(|ip| (ip, self.0.get(&ip).copied().unwrap_or(now))).collect();
        let mut overdue = self.0.iter().filter(|(_, since)| now > **since + patience).map(|(ip, _)| ip);
        let Some(first) = overdue.next() else { return Ok(()) };
        let more = match overdue.count() {
            0 => String::new(),
            count => format!(" and {count} more addresses"),
        };
        Err(Notice(format!(
            "no node announces {first}{more}: check the nodeSelector and the interfaces of the CiliumL2AnnouncementPolicy, \
             and with externalTrafficPolicy Local that a selected node has a backend"
        )))
    }
}

impl Inputs {
    /// What this node could announce, and all addresses that policies select; `None` until objects and frontends are known.
    fn wanted(&self, devices: &BTreeMap<String, Device>) -> Option<(Announced, BTreeSet<IpAddr>)> {
        let (objects, labels) = (self.tables.traffic_objects.snapshot(), self.host.labels());
        if !objects.is_initialised() || !self.tables.frontends.snapshot().is_initialised() {
            return None;
        }
        let (mut wanted, mut selected) = (Announced::new(), BTreeSet::new());
        for object in objects.iter() {
            let TrafficSpec::Announcement(policy) = &object.spec else { continue };
            for (ip, is_served_here) in self.addresses(policy) {
                selected.insert(ip);
                let names = devices.keys().filter(|name| policy.covers_device(name));
                if is_served_here && policy.nodes.matches(&labels) {
                    wanted.extend(names.map(|name| (name.clone(), ip)));
                }
            }
        }
        Some((wanted, selected))
    }

    /// Each with whether this node serves clients there.
    fn addresses(&self, policy: &AnnouncementPolicy) -> BTreeMap<IpAddr, bool> {
        let (frontends, services) = (self.tables.frontends.snapshot(), self.tables.services.snapshot());
        let is_selected = |service: &model::Service| {
            service.traits.exposure.class.as_deref().is_none_or(|class| class == AnnouncementPolicy::CLASS)
                && policy.services.matches(&service.selectable_labels())
        };
        let announced = frontends.iter().filter(|frontend| {
            let is_of_kind = match frontend.kind {
                FrontendKind::ExternalIp => policy.external_ips,
                FrontendKind::LoadBalancer => policy.load_balancer_ips,
                _ => false,
            };
            is_of_kind && services.get(&frontend.service).is_some_and(|row| is_selected(&row.service))
        });
        let mut ips = BTreeMap::new();
        for frontend in announced {
            *ips.entry(frontend.addr.ip).or_default() |= !frontend.has_backends_only_elsewhere();
        }
        // An external IP is often a node's own, and that node answers for it.
        for address in self.tables.nodes.snapshot().iter().flat_map(|row| &row.node.addresses) {
            ips.remove(&address.ip);
        }
        ips
    }
}
