//! Copies tracked flows from the conntrack and NAT maps of another version into ours.
//!
//! A conntrack map whose layout or name differs cannot be used by our programs, and cannot be filled again from tables
//! either: only the kernel knows the flows. So its entries are copied before our programs take over, and once more
//! after, for flows that began in between; then its pin goes. Fields of an entry are only ever appended and zero means
//! "not known", so a longer value is cut and a shorter one is filled up.

use crate::{
    Error, MapId,
    load::set_cell,
    pins,
    sys::{self, Existing, MapInfo},
    version,
};
use ebpf_abi::{ConfigCell, MapSpec};
use std::{
    fs, io,
    os::fd::{AsFd, OwnedFd},
    path::{Path, PathBuf},
    sync::Arc,
};

/// Second pins of the maps for other protocols than TCP. Release 0.2.0 does not know these maps, but copies whatever is named
/// as a version of its own. Without its entry, a reply would be taken for the first packet of a flow, and never be translated.
const FOR_0_2: [(MapId, &str); 2] = [(MapId::CtAny4, "ct4_v0"), (MapId::CtAny6, "ct6_v0")];

/// A conntrack map of another version.
pub(crate) struct OldConntrack {
    spec: &'static MapSpec,
    map: OwnedFd,
    info: MapInfo,
    /// Its pin, unless that is ours by now.
    pin: Option<PathBuf>,
}

/// Opens every conntrack map below `root` that is pinned under another version's name. Maps that tables fill are not
/// among them.
pub(crate) fn find(root: &Path) -> Result<Vec<OldConntrack>, Error> {
    let mut found = Vec::new();
    for (spec, pin) in other_versions(root)? {
        if is_conntrack(spec) && !is_second_pin(&pin) {
            let failed = |source| Error::CheckPin { path: pin.clone(), source };
            let map = sys::object_get(&pin).map_err(failed)?;
            found.extend(OldConntrack::new(spec, map, Some(pin.clone())).map_err(failed)?);
        }
    }
    Ok(found)
}

/// Removes the maps for other protocols than TCP that have stayed pinned, unused, while 0.2.0 ran. Their entries would keep those
/// of 0.2.0 from being copied.
pub(crate) fn remove_outdated(root: &Path) -> Result<(), Error> {
    for [tcp, any] in pairs() {
        let path = pins::map(root, any.spec());
        if is_single(root, tcp) && path.exists() {
            fs::remove_file(&path).map_err(|source| Error::Remove { path, source })?;
        }
    }
    Ok(())
}

/// Replaces programs that use the old maps. Flows are copied right before, and those that began meanwhile right after.
pub(crate) fn take_over(
    root: &Path,
    old_maps: &mut Vec<Arc<OldConntrack>>,
    replace: impl FnOnce() -> Result<(), Error>,
) -> Result<(), Error> {
    copy_all(root, old_maps)?;
    set_cell(root, ConfigCell::CopyingFlows, u64::from(!old_maps.is_empty()))?;
    let done = replace().and_then(|()| copy_all(root, old_maps));
    if done.is_ok() {
        old_maps.clear();
    }
    done.and(set_cell(root, ConfigCell::CopyingFlows, 0))
}

pub(crate) fn copy_all(root: &Path, old_maps: &[Arc<OldConntrack>]) -> Result<(), Error> {
    for old in old_maps {
        let flows = old.copy(root)?;
        tracing::info!(flows, from = old.name(), "tracked flows copied from the conntrack map of another version");
    }
    Ok(())
}

/// Removes the pins of other versions, which nobody uses any more, and renews those for the way back.
pub(crate) fn replace_old_pins(root: &Path) -> Result<(), Error> {
    for (_, path) in other_versions(root)? {
        fs::remove_file(&path).map_err(|source| Error::CheckPin { path: path.clone(), source })?;
        if !is_second_pin(&path) {
            tracing::info!(pin = %path.display(), "pin of another version removed");
        }
    }
    for (map, name) in FOR_0_2 {
        let path = pins::maps(root).join(name);
        fs::hard_link(pins::map(root, map.spec()), &path).map_err(|source| Error::CheckPin { path, source })?;
    }
    Ok(())
}

pub(crate) fn is_second_pin(pin: &Path) -> bool {
    FOR_0_2.iter().any(|(_, name)| pin.ends_with(name))
}

