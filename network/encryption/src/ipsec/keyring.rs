//! The keys in use: the one in the key file, and those before it until their time is over.
//!
//! They are saved, because the file no longer has the former key when an agent restarts during a rotation.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use super::key::Key;
use crate::Config;

const FILE: &str = "ipsec-keys.json";
const MAX_BYTES: u64 = 64 << 10;

pub(super) struct Keyring {
    file: PathBuf,
    /// The newest is last. Each of the others has the second at which it expires.
    keys: Vec<(Key, Option<u64>)>,
}

#[derive(Serialize, Deserialize)]
struct Saved {
    version: u32,
    keys: Vec<(String, Option<u64>)>,
}

impl Keyring {
    /// What cannot be read is left out: the key file has the key that matters.
    pub(super) fn restore(state_dir: &Path) -> Self {
        let file = state_dir.join(FILE);
        let saved = fs::read(&file).ok().and_then(|bytes| serde_json::from_slice::<Saved>(&bytes).ok());
        let lines = saved.filter(|saved| saved.version == 1).map(|saved| saved.keys).unwrap_or_default();
        Self { file, keys: lines.into_iter().filter_map(|(line, end)| Some((Key::parse(&line).ok()?, end))).collect() }
    }

    pub(super) fn forget(state_dir: &Path) -> Result<bool> {
        match fs::remove_file(state_dir.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            removed => removed.map(|()| true).with_context(|| format!("remove {FILE} from {}", state_dir.display())),
        }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.keys.iter().map(|(key, _)| key)
    }

    pub(super) fn get(&self, id: u8) -> Option<&Key> {
        self.keys().find(|key| key.id == id)
    }

    pub(super) fn newest(&self) -> &Key {
        self.keys().last().expect("no agent starts without a key")
    }

    /// Takes the key of the key file, if it is new.
    pub(super) fn follow(&mut self, config: &Config, now: SystemTime) -> Result<()> {
        let path = config.options.ipsec_key_file.as_deref().context("--ipsec-key-file is missing")?;
        let end = seconds(now).saturating_add(config.options.ipsec_key_rotation_duration.as_secs());
        read(path).and_then(|key| self.add(key, end)).with_context(|| format!("--ipsec-key-file {}", path.display()))
    }

    fn add(&mut self, key: Key, end: u64) -> Result<()> {
        if self.keys().last() == Some(&key) {
            return Ok(());
        }
        // Nodes could not tell which of the two a packet has.
        let id = key.id;
        ensure!(
            self.get(id).is_none_or(|known| *known == key),
            "key {id} has another secret now: a new secret needs the next id"
        );
        let former = self.keys.iter().filter(|(known, _)| known.id != id);
        let keys = former.map(|(known, until)| (known.clone(), until.or(Some(end)))).chain([(key, None)]).collect();
        tracing::info!(id, "IPsec key read");
        self.save(keys)
    }

    pub(super) fn expire(&mut self, now: SystemTime) -> Result<()> {
        let live: Vec<_> =
            self.keys.iter().filter(|(_, end)| end.is_none_or(|end| seconds(now) < end)).cloned().collect();
        if live.len() == self.keys.len() { Ok(()) } else { self.save(live) }
    }

    fn save(&mut self, keys: Vec<(Key, Option<u64>)>) -> Result<()> {
        let saved = Saved { version: 1, keys: keys.iter().map(|(key, end)| (key.to_line(), *end)).collect() };
        atomic_file::write(&self.file, serde_json::to_vec(&saved)?, atomic_file::PRIVATE)
            .with_context(|| format!("write {}", self.file.display()))?;
        self.keys = keys;
        Ok(())
    }
}

/// The last key of the file, as in Cilium.
fn read(path: &Path) -> Result<Key> {
    let metadata = fs::metadata(path)?;
    ensure!(metadata.is_file() && metadata.len() <= MAX_BYTES, "it is no file of at most 64 KiB");
    let (text, mut last) = (runtime::read_text(path)?, None);
    for (at, line) in text.split(['\n', '\r']).filter(|line| !line.trim().is_empty()).enumerate() {
        last = Some(Key::parse(line).with_context(|| format!("key {} of the file", at + 1))?);
    }
    last.context("it has no key")
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_keys_that_0_3_has_saved_are_restored() {
        let released = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/released/1741278b");
        assert_eq!(Keyring::restore(released.as_ref()).keys().map(|key| key.id).collect::<Vec<_>>(), [3]);
    }

    /// Cilium's issues 33881 and 34221.
    #[test]
    fn the_former_key_outlives_a_restart_and_an_id_is_never_used_for_two_secrets() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("keys");
        let config = crate::peer::tests::config(&["--enable-ipsec", &format!("--ipsec-key-file={}", file.display())]);
        let at = |secs, id: u8, digit: &str| {
            fs::write(&file, format!("\u{feff}{id}+ rfc4106(gcm(aes)) {} 128\r\n\r\n", digit.repeat(40))).unwrap();
            let (mut keyring, now) = (Keyring::restore(folder.path()), UNIX_EPOCH + Duration::from_secs(secs));
            let error = keyring.follow(&config, now).and(keyring.expire(now)).err().map(|error| format!("{error:#}"));
            (
                keyring.keys().map(|key| key.id).collect::<Vec<_>>(),
                error.is_some_and(|it| it.contains("needs the next id")),
            )
        };
        assert_eq!(at(0, 15, "a"), (vec![15], false));
        assert_eq!(at(1, 15, "b"), (vec![15], true));
        assert_eq!(at(10, 1, "b"), (vec![15, 1], false));
        assert_eq!(at(309, 1, "b"), (vec![15, 1], false));
        assert_eq!(at(310, 1, "b"), (vec![1], false));
    }
}
