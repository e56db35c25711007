//! Sends lagging watches their events from the store's log, a limited number per iteration.

use super::{Hub, StreamId, SyncState, group::Pending};
use crate::{
    core::{encode::Header, store::Store},
    pb::etcdserverpb as pb,
};

/// Events examined per iteration, over all watches: about a millisecond.
const CHANGES_A_TURN: usize = 5_000;
/// Events examined per watch before the next one gets its turn.
const CHANGES_A_WATCH: usize = 1_000;
/// A watch's turn counts as so many events, even if it examines none.
const COST_OF_TURN: usize = 16;
/// A large event counts once for so many bytes, which bounds the memory of an iteration.
const BYTES_A_CHANGE: usize = 256;

// === impl Hub ===

impl Hub {
    /// Whether a lagging watch can receive more events.
    pub(crate) fn is_behind(&self) -> bool {
        !self.lagging.is_empty()
    }

    /// The store was replaced by a later one. Every watch goes on from that one's log, or learns that it is compacted.
    pub(crate) fn continue_in(&mut self, store: &Store) {
        let mut streams: Vec<StreamId> = self.streams.iter().filter(|(_, row)| !row.full).map(|(id, _)| *id).collect();
        streams.sort_unstable();
        self.lagging.clear();
        for stream in streams {
            self.set_full(stream);
            self.set_ready(stream);
        }
        self.published = store.revision();
        self.wake_future();
    }

    /// Sends lagging watches their next events.
    pub(crate) fn catch_up(&mut self, store: &Store, header: Header) {
        let mut budget = CHANGES_A_TURN;
        while budget > 0 {
            let Some((stream, id)) = self.lagging.pop_front() else { return };
            budget = budget.saturating_sub(COST_OF_TURN + self.tell(store, stream, id, header));
        }
    }

    /// Returns its cost, in events.
    fn tell(&mut self, store: &Store, stream: StreamId, id: i64, header: Header) -> usize {
        let Some(row) = self.streams.get_mut(&stream).filter(|row| !row.full) else { return 0 };
        let Some(watch) = row.watches.get_mut(&id) else { return 0 };
        let SyncState::Lagging(next) = watch.sync_state else { return 0 };
        if next < store.compacted() {
            self.forget(stream, id);
            self.send(
                stream,
                id,
                pb::WatchResponse {
                    canceled: true,
                    compact_revision: store.compacted(),
                    header: Some(header.message()),
                    ..Default::default()
                },
            );
            self.answer_progress(stream, header);
            return 1;
        }
        row.served_last = id;
        let group = &mut self.groups[watch.group as usize];
        let (spec, next) = (&group.spec, store.skip_unchanged(&group.spec.span, group.gaps.skip(next)));
        let (mut seen, mut told, mut pending) = (0, next - 1, Pending::default());
        let mut rest = false;
        for (kv, before) in store.changes(next) {
            if kv.modified > told && (seen >= CHANGES_A_WATCH || pending.is_full_before(kv.modified)) {
                rest = true;
                break;
            }
            (seen, told) = (seen + 1, kv.modified);
            if spec.wants(&kv) && spec.span.contains_name(kv.key) {
                pending.add(&kv, before.as_ref().filter(|_| spec.before));
            }
        }
        let fragment = spec.fragment.then_some(self.fragment_bytes);
        let upto = if rest { told } else { self.published.max(told) };
        watch.quiet &= pending.is_empty();
        if pending.is_empty() && seen > 0 {
            group.gaps.add(next..told + 1);
        }
        if rest || told > self.published {
            // Some events are applied but not published yet: the watch gets them with its group's next message, or here
            // the next time.
            watch.sync_state = SyncState::Lagging(upto + 1);
        } else {
            watch.sync_state = SyncState::Synced;
        }
        let (group, synced) = (watch.group, watch.sync_state == SyncState::Synced);
        let mut bytes = 0;
        for body in pending.bodies(0, Header { revision: upto.max(told), ..header }, fragment) {
            bytes += body.len();
            self.out.push(super::Outgoing { stream, watch: id, body, is_catch_up: true });
        }
        if synced {
            self.groups[group as usize].join((stream, id));
            self.answer_progress(stream, header);
        } else {
            self.lagging.push_back((stream, id));
        }
        seen.max(bytes / BYTES_A_CHANGE)
    }
}
