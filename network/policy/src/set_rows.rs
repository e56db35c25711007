//! The rows of one set, counted before they are made.
//!
//! Peers that have the same grants have the same rows, except for their own number. So the rows of such a [`Profile`] are
//! computed once, and the size of the set is a sum of products.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use model::{Direction, NamedPort, NumericIdentity, PortPrefix};
use tables::{Excess, PolicyKey, PolicyMapRow, PolicyVerdict};

use crate::grants::{Grants, Shared, distinct};
use crate::rows::rows_for;
use crate::{Limits, RowOp};

/// Counting goes on for this many steps beyond the limit, because the whole number tells people how much to change.
const SPARE_STEPS: usize = 1 << 15;

/// All that the rows of a peer depend on.
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct Profile {
    grants: Vec<Shared<Grants>>,
    /// Those of its aggregate and of identity 0, in a set that needs Envoy.
    inherited: Vec<Shared<Grants>>,
    named_ports: Vec<NamedPort>,
}

#[derive(Default)]
pub(crate) struct SetRows {
    by_peer: BTreeMap<NumericIdentity, Arc<Profile>>,
    profiles: HashMap<Arc<Profile>, InUse>,
    /// Profiles without rows. Some may be in use no more.
    uncounted: VecDeque<Arc<Profile>>,
    /// The rows of all peers whose profile is counted.
    count: usize,
    /// The steps of all profiles.
    steps: usize,
    /// While this is set, the table has the rows of [`closed`]. Otherwise it has those of all peers.
    excess: Option<Excess>,
}

struct InUse {
    peers: usize,
    rows: Option<Rows>,
}

/// Sorted by key, without set and peer.
type Rows = Arc<[PolicyMapRow]>;

// === impl Profile ===

impl Profile {
    /// `None` for a peer without grants. `named_ports` is called only if a term needs them.
    pub(crate) fn new(
        grants: Vec<Shared<Grants>>,
        inherited: Vec<Shared<Grants>>,
        named_ports: impl FnOnce() -> Vec<NamedPort>,
    ) -> Option<Self> {
        let named_ports = if grants.iter().any(|grants| grants.names_ports) { named_ports() } else { Vec::new() };
        let mut grants = distinct(grants);
        grants.shrink_to_fit();
        (!grants.is_empty()).then_some(Self { grants, inherited, named_ports })
    }

    fn steps(&self) -> usize {
        self.grants.iter().chain(&self.inherited).map(|grants| grants.steps).sum()
    }
}

// === impl SetRows ===

impl SetRows {
    /// Gives peers their profiles, and adds the changes of the table to `ops`. `known` is an excess that was found earlier.
    pub(crate) fn update(
        &mut self,
        set: NumericIdentity,
        peers: impl Iterator<Item = (NumericIdentity, Option<Profile>)>,
        (limits, known): (Limits, Option<Excess>),
        ops: &mut Vec<RowOp>,
    ) {
        let changed: BTreeMap<_, _> = peers.filter_map(|(peer, now)| Some((peer, self.replace(peer, now)?))).collect();
        let excess = known.or_else(|| self.count(limits));
        match (std::mem::replace(&mut self.excess, excess), excess) {
            (None, None) => {
                for (peer, before) in &changed {
                    diff(set, *peer, before, self.rows(*peer), ops);
                }
            }
            (None, Some(excess)) => {
                let kept = self.by_peer.keys().filter(|peer| !changed.contains_key(peer));
                let before = changed.iter().map(|(peer, rows)| (*peer, &**rows));
                for (peer, rows) in before.chain(kept.map(|peer| (*peer, self.rows(*peer)))) {
                    diff(set, peer, rows, &[], ops);
                }
                ops.extend(closed(set, excess).map(RowOp::Upsert));
            }
            (Some(before), None) => {
                ops.extend(closed(set, before).map(|row| RowOp::Delete(row.key)));
                self.by_peer.keys().for_each(|peer| diff(set, *peer, &[], self.rows(*peer), ops));
            }
            (Some(before), Some(now)) if before != now => ops.extend(closed(set, now).map(RowOp::Upsert)),
            (Some(_), Some(_)) => {}
        }
    }

    /// The peers that have grants.
    pub(crate) fn peers(&self) -> impl Iterator<Item = NumericIdentity> {
        self.by_peer.keys().copied()
    }

    /// Adds the changes that delete all rows.
    pub(crate) fn delete(self, set: NumericIdentity, ops: &mut Vec<RowOp>) {
        match self.excess {
            Some(excess) => ops.extend(closed(set, excess).map(|row| RowOp::Delete(row.key))),
            None => self.by_peer.keys().for_each(|peer| diff(set, *peer, self.rows(*peer), &[], ops)),
        }
    }

