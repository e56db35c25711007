//! The rows of one frontend, and the steps from one version of them to the next.

use super::{maglev, rows};
use crate::{
    MapId, addr,
    plan::{Op, Rows},
};
use ebpf_abi::{AffinityMatch, Plain, ServiceEntry, ServiceFlags, ServiceScope};
use model::{L3n4Addr, Prefix};
use std::collections::{BTreeMap, BTreeSet};
use tables::{Frontend, FrontendKind, Outside, SourceRanges};

const SCOPES: [u8; 3] = [ServiceScope::CLUSTER, ServiceScope::OUTSIDE, ServiceScope::SKIPPED];

/// What the kernel holds of a frontend. The default is nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Realized {
    /// In the order of [`SCOPES`].
    scopes: [Scope; 3],
    /// Keys in the maps `affinity_match` and `source_ranges`.
    members: BTreeSet<(MapId, Vec<u8>)>,
    /// Rows of the map `maglev`.
    table: Rows,
    /// Every backend it refers to, draining ones included, with the state it gives them.
    pub(super) uses: BTreeMap<L3n4Addr, u8>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Scope {
    /// Slot 0.
    head: Option<ServiceEntry>,
    /// Backends by slot, the first being slot 1.
    slots: Vec<u32>,
}

/// Steps in three groups, which are applied in this order.
#[derive(Default)]
pub(super) struct Steps {
    /// What slot 0 is going to refer to.
    pub(super) before: Vec<Op>,
    pub(super) heads: Vec<Op>,
    /// What it no longer refers to.
    pub(super) after: Vec<Op>,
}

impl Realized {
    /// `slots` has the backends' numbers for each of [`SCOPES`].
    pub(super) fn new(frontend: &Frontend, number: u16, slots: [Vec<u32>; 3], uses: BTreeMap<L3n4Addr, u8>) -> Self {
        let flag = |is_set: bool, flag: u16| if is_set { flag } else { 0 };
        let SourceRanges { ranges, excludes_node, spares_pods } = &frontend.source_ranges;
        let restricted = flag(!ranges.is_empty(), ServiceFlags::SOURCE_RANGES);
        let external = flag(frontend.kind == FrontendKind::ExternalIp, ServiceFlags::EXTERNAL_IP);
        let skipped = frontend.redirect.as_ref().map_or(&[][..], |redirect| &redirect.skipped);
        let inside = flag(!*spares_pods, restricted)
            | flag(!skipped.is_empty(), ServiceFlags::SKIPS_CLIENTS)
            | flag(*excludes_node, ServiceFlags::EXCLUDES_NODE)
            | flag(frontend.addr.ip.is_loopback(), ServiceFlags::NODE_ONLY)
            | external
            | flag(frontend.is_unknown_to_kube_proxy(), ServiceFlags::BESIDE_KUBE_PROXY);
        let outside = frontend.outside.as_ref().map(|outside| {
            restricted
                | external
                | flag(frontend.has_backends_only_elsewhere(), ServiceFlags::BACKENDS_ELSEWHERE)
                | flag(outside.maglev.is_some(), ServiceFlags::MAGLEV)
                | flag(outside.returns_directly, ServiceFlags::DIRECT_RETURN)
        });
        // Only load balancers and external IPs have source ranges, and they are never redirected.
        let listed = ranges.iter().copied().chain(skipped.iter().copied().map(Prefix::host));
        let members = listed.map(|range| (MapId::SourceRanges, addr::range_key(number, range))).collect();
        let mut realized = Self { members, uses, ..Self::default() };
        if let Some(Outside { maglev: Some(parameters), backends, .. }) = &frontend.outside {
            let numbered = backends.iter().zip(&slots[1]).map(|(backend, id)| (backend.addr, *id));
            realized.table.extend(maglev::rows(parameters, number, numbered));
        }
        for ((scope, slots), flags) in
            SCOPES.into_iter().zip(slots).zip([Some(inside), outside, (!skipped.is_empty()).then_some(0)])
        {
            if frontend.affinity_secs.is_some() {
                let key =
                    |id: &u32| AffinityMatch { backend_id: *id, rev_nat: number, scope, pad: 0 }.as_bytes().to_vec();
                realized.members.extend(slots.iter().map(|id| (MapId::AffinityMatch, key(id))));
            }
            let (backend_id, count) =
                (frontend.affinity_secs.unwrap_or(0), u16::try_from(slots.len()).unwrap_or(u16::MAX));
            let head = flags.map(|flags| ServiceEntry { backend_id, count, rev_nat: number, flags, pad: 0 });
            realized.scopes[usize::from(scope)] = Scope { head, slots };
        }
        realized
    }

    /// The steps from `old` to this. Slot 0 never counts a slot that is missing.
    pub(super) fn steps_from(&self, old: &Self, addr: L3n4Addr) -> Steps {
        let mut steps = Steps::default();
        for (map, key) in self.members.difference(&old.members).cloned() {
            steps.before.push(Op::Update { map, key, value: addr::MEMBER.to_vec() });
        }
        let table = crate::plan::difference(MapId::Maglev, &self.table, old.table.clone().into_iter().collect());
        steps.before.extend(table.updates);
        steps.after.extend(table.deletes);
        for ((scope, new), old) in SCOPES.into_iter().zip(&self.scopes).zip(&old.scopes) {
            if new.head != old.head {
                // The head for pods refers to that for the skipped ones.
                let is_first = scope == ServiceScope::SKIPPED && new.head.is_some();
                steps.heads.insert(if is_first { 0 } else { steps.heads.len() }, rows::slot(addr, scope, 0, new.head));
            }
            let group = if new.slots.len() < old.slots.len() { &mut steps.after } else { &mut steps.before };
            for at in (0..new.slots.len().max(old.slots.len())).filter(|at| new.slots.get(*at) != old.slots.get(*at)) {
                let entry = new.slots.get(at).map(|id| ServiceEntry { backend_id: *id, ..ServiceEntry::default() });
                group.push(rows::slot(addr, scope, at + 1, entry));
            }
        }
        steps.after.extend(old.members.difference(&self.members).cloned().map(|(map, key)| Op::Delete { map, key }));
        steps
    }
}
