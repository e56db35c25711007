//! Shares the kernel's maps between Services, so that a namespace with too many displaces only its own.
//!
//! A full map would refuse the changes of every Service. So when they do not fit, the namespaces that need least come first,
//! and in each the smallest Service. A Service for which no room is left has no frontends, and an alarm.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::ServiceName;
use statedb::Writer;
use tables::{Alarm, Frontend, FrontendKind};

/// How much the kernel holds.
#[derive(Debug, Clone, Copy)]
pub struct MapSizes {
    /// The entries of each map for Services.
    pub entries: usize,
    /// The entries of all Maglev tables.
    pub maglev: usize,
}

/// What there is a limit for, in the order of [`Need`].
const KINDS: [&str; 9] = [
    "IPv4 addresses and ports, and the backends of each",
    "IPv6 addresses and ports, and the backends of each",
    "IPv4 backends",
    "IPv6 backends",
    "addresses and ports",
    "backends with session affinity",
    "source ranges",
    "entries of Maglev tables",
    "backends, counted for each address and port",
];

/// Those of them that no option raises.
const FIXED: [usize; 2] = [4, 7];

type Need = [usize; KINDS.len()];

/// What all Services need.
pub(crate) struct Room {
    limits: Need,
    needs: BTreeMap<ServiceName, Need>,
    total: Need,
    /// With the kind that has no room.
    left_out: BTreeMap<ServiceName, usize>,
    is_changed: bool,
}

impl Room {
    pub(crate) fn new(MapSizes { entries, maglev }: MapSizes) -> Self {
        // Numbers have 16 bits, and none is 0. The last limit is one of our own memory: about 200 bytes each.
        let numbers = entries.min(1 << 16) - 1;
        let limits = [entries, entries, entries, entries, numbers, entries, entries, maglev, 32 * entries];
        Self { limits, needs: BTreeMap::new(), total: Need::default(), left_out: BTreeMap::new(), is_changed: false }
    }

    /// Notes the frontends of a Service; `None` if they were too many to be made.
    pub(crate) fn note(&mut self, name: &ServiceName, frontends: Option<&[Frontend]>) {
        let now = frontends.map_or_else(|| self.limits.map(|limit| limit + 1), need);
        let before =
            if now == Need::default() { self.needs.remove(name) } else { self.needs.insert(name.clone(), now) };
        let before = before.unwrap_or_default();
        self.total = std::array::from_fn(|kind| self.total[kind] + now[kind] - before[kind]);
        self.is_changed |= now != before;
    }

    /// Whether [`Self::share`] must decide which Services are served.
    pub(crate) fn is_tight(&self) -> bool {
        !self.left_out.is_empty() || self.lacking(&self.total).is_some()
    }

    pub(crate) fn is_left_out(&self, name: &ServiceName) -> bool {
        self.left_out.contains_key(name)
    }

    /// Decides which Services are left out, and keeps their alarms. Returns those for which that has changed.
    pub(crate) fn share(&mut self, alarms: &Writer<Alarm>) -> Vec<ServiceName> {
        if !std::mem::take(&mut self.is_changed) || !self.is_tight() {
            return Vec::new();
        }
        let (mut used, mut left_out) = (Need::default(), BTreeMap::new());
        for (name, need) in self.by_precedence() {
            let with = std::array::from_fn(|kind| used[kind] + need[kind]);
            match self.lacking(&with) {
                Some(kind) => drop(left_out.insert(name.clone(), kind)),
                None => used = with,
            }
        }
        let before = std::mem::replace(&mut self.left_out, left_out);
        let alarm = |name| Arc::<str>::from(format!("services/{name}/full"));
        let back: Vec<_> = before.keys().filter(|name| !self.is_left_out(name)).collect();
        let out: Vec<_> = self.left_out.iter().filter(|(name, kind)| before.get(name) != Some(kind)).collect();
        back.iter().for_each(|name| drop(alarms.delete(&alarm(*name))));
        for (name, kind) in &out {
            let (limit, what) = (self.limits[**kind], KINDS[**kind]);
            let option = if FIXED.contains(kind) { "" } else { ", or raise --bpf-lb-map-max" };
            let message = format!(
                "service {name} is not served: with it, all Services need more than the {limit} entries that a node has for \
                 {what}; give the Services of its namespace fewer ports, addresses or backends{option}"
            );
            tracing::warn!("{message}");
            alarms.upsert(Alarm::new(alarm(*name), message).with_cause("Services do not fit the kernel's maps"));
        }
        out.into_iter().map(|(name, _)| name).chain(back).cloned().collect()
    }

    fn lacking(&self, need: &Need) -> Option<usize> {
        need.iter().zip(self.limits).position(|(need, limit)| *need > limit)
    }

    fn by_precedence(&self) -> Vec<(&ServiceName, &Need)> {
        // The share of the limit that it comes nearest to, in millionths.
        let share = |need: &Need| need.iter().zip(self.limits).map(|(need, limit)| (need << 20) / limit).max();
        let mut of_namespace: BTreeMap<&str, usize> = BTreeMap::new();
        for (name, need) in &self.needs {
            *of_namespace.entry(name.namespace()).or_default() += share(need).unwrap_or(0);
        }
        let mut all: Vec<_> = self.needs.iter().collect();
        all.sort_by_cached_key(|(name, need)| (of_namespace[name.namespace()], name.namespace(), share(need)));
        all
    }
}

/// A backend that several Services share is counted for each.
fn need(frontends: &[Frontend]) -> Need {
    let (mut slots, mut backends) = ([0; 2], [BTreeSet::new(), BTreeSet::new()]);
    let (mut affinity, mut ranges, mut maglev, mut held) = (0, 0, 0, 0);
    // An address has an entry of its own. Those of the node are few, and all Services share them.
    let own =
        frontends.iter().filter(|frontend| !matches!(frontend.kind, FrontendKind::NodePort | FrontendKind::HostPort));
    for ip in own.map(|frontend| frontend.addr.ip).collect::<BTreeSet<_>>() {
        slots[usize::from(ip.is_ipv6())] += 1;
    }
    for frontend in frontends {
        let (family, outside) = (usize::from(frontend.addr.ip.is_ipv6()), frontend.outside.as_ref());
        let chosen = || frontend.backends.iter().chain(outside.iter().flat_map(|outside| &outside.backends));
        let count = chosen().count();
        slots[family] += 1 + usize::from(outside.is_some()) + count;
        backends[family].extend(chosen().chain(&frontend.draining).map(|backend| backend.addr));
        affinity += frontend.affinity_secs.map_or(0, |_| count);
        ranges += frontend.source_ranges.ranges.len();
        let table = outside.filter(|outside| !outside.backends.is_empty()).and_then(|outside| outside.maglev.as_ref());
        maglev += table.map_or(0, |table| (table.size as usize).next_power_of_two());
        held += count + frontend.draining.len();
    }
    [slots[0], slots[1], backends[0].len(), backends[1].len(), frontends.len(), affinity, ranges, maglev, held]
}
