//! The id that the node publishes as its boot ID. All its keys are derived from it.
//!
//! A state that is made again counts its packets from 1. Under the same key that would repeat the cipher's nonces, the other node would
//! drop the packets as replays, and old packets could be replayed here (RFC 4303, 3.3.3). So lost states need a new id, also without a
//! reboot. Cilium's agents derive new keys from it as ours do.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};

use super::BOOT_ID_LEN;
use super::xfrm::StateId;

const FILE: &str = "ipsec-epoch";
/// A line for each of [`Epoch::used`]. It need not outlive a reboot, as the states do not.
const USED_FILE: &str = "ipsec-states";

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
        let used = fs::read_to_string(state_dir.join(USED_FILE)).unwrap_or_default();
        let mut epoch = Self { file, id, used: used.lines().filter_map(parse).collect() };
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
        self.save()
    }

    pub(super) fn note(&mut self, state: StateId, request: u32) -> Result<()> {
        if !self.used.insert((state, request)) {
            return Ok(());
        }
        let path = self.used_file();
        let file = File::options().create(true).append(true).open(&path);
        let written = file.and_then(|mut file| file.write_all(line(&(state, request)).as_bytes()));
        written.with_context(|| format!("write {}", path.display()))
    }

    pub(super) fn has_had(&self, state: StateId, request: u32) -> bool {
        self.used.contains(&(state, request))
    }

    /// Forgets the states of keys that are no longer in use.
    pub(super) fn retain_keys(&mut self, is_in_use: impl Fn(u8) -> bool) -> Result<()> {
        let before = self.used.len();
        self.used.retain(|(state, _)| is_in_use(state.spi));
        if self.used.len() == before { Ok(()) } else { self.save() }
    }

    fn save(&self) -> Result<()> {
        let path = self.used_file();
        let text: String = self.used.iter().map(line).collect();
        atomic_file::write(&path, &text, atomic_file::PUBLIC).with_context(|| format!("write {}", path.display()))
    }

    fn used_file(&self) -> PathBuf {
        self.file.with_file_name(USED_FILE)
    }
}

fn line((state, request): &(StateId, u32)) -> String {
    format!("{} {} {} {request}\n", state.source, state.destination, state.spi)
}

fn parse(line: &str) -> Option<(StateId, u32)> {
    let [source, destination, spi, request] = line.split(' ').collect::<Vec<_>>().try_into().ok()?;
    let state =
        StateId { source: source.parse().ok()?, destination: destination.parse().ok()?, spi: spi.parse().ok()? };
    Some((state, request.parse().ok()?))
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

    #[test]
    fn the_next_agent_knows_which_states_there_were() {
        let folder = tempfile::tempdir().unwrap();
        let open = |has_states| Epoch::open(folder.path(), &"b".repeat(BOOT_ID_LEN).into(), has_states).unwrap();
        let state = |spi| StateId { source: [192, 0, 2, 1].into(), destination: [192, 0, 2, 2].into(), spi };
        let mut first = open(false);
        [1, 2].into_iter().for_each(|spi| first.note(state(spi), 7).unwrap());
        assert!(open(true).has_had(state(1), 7) && !open(true).has_had(state(1), 8));
        first.retain_keys(|spi| spi == 2).unwrap();
        assert!(!open(true).has_had(state(1), 7) && open(true).has_had(state(2), 7));
        assert!(!open(false).has_had(state(2), 7), "a new id has new keys");
    }
}
