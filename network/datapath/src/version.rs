//! The programs and the layouts of maps that this process uses.
//!
//! Upgrades are tested with a next version, whose conntrack entries have one more field. It is chosen when the process
//! starts, not by a feature, so that no crate is built twice for it. The linker leaves it out of binaries that never choose it.

use std::sync::OnceLock;

use ebpf_abi::{MapSpec, maps};

/// What the feature `next-layout` of `ebpf/abi` appends to a conntrack entry, in bytes.
const APPENDED: u32 = 8;

static NEXT: OnceLock<Version> = OnceLock::new();

struct Version {
    object: &'static [u8],
    maps: Vec<MapSpec>,
}

/// Makes this process the next version. Call it before anything else in this crate.
pub fn become_next_version() {
    NEXT.get_or_init(next_version);
}

/// It is committed, so that a build needs no compiler for BPF; `cargo xtask tidy` compares it with its sources.
pub(crate) fn object() -> &'static [u8] {
    let current = aya::include_bytes_aligned!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../ebpf/objects/causeway.o"));
    NEXT.get().map_or(current, |next| next.object)
}

/// Every map of the [`object`].
pub(crate) fn all_maps() -> &'static [MapSpec] {
    NEXT.get().map_or(maps::ALL, |next| &next.maps)
}

/// The layout that a conntrack map has in this process.
pub(crate) fn conntrack_map(current: &'static MapSpec) -> &'static MapSpec {
    NEXT.get().and_then(|next| next.maps.iter().find(|spec| spec.name == current.name)).unwrap_or(current)
}

fn next_version() -> Version {
    let changed = |spec: &MapSpec| match spec.name {
        "ct4" => MapSpec { pin: "ct4_v3", value: spec.value + APPENDED, ..*spec },
        "ct6" => MapSpec { pin: "ct6_v3", value: spec.value + APPENDED, ..*spec },
        // These keep their pins, so that an upgrade meets both kinds of change.
        "ct_any4" | "ct_any6" => MapSpec { value: spec.value + APPENDED, ..*spec },
        _ => *spec,
    };
    Version {
        object: aya::include_bytes_aligned!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../ebpf/objects/causeway-next.o")),
        maps: maps::ALL.iter().map(changed).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_layouts_of_the_next_version_are_those_of_its_object() {
        let next = next_version();
        let object = aya_obj::Object::parse(next.object).unwrap();
        let flows: Vec<_> = next.maps.iter().filter(|spec| spec.kind == ebpf_abi::MapKind::LruHash).collect();
        for spec in &flows {
            assert_eq!(object.maps[spec.name].value_size(), spec.value, "{}", spec.name);
        }
        assert!(flows.iter().any(|spec| spec.name == maps::CT4.name && spec.pin != maps::CT4.pin));
    }
}
