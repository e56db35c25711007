//! The node's ranges on disk, with the name of the node that they were given to.
//!
//! The name has a file of its own, so that earlier releases can still read the ranges. Ranges that they wrote have no
//! name, and count as this node's.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result};
use model::{NodeName, PodRange};
use wire::own;

const RANGES: &str = "pod-ranges";
const NODE: &str = "pod-ranges-node";

/// Returns the ranges of this node; `None` if none are saved, or those of another name.
pub(super) fn load(lib_dir: &Path, node: &NodeName) -> Result<Option<Vec<PodRange>>> {
    if let Some(other) = other_owner(lib_dir, node)? {
        tracing::warn!(other, "the saved pod ranges are those of another node name: existing pods must be added again");
        return Ok(None);
    }
    let path = lib_dir.join(RANGES);
    let decode = |bytes: Vec<u8>| {
        let ranges = own::decode_ranges(&bytes).filter(|ranges| !ranges.is_empty());
        ranges.with_context(|| format!("{} holds no ranges: remove it to ask again", path.display()))
    };
    read(&path)?.map(decode).transpose()
}

/// Saves the ranges, unless they are saved. Wherever it is interrupted, no ranges stand under a wrong name.
pub(super) fn save(lib_dir: &Path, node: &NodeName, ranges: &[PodRange]) -> Result<()> {
    let path = lib_dir.join(RANGES);
    if other_owner(lib_dir, node)?.is_some() && path.exists() {
        std::fs::remove_file(&path).with_context(|| format!("remove {}", path.display()))?;
    }
    for (path, bytes) in [(lib_dir.join(NODE), node.as_str().as_bytes()), (path, &own::encode_ranges(ranges))] {
        if read(&path)?.as_deref() != Some(bytes) {
            let written = atomic_file::write(&path, bytes, atomic_file::PUBLIC);
            written.with_context(|| format!("write {}", path.display()))?;
        }
    }
    Ok(())
}

fn other_owner(lib_dir: &Path, node: &NodeName) -> Result<Option<String>> {
    let owner = read(&lib_dir.join(NODE))?.map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned());
    Ok(owner.filter(|owner| owner != node.as_str()))
}

fn read(path: &Path) -> Result<Option<Vec<u8>>> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("read {}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A clone under a new name kept the range of its original.
    #[test]
    fn ranges_belong_to_a_name_and_those_of_earlier_releases_to_whoever_finds_them() {
        let folder = tempfile::tempdir().unwrap();
        let (a2, a5) = ("a2".parse().unwrap(), "a5".parse().unwrap());
        let ranges = |text: &str| own::decode_ranges(text.as_bytes());
        std::fs::write(folder.path().join(RANGES), "10.3.1.0/24").unwrap();
        assert_eq!(load(folder.path(), &a2).unwrap(), ranges("10.3.1.0/24"));
        save(folder.path(), &a2, &ranges("10.3.1.0/24").unwrap()).unwrap();
        assert_eq!(load(folder.path(), &a5).unwrap(), None);
        save(folder.path(), &a5, &ranges("10.3.2.0/24").unwrap()).unwrap();
        assert_eq!(load(folder.path(), &a5).unwrap(), ranges("10.3.2.0/24"));
        assert_eq!(std::fs::read(folder.path().join(RANGES)).unwrap(), b"10.3.2.0/24", "as earlier releases read it");
    }
}
