//! Announces addresses of Services to the local network, as CiliumL2AnnouncementPolicies say. One node speaks for each.

mod election;
mod saved;

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use datapath::announcer::{Announcer, Device};
use futures_util::future::join_all;
use model::{AnnouncementPolicy, Labels};
use netlink::Underlay;
use tables::{FrontendKind, TrafficSpec};
use tokio::sync::watch;

pub(super) use self::election::Election;
use self::saved::Announced;
use super::alarm::report;
use crate::Tables;

pub(super) struct Inputs {
    pub(super) tables: Tables,
    pub(super) host: policy::Host,
    pub(super) uplinks: watch::Receiver<Vec<Underlay>>,
    /// The pause between two rounds of the election.
    pub(super) pause: Duration,
    pub(super) file: PathBuf,
}

/// Runs until the future is dropped.
pub(super) async fn run(inputs: Inputs, mut election: Election) {
    let mut announced = saved::load(&inputs.file);
    election.held.extend(announced.iter().map(|(_, ip)| ip));
    let mut announcers = BTreeMap::new();
    loop {
        let round = async {
            let mut devices = Device::all().context("list network devices")?;
            devices.retain(|name, _| inputs.uplinks.borrow().iter().any(|uplink| uplink.link.name == *name));
            let mut wanted = inputs.wanted(&devices).unwrap_or_else(|| announced.clone());
            // Before the election too, because the store may take long.
            update(&mut announcers, &devices, &(&announced & &wanted))?;
            let eligible = wanted.iter().map(|(_, ip)| *ip).collect();
            let elected = while_serving(&announcers, election.round(&eligible)).await;
            wanted.retain(|(_, ip)| election.held.contains(ip));
            if wanted != announced {
                announced = wanted;
                saved::save(&inputs.file, &announced);
            }
            update(&mut announcers, &devices, &announced)?;
            Ok(elected?)
        };
        report(&inputs.tables.alarms, "l2-announcements", round.await);
        while_serving(&announcers, election.pause(inputs.pause)).await;
    }
}

async fn while_serving<T>(announcers: &BTreeMap<String, Announcer>, work: impl Future<Output = T>) -> T {
    let serve = async {
        join_all(announcers.values().map(Announcer::serve)).await;
        std::future::pending().await
    };
    tokio::select! {
        done = work => done,
        never = serve => never,
    }
}

fn update(
    announcers: &mut BTreeMap<String, Announcer>,
    devices: &BTreeMap<String, Device>,
    wanted: &Announced,
) -> Result<()> {
    announcers.retain(|name, announcer| devices.get(name) == Some(&announcer.device()));
    for (name, device) in devices {
        let failed = || format!("cannot announce addresses at {name}");
        let announcer = match announcers.entry(name.clone()) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(place) => place.insert(Announcer::open(*device).with_context(failed)?),
        };
        announcer.set(&wanted.iter().filter(|(at, _)| at == name).map(|(_, ip)| *ip).collect()).with_context(failed)?;
    }
    Ok(())
}

impl Inputs {
    /// What this node could announce; `None` until its objects and frontends are known.
    fn wanted(&self, devices: &BTreeMap<String, Device>) -> Option<Announced> {
        let (objects, labels) = (self.tables.traffic_objects.snapshot(), self.host.labels());
        if !objects.is_initialised() || !self.tables.frontends.snapshot().is_initialised() {
            return None;
        }
        let mut wanted = Announced::new();
        for object in objects.iter() {
            let TrafficSpec::Announcement(policy) = &object.spec else { continue };
            for ip in self.addresses(policy, &labels) {
                wanted.extend(devices.keys().filter(|name| policy.covers_device(name)).map(|name| (name.clone(), ip)));
            }
        }
        Some(wanted)
    }

    fn addresses(&self, policy: &AnnouncementPolicy, node: &Labels) -> BTreeSet<IpAddr> {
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
            is_of_kind
                && policy.nodes.matches(node)
                && !frontend.has_backends_only_elsewhere()
                && services.get(&frontend.service).is_some_and(|row| is_selected(&row.service))
        });
        let mut ips: BTreeSet<IpAddr> = announced.map(|frontend| frontend.addr.ip).collect();
        // An external IP is often a node's own, and that node answers for it.
        for address in self.tables.nodes.snapshot().iter().flat_map(|row| &row.node.addresses) {
            ips.remove(&address.ip);
        }
        ips
    }
}
