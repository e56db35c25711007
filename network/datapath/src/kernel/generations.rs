//! Makes the cached decisions stale that depend on changed rows.

use crate::{MapId, addr, pins, sys};
use ebpf_abi::{
    Addr4, Addr6, Ct4Key, Ct6Key, EgressKey, Generation, LpmKey, Plain, PolicyLpmKey, Proof, Service4Key, Service6Key,
    maps,
};
use std::{io, net::IpAddr, path::Path, sync::atomic::Ordering};

/// Lower identities may stand for many others in a policy row.
const FIRST_SINGLE_IDENTITY: u32 = 256;

pub(super) struct Generations(sys::SharedWords);

impl Generations {
    /// `None` beside the programs of a release without a flow cache.
    pub(super) fn open(root: &Path) -> io::Result<Option<Self>> {
        match sys::object_get(&pins::map(root, &maps::GENERATIONS)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            map => Ok(Some(Self(sys::SharedWords::new(&map?, Generation::COUNT)?))),
        }
    }

    /// Call it after the change. The first increment of `CHANGES` keeps a walk that has read the old rows from being cached, and
    /// the second makes every entry compare its counters.
    pub(super) fn increment(&self, generations: impl Iterator<Item = Generation>) {
        for generation in [Generation::CHANGES].into_iter().chain(generations).chain([Generation::CHANGES]) {
            self.0[generation.index()].fetch_add(1, Ordering::SeqCst);
        }
    }
}

/// The counter of the decisions that may have read a row, or found it missing. `None` if there are none.
pub(super) fn of_row(map: MapId, key: &[u8]) -> Option<Generation> {
    let narrow = match map {
        // Only the first packet of a flow reads these.
        MapId::Affinity | MapId::AffinityMatch | MapId::Maglev | MapId::SourceRanges | MapId::PodNamespaces => {
            return None;
        }
        MapId::Ipcache4 | MapId::Endpoints4 => Addr4::from_bytes(key).map(Generation::of_address),
        MapId::Ipcache6 | MapId::Endpoints6 => Addr6::from_bytes(key).map(Generation::of_address),
        MapId::Services4 => Service4Key::from_bytes(key).map(|key| Generation::of_address(key.addr)),
        MapId::Services6 => Service6Key::from_bytes(key).map(|key| Generation::of_address(key.addr)),
        MapId::Backends4 | MapId::Backends6 => u32::from_bytes(key).map(Generation::of_backend),
        MapId::ReverseNat4 | MapId::ReverseNat6 => u16::from_bytes(key).map(Generation::of_frontend),
        MapId::Policy => u32::from_bytes(key).map(Generation::of_identity),
        MapId::PolicySet(set) => PolicyLpmKey::from_bytes(key).map(|PolicyLpmKey { key, .. }| {
            Generation::of_identity(if key.identity < FIRST_SINGLE_IDENTITY { set } else { key.identity })
        }),
        MapId::Auth => Proof::from_bytes(key).map(|proof| Generation::of_identity(proof.identity)),
        MapId::Egress => LpmKey::<EgressKey>::from_bytes(key).map(|key| match addr::ip6(key.addr.pod).to_canonical() {
            IpAddr::V4(pod) => Generation::of_address(addr::addr4(pod)),
            IpAddr::V6(_) => Generation::of_address(key.addr.pod),
        }),
        MapId::Ct4 | MapId::CtAny4 | MapId::Nat4 | MapId::NatAny4 => {
            Ct4Key::from_bytes(key).as_ref().map(Generation::of_key)
        }
        MapId::Ct6 | MapId::CtAny6 | MapId::Nat6 | MapId::NatAny6 => {
            Ct6Key::from_bytes(key).as_ref().map(Generation::of_key)
        }
        _ => None,
    };
    Some(narrow.unwrap_or(Generation::EVERYTHING))
}
