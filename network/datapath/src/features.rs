//! Checks what the kernel and this process must be able to do, without changing anything.

use crate::sys;
use ebpf_abi::{MapKind, maps};
use std::{fs, io, path::Path};

/// `CAP_*`, with the kernel's numbers.
const NET_ADMIN: u32 = 12;
const SYS_ADMIN: u32 = 21;
const PERFMON: u32 = 38;
const BPF: u32 = 39;

/// The oldest supported kernel, because it has `bpf_redirect_peer`, which takes packets into a pod. The test
/// `requirements` fails when the programs use anything newer.
pub(crate) const OLDEST: (u32, u32) = (5, 10);
/// The kernel modules that clsact filters need; they are used where the kernel has no tcx.
const FILTER_MODULES: [&str; 2] = ["sch_ingress", "cls_bpf"];

/// One thing that the datapath needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Feature {
    pub name: &'static str,
    /// Why it is missing, and how to fix that.
    pub missing: Option<String>,
}

/// Everything that [`crate::Datapath::start`] needs, with pins below `bpf_root`.
#[must_use]
pub fn features(bpf_root: &Path) -> Vec<Feature> {
    let capabilities = effective();
    let has = |wanted: &[u32]| wanted.iter().any(|bit| capabilities & (1 << bit) != 0);
    let capability = |name, wanted: &[u32]| {
        let missing = (!has(wanted)).then(|| "run as root, or grant it to the process".to_owned());
        Feature { name, missing }
    };
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let old = version(&release).is_none_or(|version| version < OLDEST);
    let kernel = old
        .then(|| format!("this is {}: the eBPF helper redirect_peer needs {}.{}", release.trim(), OLDEST.0, OLDEST.1));
    let mut features = vec![
        Feature { name: "kernel 5.10", missing: kernel },
        capability("CAP_NET_ADMIN", &[NET_ADMIN]),
        capability("CAP_BPF", &[BPF, SYS_ADMIN]),
        capability("CAP_PERFMON", &[PERFMON, SYS_ADMIN]),
        Feature { name: "bpffs", missing: sys::bpffs_fault(bpf_root, has(&[SYS_ADMIN])) },
    ];
    // Without the capability every map would be reported as missing, too.
    if has(&[BPF, SYS_ADMIN]) {
        sys::lift_memory_limit();
        if !sys::has_tcx().unwrap_or_default() {
            features.push(Feature { name: "clsact filters", missing: no_filters(release.trim()) });
        }
        for (name, kind) in [
            ("hash maps", MapKind::Hash),
            ("LPM tries", MapKind::LpmTrie),
            ("LRU hashes", MapKind::LruHash),
            ("ring buffers", MapKind::RingBuf),
        ] {
            features.push(Feature { name, missing: probe(kind).err().map(|error| error.to_string()) });
        }
    }
    features
}

/// Creates a map of this kind and drops it.
fn probe(kind: MapKind) -> io::Result<()> {
    let spec = maps::ALL.iter().find(|spec| spec.kind as u32 == kind as u32);
    let spec = spec.ok_or_else(|| io::Error::other("no map of this kind is in use"))?;
    // A ring buffer is made of whole pages.
    let size = if matches!(kind, MapKind::RingBuf) { spec.max_entries } else { 8 };
    sys::create_map(spec.kind as u32, spec.key, spec.value, size, spec.flags).map(drop)
}

/// The modules for filters that are not installed for this kernel. Without a list of modules, as in a container without
/// the host's /lib/modules, none is reported, and attaching fails later.
fn no_filters(release: &str) -> Option<String> {
    let lists = ["modules.dep", "modules.builtin"].map(|list| format!("/lib/modules/{release}/{list}"));
    let listed: String = lists.iter().filter_map(|list| fs::read_to_string(list).ok()).collect();
    let lacks =
        |module: &&str| !listed.contains(&format!("/{module}.ko")) && !Path::new("/sys/module").join(module).exists();
    let missing: Vec<&str> = FILTER_MODULES.into_iter().filter(lacks).collect();
    (!listed.is_empty() && !missing.is_empty())
        .then(|| format!("this kernel has neither tcx nor {}: install its full set of modules", missing.join(" and ")))
}

/// The capabilities in force for this thread.
fn effective() -> u64 {
    let status = fs::read_to_string("/proc/thread-self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    line.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok()).unwrap_or_default()
}

fn version(release: &str) -> Option<(u32, u32)> {
    let mut parts = release.split(|c: char| !c.is_ascii_digit());
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_by_number() {
        assert_eq!(version("6.18.44-x"), Some((6, 18)));
        assert!(version("5.9.16") < Some(OLDEST) && version("10.0") > Some(OLDEST));
        assert_eq!(version("x"), None);
    }

    #[test]
    fn a_file_is_no_place_for_pins() {
        let file = std::env::temp_dir().join(format!("causeway-features-{}", std::process::id()));
        fs::write(&file, "x").unwrap();
        let found = features(&file);
        let bpffs = found.iter().find(|feature| feature.name == "bpffs").unwrap();
        assert!(bpffs.missing.as_ref().unwrap().contains("is not a directory"), "{found:?}");
        fs::remove_file(&file).unwrap();
    }
}
