//! Keeps the table `bgp-advertised`. A change of one Service costs no more than that Service.

mod prefixes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ipnet::IpNet;
use model::ServiceName;
use statedb::{Row, Snapshot, Writer};
use tables::{Frontend, ServiceRow};

pub(crate) use self::prefixes::{Claim, Here, of_node};
use crate::message::Attributes;
use crate::plan::Entry;
use crate::rows::AdvertisedRoute;

type RouteKey = (Arc<str>, IpNet);
/// The index of an entry, and whether the origin is INCOMPLETE.
type Use = (usize, bool);

pub(crate) struct Advertised {
    table: Writer<AdvertisedRoute>,
    /// What the claims were made for; `None` before the first update.
    basis: Option<(Vec<Entry>, Here)>,
    /// By Service; `None` is the node itself.
    claims: BTreeMap<Option<ServiceName>, BTreeSet<Claim>>,
    /// For each route: how often each entry claims it, and with which origin.
    counts: BTreeMap<RouteKey, BTreeMap<Use, usize>>,
    /// Services with addresses that the kernel does not serve yet.
    waiting: BTreeSet<ServiceName>,
    /// Services whose cluster IPs are selected, but not served to the outside.
    pub(crate) unserved: BTreeSet<ServiceName>,
}

/// The Services as they are now.
pub(crate) struct Services {
    pub(crate) changed: BTreeSet<ServiceName>,
    pub(crate) services: Snapshot<ServiceRow>,
    pub(crate) frontends: Snapshot<Frontend>,
    /// The revision of the frontends that the kernel has.
    pub(crate) in_kernel: u64,
}

impl Advertised {
    pub(crate) fn new(table: Writer<AdvertisedRoute>) -> Self {
        Self {
            table,
            basis: None,
            claims: BTreeMap::new(),
            counts: BTreeMap::new(),
            waiting: BTreeSet::new(),
            unserved: BTreeSet::new(),
        }
    }

    pub(crate) fn update(&mut self, entries: &[Entry], here: &Here, of_node: BTreeSet<Claim>, now: Services) {
        let Services { mut changed, services, frontends, in_kernel } = now;
        let (before, mut touched) = (self.table.reader().snapshot(), BTreeSet::new());
        if self.basis.as_ref().is_none_or(|(known, there)| known != entries || there != here) {
            *self = Self { basis: Some((entries.to_vec(), here.clone())), ..Self::new(self.table.clone()) };
            changed.extend(services.iter().map(|row| row.key()));
            touched.extend(before.iter().map(|row| row.key()));
        }
        changed.append(&mut self.waiting);
        self.replace(entries, None, of_node, &mut touched);
        for name in changed {
            let text = name.to_string();
            let rows: Vec<_> = frontends.by("service", text.as_str()).collect();
            let (mut claims, is_unserved) = services
                .get(&name)
                .map(|row| prefixes::of_service(entries, here, &row.service, &rows))
                .unwrap_or_default();
            if rows.iter().any(|row| row.revision() > in_kernel) {
                claims.retain(|claim| before.get(&(Arc::clone(&entries[claim.entry].group), claim.prefix)).is_some());
                self.waiting.insert(name.clone());
            }
            if is_unserved {
                self.unserved.insert(name.clone())
            } else {
                self.unserved.remove(&name)
            };
            self.replace(entries, Some(name), claims, &mut touched);
        }
        let mut shared = BTreeMap::new();
        self.table.write(|txn| {
            for key in touched {
                match self.counts.get(&key) {
                    Some(counts) => {
                        let uses: Vec<_> = counts.keys().copied().collect();
                        let attributes = Arc::clone(shared.entry(uses).or_insert_with_key(|uses| merge(entries, uses)));
                        txn.upsert(AdvertisedRoute { group: key.0, prefix: key.1, attributes });
                    }
                    None => drop(txn.delete(&key)),
                }
            }
        });
    }

    fn replace(
        &mut self,
        entries: &[Entry],
        origin: Option<ServiceName>,
        new: BTreeSet<Claim>,
        touched: &mut BTreeSet<RouteKey>,
    ) {
        let old = self.claims.remove(&origin).unwrap_or_default();
        for claim in old.symmetric_difference(&new) {
            let (key, using) =
                ((Arc::clone(&entries[claim.entry].group), claim.prefix), (claim.entry, claim.is_incomplete));
            let counts = self.counts.entry(key.clone()).or_default();
            let count = counts.entry(using).or_default();
            *count = if new.contains(claim) { *count + 1 } else { *count - 1 };
            counts.retain(|_, count| *count > 0);
            if counts.is_empty() {
                self.counts.remove(&key);
            }
            touched.insert(key);
        }
        if !new.is_empty() {
            self.claims.insert(origin, new);
        }
    }
}

/// As in Cilium: all communities, and the highest preference.
fn merge(entries: &[Entry], uses: &[Use]) -> Arc<Attributes> {
    let all = || uses.iter().map(|(entry, _)| &entries[*entry].advertisement.attributes);
    Arc::new(Attributes {
        communities: all().flat_map(|it| &it.communities).copied().collect::<BTreeSet<_>>().into_iter().collect(),
        large_communities: all()
            .flat_map(|it| &it.large_communities)
            .copied()
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect(),
        local_preference: all().filter_map(|it| it.local_preference).max(),
        is_incomplete: uses.iter().all(|(_, is_incomplete)| *is_incomplete),
    })
}

#[cfg(test)]
mod tests;
