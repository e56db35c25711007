//! Rows of the bucket of versions. The key has the revision, the position within it, and a mark for deletions.

use prost::Message;

use crate::pb::mvccpb::KeyValue;

/// `revision _ position`, with big-endian numbers, so that they sort by bytes.
const LEN: usize = 8 + 1 + 8;
const BETWEEN: u8 = b'_';
const DELETED: u8 = b't';

/// A version, or an empty revision.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Row {
    pub(super) revision: i64,
    pub(super) sub: u32,
    /// A deletion has only the key. `None`: an empty row, which etcd's restore writes when it raises the revision.
    pub(super) kv: Option<KeyValue>,
}

pub(super) fn key(revision: i64, sub: u32, deleted: bool) -> Vec<u8> {
    let mut key = Vec::with_capacity(LEN + 1);
    key.extend(revision.to_be_bytes());
    key.push(BETWEEN);
    key.extend(u64::from(sub).to_be_bytes());
    key.extend(deleted.then_some(DELETED));
    key
}

pub(super) fn key_len(deleted: bool) -> usize {
    LEN + usize::from(deleted)
}

/// The revision of a [`key`].
pub(super) fn revision(key: &[u8]) -> Result<i64, String> {
    let revision = key.first_chunk().map(|bytes| i64::from_be_bytes(*bytes));
    revision.filter(|revision| *revision >= 0).ok_or_else(|| format!("{} is no revision", key.escape_ascii()))
}

// === impl Row ===

impl Row {
    /// # Errors
    /// The rule that the row breaks.
    pub(super) fn decode(key: &[u8], value: &[u8]) -> Result<Self, String> {
        let at = || key.escape_ascii();
        let deleted = match (key.len(), key.last()) {
            (LEN, _) => false,
            (18, Some(&DELETED)) => true,
            _ => return Err(format!("{} is no revision", at())),
        };
        let revision = revision(key)?;
        let sub = key[9..].first_chunk().and_then(|bytes| u32::try_from(u64::from_be_bytes(*bytes)).ok());
        let Some(sub) = sub.filter(|_| key[8] == BETWEEN) else { return Err(format!("{} is no revision", at())) };
        let kv = KeyValue::decode(value).map_err(|error| format!("the value at {} does not decode: {error}", at()))?;
        if kv == KeyValue::default() && !deleted {
            return Ok(Self { revision, sub, kv: None });
        }
        let kv = if deleted { KeyValue { key: kv.key, ..KeyValue::default() } } else { kv };
        // A key has at most one version per revision.
        let known = 1..=revision;
        let in_order =
            known.contains(&kv.create_revision) && known.contains(&kv.version) && kv.mod_revision == revision;
        if kv.key.is_empty() || !(deleted || in_order) {
            return Err(format!("the value at {} is none that was written then", at()));
        }
        Ok(Self { revision, sub, kv: Some(kv) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_come_back_and_others_are_refused() {
        let kv = KeyValue { key: "k".into(), create_revision: 3, mod_revision: 300, version: 2, ..KeyValue::default() };
        let value = kv.encode_to_vec();
        let good = key(300, 7, false);
        assert_eq!(good, *b"\0\0\0\0\0\0\x01\x2c_\0\0\0\0\0\0\0\x07");
        assert_eq!(Row::decode(&good, &value), Ok(Row { revision: 300, sub: 7, kv: Some(kv.clone()) }));
        assert_eq!(Row::decode(&good, b""), Ok(Row { revision: 300, sub: 7, kv: None }));
        let gone = KeyValue { key: "k".into(), ..KeyValue::default() };
        let deleted = Row::decode(&key(300, 7, true), &gone.encode_to_vec());
        assert_eq!(deleted, Ok(Row { revision: 300, sub: 7, kv: Some(gone) }));
        for (bad, value) in [
            (good[..16].to_vec(), &value),
            (key(-1, 0, false), &value),
            (key(299, 0, false), &value),
            ([&good[..], b"x"].concat(), &value),
            (good.clone(), &b"\x08".to_vec()),
            (key(300, 0, true), &Vec::new()),
        ] {
            assert!(Row::decode(&bad, value).is_err(), "{}", bad.escape_ascii());
        }
    }
}