    /// Returns the rows that the peer had; `None` if its profile is the same.
    fn replace(&mut self, peer: NumericIdentity, now: Option<Profile>) -> Option<Rows> {
        if self.by_peer.get(&peer).map(|profile| &**profile) == now.as_ref() {
            return None;
        }
        let before = match now.map(|profile| self.acquire(profile)) {
            Some(profile) => self.by_peer.insert(peer, profile),
            None => self.by_peer.remove(&peer),
        };
        Some(before.and_then(|profile| self.release(&profile)).unwrap_or_default())
    }

    fn acquire(&mut self, profile: Profile) -> Arc<Profile> {
        let profile = self.profiles.get_key_value(&profile).map_or_else(|| Arc::new(profile), |(it, _)| Arc::clone(it));
        let in_use = self.profiles.entry(Arc::clone(&profile)).or_insert_with(|| {
            self.steps += profile.steps();
            self.uncounted.push_back(Arc::clone(&profile));
            InUse { peers: 0, rows: None }
        });
        in_use.peers += 1;
        self.count += in_use.rows.as_ref().map_or(0, |rows| rows.len());
        profile
    }

    fn release(&mut self, profile: &Profile) -> Option<Rows> {
        let in_use = self.profiles.get_mut(profile)?;
        let rows = in_use.rows.clone();
        self.count -= rows.as_ref().map_or(0, |rows| rows.len());
        in_use.peers -= 1;
        if in_use.peers == 0 {
            self.profiles.remove(profile);
            self.steps -= profile.steps();
        }
        rows
    }

    /// Computes the rows of new profiles until the set is known to fit, or not to.
    fn count(&mut self, limits: Limits) -> Option<Excess> {
        if self.uncounted.len() > 2 * self.profiles.len() {
            self.uncounted.retain(|profile| self.profiles.contains_key(profile));
        }
        if self.steps > limits.steps {
            return Some(Excess::Overlaps);
        }
        let (max, mut spare) = (limits.rows as usize, SPARE_STEPS);
        let small = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        while let Some(profile) = self.uncounted.pop_front() {
            let Some(in_use) = self.profiles.get_mut(&profile).filter(|in_use| in_use.rows.is_none()) else { continue };
            if self.count > max {
                let Some(left) = spare.checked_sub(profile.steps()) else {
                    self.uncounted.push_front(profile);
                    return Some(Excess::AtLeast(small(self.count)));
                };
                spare = left;
            }
            let [own, inherited] =
                [&profile.grants, &profile.inherited].map(|all| all.iter().flat_map(|grants| grants.terms()));
            let rows = rows_for(own, inherited, &profile.named_ports);
            self.count += rows.len() * in_use.peers;
            in_use.rows = Some(rows.into());
        }
        (self.count > max).then(|| Excess::Rows(small(self.count)))
    }

    fn rows(&self, peer: NumericIdentity) -> &[PolicyMapRow] {
        self.by_peer.get(&peer).and_then(|profile| self.profiles.get(profile)?.rows.as_deref()).unwrap_or_default()
    }
}

/// The rows of a set that is too large.
fn closed(set: NumericIdentity, excess: Excess) -> [PolicyMapRow; 2] {
    Direction::BOTH.map(|direction| {
        let key = PolicyKey { set, direction, remote: NumericIdentity::UNKNOWN, port: PortPrefix::ALL };
        PolicyMapRow { excess: Some(excess), ..PolicyMapRow::new(key, PolicyVerdict::Deny) }
    })
}

/// Adds the changes from one sorted list of a peer's rows to another.
fn diff(
    set: NumericIdentity,
    remote: NumericIdentity,
    before: &[PolicyMapRow],
    now: &[PolicyMapRow],
    ops: &mut Vec<RowOp>,
) {
    let key = |row: &PolicyMapRow| PolicyKey { set, remote, ..row.key };
    let find = |rows: &[PolicyMapRow], row: &PolicyMapRow| rows.binary_search_by_key(&row.key, |other| other.key).ok();
    let changed = now.iter().filter(|row| find(before, row).is_none_or(|at| before[at] != **row));
    ops.extend(changed.map(|row| RowOp::Upsert(PolicyMapRow { key: key(row), ..row.clone() })));
    ops.extend(before.iter().filter(|row| find(now, row).is_none()).map(|row| RowOp::Delete(key(row))));
}
