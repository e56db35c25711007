//! The part of the raft log that is not in a checkpoint, in memory.

use std::collections::VecDeque;

use raft::{
    GetEntriesContext, RaftState, Storage, StorageError,
    eraftpb::{ConfState, Entry, HardState, Snapshot, SnapshotMetadata},
};

/// The room for so many entries is not worth giving back.
const USUAL_ENTRIES: usize = 2048;

/// The last entry of a log. Of two logs of one cluster, that with the greater end is the later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    pub term: u64,
    pub index: u64,
}

#[derive(Debug)]
pub(crate) struct RaftLog {
    /// As it was at the start.
    hard_state: HardState,
    members: ConfState,
    /// Index and term of the entry before the first.
    before: (u64, u64),
    entries: VecDeque<Entry>,
    bytes: usize,
}

// === impl RaftLog ===

impl RaftLog {
    /// Everything in a checkpoint is committed and its term was seen, even if the last hard state was written earlier.
    pub(crate) fn new(members: ConfState, hard_state: HardState, before: (u64, u64), entries: Vec<Entry>) -> Self {
        let (term, vote) = if hard_state.term < before.1 { (before.1, 0) } else { (hard_state.term, hard_state.vote) };
        let hard_state = HardState { term, vote, commit: hard_state.commit.max(before.0) };
        let mut log = Self { hard_state, members, before, entries: VecDeque::new(), bytes: 0 };
        log.append(entries);
        log
    }

    pub(crate) fn set_members(&mut self, members: ConfState) {
        self.members = members;
    }

    /// Appends entries. An entry with an existing index replaces that entry and all after it.
    pub(crate) fn append(&mut self, entries: Vec<Entry>) {
        if let Some(first) = entries.first() {
            let replaced = self.entries.drain((first.index - self.before.0 - 1) as usize..);
            self.bytes -= replaced.map(|entry| cost(&entry)).sum::<usize>();
        }
        self.bytes += entries.iter().map(cost).sum::<usize>();
        self.entries.extend(entries);
    }

    /// Empties the log, which goes on after the snapshot.
    pub(crate) fn replace(&mut self, snapshot: SnapshotMetadata) {
        self.members = snapshot.conf_state.unwrap_or_default();
        self.before = (snapshot.index, snapshot.term);
        (self.entries, self.bytes) = (VecDeque::new(), 0);
    }

    pub(crate) fn get(&self, index: u64) -> Option<&Entry> {
        self.entries.get(index.checked_sub(self.before.0 + 1)? as usize)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Removes entries up to this index, which must be applied, until the log has at most so many bytes.
    pub(crate) fn shrink(&mut self, up_to: u64, most_bytes: usize) {
        while let Some(entry) = self.entries.front().filter(|entry| entry.index <= up_to && self.bytes > most_bytes) {
            self.before = (entry.index, entry.term);
            self.bytes -= cost(entry);
            self.entries.pop_front();
        }
        // After a start the ring has room for all that was replayed, and would in time touch each page of it.
        let needed = self.entries.len().max(USUAL_ENTRIES);
        if self.entries.capacity() > 4 * needed {
            self.entries.shrink_to(2 * needed);
        }
    }
}

fn cost(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.data.len()
}

impl Storage for RaftLog {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.members.clone()))
    }

    /// Entries to send to followers are copied with their data. Entries to apply come without data: the core reads them
    /// by index.
    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.before.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        let range = (low - self.before.0 - 1) as usize..(high - self.before.0 - 1) as usize;
        if range.end > self.entries.len() {
            return Err(raft::Error::Store(StorageError::Unavailable));
        }
        let held = self.entries.range(range);
        if context.can_async() {
            // raft asks for all that a follower lacks. The entry that reaches the limit is the last.
            let (limit, mut bytes) = (max_size.into().unwrap_or(u64::MAX), 0);
            let fits = |entry: &&Entry| {
                let before = bytes;
                bytes += cost(entry) as u64;
                before <= limit
            };
            return Ok(held.take_while(fits).cloned().collect());
        }
        Ok(held
            .map(|entry| Entry {
                entry_type: entry.entry_type,
                term: entry.term,
                index: entry.index,
                ..Entry::default()
            })
            .collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.before.0 {
            return Ok(self.before.1);
        }
        if index < self.before.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        self.get(index).map(|entry| entry.term).ok_or(raft::Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.before.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.before.0 + self.entries.len() as u64)
    }

    /// Only says where the log begins. What is sent is the state at the time of the transfer, which is no older.
    fn snapshot(&self, _request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        let (index, term) = self.before;
        let metadata = SnapshotMetadata { conf_state: Some(self.members.clone()), index, term };
        Ok(Snapshot { data: Vec::new(), metadata: Some(metadata) })
    }
}
