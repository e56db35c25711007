//! The id that the node publishes as its boot ID. All its keys are derived from it.
//!
//! A state that is made again counts its packets from 1. Under the same key that would repeat the cipher's nonces, the other node would
//! drop the packets as replays, and old packets could be replayed here (RFC 4303, 3.3.3). So lost states need a new id, also without a
//! reboot. Cilium's agents derive new keys from it as ours do.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};

use super::BOOT_ID_LEN;
use super::xfrm::StateId;

const FILE: &str = "ipsec-epoch";

pub(super) struct Epoch {
    file: PathBuf,
    pub(super) id: Arc<str>,
    /// The states that the kernel has had under this id, each with the request id of its key.
    used: BTreeSet<(StateId, u32)>,
}

impl Epoch {
    /// States of release 0.3.0 have no file, and are derived from the kernel's `boot_id`.
    pub(super) fn open(state_dir: &Path, boot_id: &Arc<str>, has_states: bool) -> Result<Self> {
        let file = state_dir.join(FILE);
        let saved = fs::read_to_string(&file).ok().filter(|id| id.len() == BOOT_ID_LEN);
        let id = saved.map_or_else(|| Arc::clone(boot_id), Arc::from);
        let mut epoch = Self { file, id, used: BTreeSet::new() };
        if !has_states {
            epoch.renew()?;
        }
        Ok(epoch)
    }

    pub(super) fn renew(&mut self) -> Result<()> {
        let hex = format!("{:032x}", rand::random::<u128>());
        let id = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-");
        atomic_file::write(&self.file, &id, atomic_file::PUBLIC)
            .with_context(|| format!("write {}", self.file.display()))?;
        self.id = id.into();
        self.used.clear();
        Ok(())
    }

    pub(super) fn note(&mut self, state: StateId, request: u32) {
        self.used.insert((state, request));
    }

    pub(super) fn has_had(&self, state: StateId, request: u32) -> bool {
        self.used.contains(&(state, request))
    }

    /// Forgets the states of keys that are no longer in use.
    pub(super) fn retain_keys(&mut self, is_in_use: impl Fn(u8) -> bool) {
        self.used.retain(|(state, _)| is_in_use(state.spi));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_lasts_as_long_as_the_states() {
        let folder = tempfile::tempdir().unwrap();
        let boot_id: Arc<str> = "b".repeat(BOOT_ID_LEN).into();
        let id = |has_states| Epoch::open(folder.path(), &boot_id, has_states).unwrap().id;
        assert_eq!(id(true), boot_id, "the states of 0.3.0");
        let first = id(false);
        assert_ne!(first, boot_id);
        assert_eq!(id(true), first);
        assert_ne!(id(false), first);
    }
}
