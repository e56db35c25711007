//! Hash of all stored data at a revision. Members with the same revision and compact revision have the same hash.

use std::ops::ControlFlow;

use prost::Message;

use super::{
    Answer, Failure,
    state::State,
    store::{DumpCursor, DumpScope, KeyDump, PART_BYTES},
};
use crate::pb::etcdserverpb as pb;

/// A step ends at either limit.
const KEYS_A_STEP: usize = 500;
const BYTES_A_STEP: usize = 4 << 20;

#[derive(Debug)]
pub(crate) struct HashJob {
    revision: i64,
    compacted: i64,
    next: DumpCursor,
    hash: u32,
}

// === impl HashJob ===

impl HashJob {
    pub(crate) fn new(state: &State, revision: i64) -> Self {
        Self { revision, compacted: state.store.compacted(), next: DumpCursor::default(), hash: 0 }
    }

    /// The compact revision and the hash, after the last step.
    pub(crate) fn result(&self) -> (i64, u32) {
        (self.compacted, self.hash)
    }

    /// Hashes the next slice. Returns the response when done.
    pub(crate) fn step(&mut self, state: &State, term: u64) -> Option<Answer> {
        if state.store.compacted() != self.compacted {
            if (0..state.store.compacted()).contains(&self.revision) {
                return Some(Err(Failure::Compacted));
            }
            *self = Self::new(state, self.revision);
        }
        let (compacted, mut hash) = (self.compacted, self.hash);
        let (mut keys, mut bytes) = (0, 0);
        // The result must not depend on how much compaction has freed already.
        let scope = DumpScope { from_revision: compacted, to_revision: self.revision, whole_bytes: PART_BYTES };
        let next = state.store.dump(&self.next, scope, |key| {
            hash = add(hash, compacted, key);
            keys += 1;
            bytes += key.versions.iter().map(|version| version.value.len()).sum::<usize>();
            if keys == KEYS_A_STEP || bytes >= BYTES_A_STEP {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
        self.hash = hash;
        match next {
            Some(next) => {
                self.next = next;
                None
            }
            None => Some(Ok(pb::HashKvResponse {
                header: Some(state.header(term).message()),
                hash: self.hash,
                compact_revision: self.compacted,
                hash_revision: self.revision,
            }
            .encode_to_vec()
            .into())),
        }
    }
}

impl State {
    /// Hash of everything at the current revision, including users, computed at once.
    pub(crate) fn hash(&self) -> u32 {
        let mut job = HashJob::new(self, self.store.revision());
        while job.step(self, 0).is_none() {}
        self.auth.hash(job.hash)
    }
}

/// Adds the versions of a key that can still be read.
fn add(mut hash: u32, compacted: i64, dump: &KeyDump) -> u32 {
    for version in &dump.versions {
        if version.version == 0 && version.revision <= compacted {
            continue;
        }
        hash = crc32c::crc32c_append(hash, dump.key.prefix);
        hash = crc32c::crc32c_append(hash, dump.key.rest);
        for number in [version.revision, i64::from(version.sub), version.created, version.version, version.lease] {
            hash = crc32c::crc32c_append(hash, &number.to_le_bytes());
        }
        hash = crc32c::crc32c_append(hash, version.value);
    }
    hash
}