pub(crate) fn is_conntrack(spec: &MapSpec) -> bool {
    destinations(spec).is_some()
}

/// The pin of version 1 that has a map's flows, if it is there, and whether the map is that of TCP.
pub(crate) fn single_pin(root: &Path, map: MapId) -> Option<(PathBuf, bool)> {
    let [tcp, _] = destinations(map.spec())?;
    let pin = pins::maps(root).join(format!("{}_v1", tcp.spec().name));
    pin.exists().then_some((pin, map == tcp))
}

/// Whether the last programs below `root` were those of a release with one map for the flows of all protocols: 0.2.0 or before.
#[must_use]
pub fn has_single_flow_maps(root: &Path) -> bool {
    is_single(root, MapId::Ct4)
}

fn is_single(root: &Path, tcp: MapId) -> bool {
    single_pin(root, tcp).is_some() && !pins::map(root, tcp.spec()).exists()
}

/// Where the entries of a map belong now: those of TCP, and the others.
fn destinations(spec: &MapSpec) -> Option<[MapId; 2]> {
    pairs().find(|pair| pair.iter().any(|map| map.spec() == spec))
}

/// Each map for TCP, with that for the other protocols.
fn pairs() -> impl Iterator<Item = [MapId; 2]> {
    [MapId::CONNTRACK, MapId::NAT].into_iter().flat_map(|[tcp4, any4, tcp6, any6]| [[tcp4, any4], [tcp6, any6]])
}

/// Pins that are named as one of our maps with another version.
fn other_versions(root: &Path) -> Result<Vec<(&'static MapSpec, PathBuf)>, Error> {
    let folder = pins::maps(root);
    let failed = |source| Error::PinDirectory { path: folder.clone(), source };
    let mut found = Vec::new();
    for entry in fs::read_dir(&folder).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let Some((base, version)) = name.rsplit_once("_v") else { continue };
        if let Some(spec) = version::all_maps().iter().find(|spec| spec.name == base && spec.pin != name)
            && version.parse::<u32>().is_ok()
        {
            found.push((spec, path));
        }
    }
    found.sort_by(|a, b| a.1.cmp(&b.1));
    Ok(found)
}

// === impl OldConntrack ===

impl OldConntrack {
    /// `None` when its keys have another layout: its flows cannot be copied then.
    pub(crate) fn new(spec: &'static MapSpec, map: OwnedFd, pin: Option<PathBuf>) -> io::Result<Option<Self>> {
        let info = sys::map_info(&map)?;
        let usable = info.key == spec.key && info.kind == spec.kind as u32;
        if !usable {
            tracing::warn!(
                map = spec.name,
                key = info.key,
                kind = info.kind,
                "tracked flows of another version cannot be copied: their map has other keys or another type"
            );
        }
        Ok(usable.then_some(Self { spec, map, info, pin }))
    }

    /// Copies every entry that our map does not have; how many there were.
    ///
    /// # Errors
    /// [`Error::CopyFlows`].
    fn copy(&self, root: &Path) -> Result<usize, Error> {
        self.copy_below(root).map_err(|source| Error::CopyFlows { path: pins::map(root, self.spec), source })
    }

    fn copy_below(&self, root: &Path) -> io::Result<usize> {
        let Some([tcp, any]) = destinations(self.spec) else { return Ok(0) };
        let [tcp, any] = [tcp, any].map(|map| sys::object_get(&pins::map(root, map.spec())));
        let (tcp, any) = (tcp?, any?);
        let rows = sys::dump(&self.map, self.info.key as usize, self.info.value as usize)?;
        let mut copied = 0;
        for (key, mut value) in rows {
            value.resize(self.spec.value as usize, 0);
            // In both families, protocol, scope and frontend are the last four bytes.
            let into = if key.last_chunk::<4>().is_some_and(|tail| i32::from(tail[0]) == libc::IPPROTO_TCP) {
                &tcp
            } else {
                &any
            };
            // What our programs have written since is newer.
            match sys::update_elem_if(into.as_fd(), &key, &value, Existing::Keep) {
                Ok(()) => copied += 1,
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error),
            }
        }
        Ok(copied)
    }

    fn name(&self) -> String {
        let pin = self.pin.as_ref().and_then(|pin| pin.file_name()).map(|name| name.to_string_lossy().into_owned());
        pin.unwrap_or_else(|| format!("{} of another layout", self.spec.name))
    }
}
