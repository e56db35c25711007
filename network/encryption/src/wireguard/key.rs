//! The node's keys, and the file that has them.

use std::path::Path;
use std::{fmt, fs, io};

use anyhow::{Context, Result, ensure};
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use super::rotation::Phase;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PublicKey(pub(super) [u8; 32]);

/// It has no `Debug`, so that no log can show it.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct PrivateKey(pub(super) [u8; 32]);

/// Those of the main device and of the spare one. They outlive a reboot, so that a node is known to its peers while the store is down.
pub(super) struct Keys {
    pub(super) private: [PrivateKey; 2],
    pub(super) public: [PublicKey; 2],
    pub(super) phase: Option<Phase>,
    /// `CLUSTER/NAME` of the node.
    owner: String,
}

#[derive(Serialize, Deserialize)]
struct Saved {
    version: u32,
    keys: [String; 2],
    rotation: Option<Phase>,
    /// Release 0.3.0 writes none.
    #[serde(default)]
    owner: String,
}

fn decode(text: &str) -> Option<[u8; 32]> {
    // The length first, because another cluster chooses the text.
    (text.len() == 44).then(|| BASE64.decode(text.as_bytes()).ok()?.try_into().ok())?
}

impl PublicKey {
    /// Zeros stand for no key in WireGuard.
    pub(super) fn parse(text: &str) -> Option<Self> {
        decode(text).filter(|bytes| *bytes != [0; 32]).map(Self)
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&BASE64.encode(&self.0))
    }
}

impl PrivateKey {
    pub(super) fn random() -> Self {
        Self::new(rand::random())
    }

    /// With the bits that X25519 fixes, as a device reports it.
    fn new(mut bytes: [u8; 32]) -> Self {
        bytes[0] &= 248;
        bytes[31] = bytes[31] & 127 | 64;
        Self(bytes)
    }

    pub(super) fn public(&self) -> PublicKey {
        PublicKey(x25519_dalek::x25519(self.0, x25519_dalek::X25519_BASEPOINT_BYTES))
    }
}

impl Keys {
    fn new(private: [PrivateKey; 2], phase: Option<Phase>, owner: String) -> Self {
        Self { public: private.each_ref().map(PrivateKey::public), private, phase, owner }
    }

    /// The keys of another `owner` are replaced: this host may be a clone of that one.
    pub(super) fn read_or_make(file: &Path, owner: &str) -> Result<Self> {
        let saved = match fs::read(file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map_err(Into::into).and_then(|bytes| Self::parse(&bytes)).map(Some),
        };
        let saved =
            saved.with_context(|| format!("read {}; without that file, the node makes new keys", file.display()))?;
        let keys = match saved {
            Some(keys) if keys.owner == owner => return Ok(keys),
            Some(keys) if keys.owner.is_empty() => Self { owner: owner.to_owned(), ..keys },
            _ => Self::new([PrivateKey::random(), PrivateKey::random()], None, owner.to_owned()),
        };
        keys.save_next(file, keys.phase, None)
    }

    fn parse(bytes: &[u8]) -> Result<Self> {
        // The parser's own message may quote a key.
        let saved: Saved = serde_json::from_slice(bytes).ok().context("it is damaged")?;
        ensure!(saved.version == 1, "it has version {}, which is newer than this program", saved.version);
        let [main, spare] = saved.keys.map(|text| decode(&text).map(PrivateKey::new).context("a key is damaged"));
        Ok(Self::new([main?, spare?], saved.rotation, saved.owner))
    }

    /// The keys of the next phase, with a new one for the device `replaced`.
    pub(super) fn save_next(&self, file: &Path, phase: Option<Phase>, replaced: Option<usize>) -> Result<Self> {
        let mut private = self.private.clone();
        if let Some(at) = replaced {
            private[at] = PrivateKey::random();
        }
        let keys = private.each_ref().map(|key| BASE64.encode(&key.0));
        let saved = Saved { version: 1, keys, rotation: phase, owner: self.owner.clone() };
        atomic_file::write(file, serde_json::to_vec(&saved)?, atomic_file::PRIVATE)
            .with_context(|| format!("write {}", file.display()))?;
        Ok(Self::new(private, phase, saved.owner))
    }
}

#[cfg(test)]
mod tests {
    use data_encoding::HEXLOWER;

    use super::*;

    /// RFC 7748, section 6.1.
    #[test]
    fn the_public_key_is_that_of_x25519() {
        let private = HEXLOWER.decode(b"77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a").unwrap();
        let public = PrivateKey::new(private.try_into().unwrap()).public();
        assert_eq!(HEXLOWER.encode(&public.0), "8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a");
        assert_eq!(PublicKey::parse(&public.to_string()), Some(public));
        assert_eq!(PublicKey::parse(&BASE64.encode(&[0; 32])), None);
    }

    #[test]
    fn a_clone_makes_its_own_keys() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("keys");
        let key = PrivateKey::random();
        let text = BASE64.encode(&key.0);
        fs::write(&file, format!(r#"{{"version":1,"keys":["{text}","{text}"],"rotation":null}}"#)).unwrap();
        assert_eq!(Keys::read_or_make(&file, "east/a").unwrap().public[0], key.public(), "those of 0.3.0 stay");
        assert_ne!(Keys::read_or_make(&file, "east/b").unwrap().public[0], key.public());
    }

    #[test]
    fn keys_are_made_once_and_a_damaged_file_is_never_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("keys");
        let first = Keys::read_or_make(&file, "east/a").unwrap();
        let next = first.save_next(&file, Some(Phase::Leaving), Some(1)).unwrap();
        let read = Keys::read_or_make(&file, "east/a").unwrap();
        assert_eq!((read.public, read.phase), ([first.public[0], next.public[1]], Some(Phase::Leaving)));
        assert_ne!(first.public[1], next.public[1]);
        fs::write(&file, r#"{"version":1,"keys":"secret"}"#).unwrap();
        let error = format!("{:#}", Keys::read_or_make(&file, "east/a").err().unwrap());
        assert!(error.contains("damaged") && !error.contains("secret"), "{error}");
    }
}
