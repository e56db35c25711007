//! Computes what `etcdutl snapshot status` prints, by the same rules. Checks every page and version on the way.

use std::{
    collections::HashSet,
    hash::{BuildHasher, RandomState},
};

use super::{KEY, row::Row};
use crate::bbolt::{BoltError, Database};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Figures {
    /// CRC-32C of the names of all buckets, their keys and values.
    pub(crate) hash: u32,
    pub(crate) revision: i64,
    /// Keys that are not deleted.
    pub(crate) keys: u64,
    /// Length of the database in bytes, without the snapshot's checksum.
    pub(crate) bytes: u64,
}

/// # Errors
/// When the file is damaged, or is not an etcd database.
pub(crate) fn figures(mut database: Database) -> Result<Figures, BoltError> {
    let buckets = database.buckets()?;
    if !buckets.iter().any(|bucket| bucket.name == KEY.as_bytes()) {
        return Err(database.damaged(0, "it has no bucket \"key\", as every database of etcd has".to_owned()));
    }
    // Hashes of the live keys, because the keys themselves may need too much memory.
    let (mut live, fingerprint) = (HashSet::new(), RandomState::new());
    // A store begins at revision 1.
    let (mut hash, mut revision) = (0, 1);
    for bucket in &buckets {
        hash = crc32c::crc32c_append(hash, &bucket.name);
        let has_versions = bucket.name == KEY.as_bytes();
        database.each(bucket, |key, value| {
            hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, key), value);
            if has_versions {
                let row = Row::decode(key, value)?;
                revision = row.revision;
                let (key, deleted) = row.kv.map_or_else(Default::default, |kv| (kv.key, kv.version == 0));
                let key = fingerprint.hash_one(&key[..]);
                if deleted {
                    live.remove(&key)
                } else {
                    live.insert(key)
                };
            }
            Ok(())
        })?;
    }
    Ok(Figures { hash, revision, keys: live.len() as u64, bytes: database.len() })
}
