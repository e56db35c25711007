//! Policy rows: from the table to the keys and values of the kernel.

use crate::{
    MapId,
    plan::{Op, Rows},
};
use ebpf_abi::{POLICY_STATIC_PREFIX, Plain, PolicyEntry, PolicyKey as AbiKey, PolicyLpmKey};
use model::{Authentication, Direction};
use std::collections::{BTreeMap, BTreeSet};
use tables::{PolicyKey, PolicyMapRow, PolicyVerdict};

pub fn upsert(row: &PolicyMapRow) -> Op {
    Op::Update { map: MapId::PolicySet(row.key.set.get()), key: key(&row.key), value: value(row) }
}

pub fn delete(gone: &PolicyKey) -> Op {
    Op::Delete { map: MapId::PolicySet(gone.set.get()), key: key(gone) }
}

fn key(key: &PolicyKey) -> Vec<u8> {
    let prefix_len = POLICY_STATIC_PREFIX + u32::from(key.port.length());
    let key = AbiKey {
        identity: key.remote.get(),
        egress: u8::from(key.direction == Direction::Egress),
        proto: key.port.proto().number(),
        dport: key.port.first().to_be(),
    };
    PolicyLpmKey { prefix_len, key }.as_bytes().to_vec()
}

fn value(row: &PolicyMapRow) -> Vec<u8> {
    let mut flags = PolicyEntry::flags(row.verdict == PolicyVerdict::Deny, row.key.port.length());
    let judges = row.proxy.as_ref().is_some_and(|proxy| proxy.rules.iter().all(|rules| rules.listener.is_none()));
    if judges && row.key.direction == Direction::Egress {
        flags |= PolicyEntry::JUDGES_EGRESS;
    }
    let proxy_port = if row.verdict == PolicyVerdict::Dns { PolicyEntry::DNS_PROXY } else { row.proxy_port.to_be() };
    let auth = row.authentication.map_or(0, |(mode, l4_prefix)| {
        l4_prefix << 2
            | match mode {
                Authentication::Disabled => PolicyEntry::AUTH_DISABLED,
                Authentication::Required => PolicyEntry::AUTH_REQUIRED,
                Authentication::AlwaysFails => PolicyEntry::AUTH_ALWAYS_FAILS,
            }
    });
    PolicyEntry { precedence: row.verdict.precedence(), proxy_port, flags, auth, cookie: 0 }.as_bytes().to_vec()
}

/// The whole content of every set; `used` sets are there even when no row is in them, because an
/// empty set denies by policy and a missing one is a fault.
pub fn wanted<'a>(table: impl Iterator<Item = &'a PolicyMapRow>, used: &BTreeSet<u32>) -> BTreeMap<u32, Rows> {
    let mut sets: BTreeMap<u32, Rows> = used.iter().map(|set| (*set, Rows::new())).collect();
    for row in table {
        sets.entry(row.key.set.get()).or_default().extend([(key(&row.key), value(row))]);
    }
    sets
}
