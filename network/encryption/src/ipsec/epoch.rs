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
use super::key::Key;
use super::keyring::Keyring;
use super::xfrm::StateId;

const FILE: &str = "ipsec-epoch";
/// A line for each state and each secret that the id has been used with. It need not outlive a reboot, as the states do not.
const USED_FILE: &str = "ipsec-states";
const LIVE: &str = "live ";
const RETIRED: &str = "retired ";

pub(super) struct Epoch {
    file: PathBuf,
    pub(super) id: Arc<str>,
    /// The states that the kernel has had under this id, each with the request id of its key.
    used: BTreeSet<(StateId, u32)>,
    /// The fingerprints of the secrets in use.
    live: BTreeSet<String>,
    /// Those of the secrets that have expired under this id. They stand for their states, of which there are far more.
    retired: BTreeSet<String>,
}

impl Epoch {
    /// States of release 0.3.0 have no file, and are derived from the kernel's `boot_id`.
    pub(super) fn open(state_dir: &Path, boot_id: &Arc<str>, has_states: bool) -> Result<Self> {
        let file = state_dir.join(FILE);
        let saved = fs::read_to_string(&file).ok().filter(|id| id.len() == BOOT_ID_LEN);
        let id = saved.map_or_else(|| Arc::clone(boot_id), Arc::from);
        let used = fs::read_to_string(state_dir.join(USED_FILE)).unwrap_or_default();
        let secrets = |word| used.lines().filter_map(|line| line.strip_prefix(word)).map(str::to_owned).collect();
        let mut epoch = Self {
            file,
            id,
            used: used.lines().filter_map(parse).collect(),
            live: secrets(LIVE),
            retired: secrets(RETIRED),
        };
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
        self.retired.clear();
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

    /// Notes which secrets are in use, and forgets the states of the others.
    pub(super) fn follow(&mut self, keyring: &Keyring) -> Result<()> {
        let live: BTreeSet<String> = keyring.keys().map(Key::fingerprint).collect();
        if live == self.live {
            return Ok(());
        }
        self.retired.extend(self.live.difference(&live).cloned());
        self.live = live;
        self.used.retain(|(state, _)| keyring.get(state.spi).is_some());
        self.save()
    }

    /// Whether a secret has come back after it had expired, as when a rotation is taken back.
    pub(super) fn repeats_a_secret(&self) -> bool {
        !self.live.is_disjoint(&self.retired)
    }

    fn save(&self) -> Result<()> {
        let path = self.used_file();
        let live = self.live.iter().map(|secret| format!("{LIVE}{secret}\n"));
        let retired = self.retired.iter().map(|secret| format!("{RETIRED}{secret}\n"));
        let text: String = live.chain(retired).chain(self.used.iter().map(line)).collect();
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
        assert!(!open(false).has_had(state(2), 7), "a new id has new keys");
    }

    #[test]
    fn a_secret_that_comes_back_needs_a_new_id_also_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Epoch::open(folder.path(), &"b".repeat(BOOT_ID_LEN).into(), true).unwrap();
        let repeats = |ids: &[u8]| {
            let key = |id: &u8| (format!("{id}+ rfc4106(gcm(aes)) {} 128", id.to_string().repeat(40)), None::<u64>);
            let saved = serde_json::json!({"version": 1, "keys": Vec::from_iter(ids.iter().map(key))});
            fs::write(folder.path().join("ipsec-keys.json"), saved.to_string()).unwrap();
            open().follow(&Keyring::restore(folder.path())).unwrap();
            open().repeats_a_secret()
        };
        assert_eq!([&[1][..], &[1, 2], &[2, 1], &[2], &[2, 1]].map(repeats), [false, false, false, false, true]);
        open().renew().unwrap();
        assert!(!repeats(&[2, 1]));
    }
}
