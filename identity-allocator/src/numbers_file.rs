//! Saves the numbers in use to disk. If the store is down, even after a restart, pods can then start if this node
//! already has a number for their labels.

use std::path::Path;

use model::{Labels, NumericIdentity};
use statedb::disk::{self, DiskError};

const TABLE: &str = "identities-held";

/// Saves the numbers in use.
pub(crate) fn save<'a>(
    path: &Path,
    held: impl Iterator<Item = (&'a Labels, NumericIdentity)>,
) -> Result<(), DiskError> {
    let record = |(labels, number): (&Labels, NumericIdentity)| {
        let mut bytes = number.get().to_le_bytes().to_vec();
        bytes.extend(wire::identity::encode(labels));
        bytes
    };
    disk::save(path, TABLE, held.map(record))
}

/// Loads the numbers. Invalid records are skipped, because the allocator can request their numbers again.
pub(crate) fn load(path: &Path) -> Result<Vec<(Labels, NumericIdentity)>, DiskError> {
    let parse = |record: Vec<u8>| {
        let (number, labels) = record.split_first_chunk::<4>()?;
        let labels = wire::labels::decode("identities-held", labels).ok()?;
        Some((labels, NumericIdentity::new(u32::from_le_bytes(*number))))
    };
    Ok(disk::load(path, TABLE)?.into_iter().filter_map(parse).collect())
}
