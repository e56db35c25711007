//! The computed layout of a snapshot file: first its length, then its contents. Only references to versions are in
//! memory; their data is read piece by piece, so a snapshot of a large store needs little memory.

use std::io::{self, Write};

use bytes::BytesMut;

use super::{
    KEY, row,
    rows::{Bucket, around},
};
use crate::{
    bbolt::{Layout, Writer, database_len},
    core::{SnapshotMeta, VersionPlace},
    pb::etcdserverpb::Member,
};

/// Limits of one piece of versions, in bytes and number: less than a millisecond of work.
const PIECE_BYTES: usize = 256 << 10;
const PIECE: usize = 1_000;

#[derive(Debug)]
pub(crate) struct Plan {
    before: Vec<Bucket>,
    after: Vec<Bucket>,
    places: Vec<VersionPlace>,
    /// The current revision, if none of its versions exists any more. It gets an empty row, as in etcd's restore;
    /// without it etcd would start at a lower revision.
    empty: Option<i64>,
    layouts: Vec<(&'static str, Layout)>,
}

// === impl Plan ===

impl Plan {
    /// `places` may have any order.
    pub(crate) fn new(meta: &SnapshotMeta, member: &Member, mut places: Vec<VersionPlace>) -> Self {
        places.sort_unstable_by_key(|place| (place.revision, place.sub));
        let last = places.last().map_or(1, |place| place.revision);
        let empty = Some(meta.revision).filter(|revision| *revision > last);
        let (before, after) = around(meta, member);
        let versions = places.iter().map(|place| (row::key_len(place.deleted), place.len as usize));
        let versions = Layout::of(versions.chain(empty.map(|_| (row::key_len(false), 0))));
        let of_rows =
            |(name, rows): &Bucket| (*name, Layout::of(rows.iter().map(|(key, value)| (key.len(), value.len()))));
        let layouts = before.iter().map(of_rows).chain([(KEY, versions)]).chain(after.iter().map(of_rows)).collect();
        Self { before, after, places, empty, layouts }
    }

    /// Length of the database in bytes.
    pub(crate) fn len(&self) -> u64 {
        database_len(&self.layouts)
    }

    /// Writes the database. `records` appends the [`record`](crate::core::Store::record) of each version to the buffer.
    ///
    /// # Errors
    /// Errors of the writer and of `records`.
    pub(crate) fn write<W: Write>(
        self,
        to: W,
        mut records: impl FnMut(&[VersionPlace], &mut BytesMut) -> io::Result<()>,
    ) -> io::Result<W> {
        let mut writer = Writer::new(to, self.layouts)?;
        for (key, value) in self.before.iter().flat_map(|(_, rows)| rows) {
            writer.put(key, value)?;
        }
        let mut rest = &self.places[..];
        while !rest.is_empty() {
            let (piece, behind) = rest.split_at(piece(rest));
            rest = behind;
            let mut found = BytesMut::new();
            records(piece, &mut found)?;
            for place in piece {
                let record = found.split_to((place.len as usize).min(found.len()));
                writer.put(&row::key(place.revision, place.sub, place.deleted), &record)?;
            }
        }
        if let Some(revision) = self.empty {
            writer.put(&row::key(revision, 0, false), &[])?;
        }
        for (key, value) in self.after.iter().flat_map(|(_, rows)| rows) {
            writer.put(key, value)?;
        }
        writer.finish()
    }
}

/// Number of versions in the next piece.
fn piece(places: &[VersionPlace]) -> usize {
    let mut bytes = 0;
    let fits = |place: &&VersionPlace| {
        let before = bytes;
        bytes += place.len as usize;
        before < PIECE_BYTES
    };
    places.iter().take(PIECE).take_while(fits).count()
}
