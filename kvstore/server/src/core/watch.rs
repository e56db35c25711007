//! The watch hub: all watches, and how far each has been notified.
//!
//! ```text
//!  applied changes ──> matcher ──> groups of equal watches (an event is encoded once for all) ──> outgoing messages
//!                                     ^                                                    │
//!                  lagging watches ───┴── catch up from the store's log, a slice a turn ───┘
//! ```
//! A stream whose client reads too slowly gets no messages until it has caught up. Its watches lag: each remembers only
//! a revision, and continues from the store's log later. A watch that needs a compacted revision is cancelled with the
//! compact revision. No event is skipped, and the events of one revision are never split, except into fragments for
//! clients that asked for them.

mod catch_up;
mod gaps;
mod group;
mod matcher;
mod permissions;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    ops::Bound,
    time::{Duration, Instant},
};

use bytes::{Bytes, BytesMut};
use prost::Message;

use super::{auth::Caller, encode::Header, failure::Failure, span::Span, store::Store};
use crate::pb::etcdserverpb as pb;
use group::Group;
use matcher::Matcher;

/// A client's watch stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct StreamId(pub(crate) u64);

/// A message for a stream. The body is shared by all watches that get the same events. The watch ID is added in front
/// when the message is sent, which protobuf allows: fields may come in any order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Outgoing {
    pub(crate) stream: StreamId,
    pub(crate) watch: i64,
    pub(crate) body: Bytes,
    /// It was made for one lagging watch, from the log.
    pub(crate) is_catch_up: bool,
}

/// Watches per stream, at most: more than any known client uses. Bounds the memory that one client can occupy.
const MAX_WATCHES: usize = 100_000;
/// The watch ID in a response that concerns no watch, or all of them.
const NO_WATCH: i64 = -1;

/// What a watch asked for. Equal watches are served together.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Spec {
    span: Span,
    puts: bool,
    deletes: bool,
    before: bool,
    fragment: bool,
}

type GroupId = u32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SyncState {
    /// Has received everything that was published.
    Synced,
    /// Still needs the events from this revision on.
    Lagging(i64),
    /// Starts at this revision, which is in the future.
    Future(i64),
}

#[derive(Debug)]
struct Watch {
    group: GroupId,
    sync_state: SyncState,
    /// The start revision that the client asked for; 0 means from now on.
    from: i64,
    notify: bool,
    /// Nothing was sent since the last progress notification.
    quiet: bool,
}

#[derive(Debug)]
struct Stream {
    /// The caller that created the last watch. All watches of a stream have the same one, because the stream's headers
    /// name it.
    caller: Caller,
    watches: BTreeMap<i64, Watch>,
    next_id: i64,
    /// The lagging watch that had the last turn.
    served_last: i64,
    full: bool,
    progress_asked: bool,
    notify_at: Instant,
}

#[derive(Debug)]
pub(crate) struct Hub {
    streams: HashMap<StreamId, Stream>,
    groups: Vec<Group>,
    free: Vec<GroupId>,
    by_spec: HashMap<Spec, GroupId>,
    matcher: Matcher,
    /// Where the pieces of a key are joined for the matcher.
    key_buffer: Vec<u8>,
    lagging: VecDeque<(StreamId, i64)>,
    future: BTreeSet<(i64, StreamId, i64)>,
    /// Groups whose events wait for the end of a pause.
    paused: BTreeSet<(Instant, GroupId)>,
    /// All events up to this revision were published.
    published: i64,
    /// Maximum size of a fragment, unless a single event is larger.
    fragment_bytes: usize,
    notify_every: Duration,
    out: Vec<Outgoing>,
}

/// The keys that a watch covers. An empty key means the first possible key.
pub(crate) fn span(request: &pb::WatchCreateRequest) -> Span {
    let key = if request.key.is_empty() { Bytes::from_static(&[0]) } else { request.key.clone() };
    Span::new(key, request.range_end.clone())
}

// === impl Outgoing ===

impl Outgoing {
    fn new(stream: StreamId, watch: i64, body: Bytes) -> Self {
        Self { stream, watch, body, is_catch_up: false }
    }
}

// === impl Hub ===

impl Hub {
    pub(crate) fn new(revision: i64, fragment_bytes: usize, notify_every: Duration) -> Self {
        Self {
            streams: HashMap::new(),
            groups: Vec::new(),
            free: Vec::new(),
            by_spec: HashMap::new(),
            matcher: Matcher::default(),
            key_buffer: Vec::new(),
            lagging: VecDeque::new(),
            future: BTreeSet::new(),
            paused: BTreeSet::new(),
            published: revision,
            fragment_bytes,
            notify_every,
            out: Vec::new(),
        }
    }

    pub(crate) fn take_outgoing(&mut self) -> Vec<Outgoing> {
        std::mem::take(&mut self.out)
    }

    pub(crate) fn stream_count(&self) -> usize {
        self.streams.len()
    }

    pub(crate) fn watch_count(&self) -> usize {
        self.streams.values().map(|stream| stream.watches.len()).sum()
    }

    /// Number of watches that lag.
    pub(crate) fn slow_count(&self) -> usize {
        let lags = |watch: &&Watch| matches!(watch.sync_state, SyncState::Lagging(_));
        self.streams.values().map(|stream| stream.watches.values().filter(lags).count()).sum()
    }

    pub(crate) fn open(&mut self, now: Instant, stream: StreamId) {
        let notify_at = now + self.notify_every;
        self.streams.insert(
            stream,
            Stream {
                caller: Caller::Anonymous,
                watches: BTreeMap::new(),
                next_id: 0,
                served_last: i64::MAX,
                full: false,
                progress_asked: false,
                notify_at,
            },
        );
    }

    pub(crate) fn close(&mut self, stream: StreamId) {
        let ids: Vec<i64> = self.streams.get(&stream).into_iter().flat_map(|s| s.watches.keys().copied()).collect();
        for id in ids {
            self.forget(stream, id);
        }
        self.streams.remove(&stream);
    }

    pub(crate) fn create(
        &mut self,
        stream: StreamId,
        request: &pb::WatchCreateRequest,
        (caller, permitted): (Caller, Result<(), Failure>),
        header: Header,
    ) {
        let spec = Spec {
            span: span(request),
            puts: !request.filters.contains(&(pb::watch_create_request::FilterType::Noput as i32)),
            deletes: !request.filters.contains(&(pb::watch_create_request::FilterType::Nodelete as i32)),
            before: request.prev_kv,
            fragment: request.fragment,
        };
        let Some(row) = self.streams.get(&stream) else { return };
        let refusal = if request.start_revision < 0 {
            Some(Failure::Compacted.to_string())
        } else if let Err(failure) = permitted {
            Some(failure.reason())
        } else if spec.span.is_empty() {
            Some("mvcc: watcher range is empty".to_owned())
        } else if request.watch_id != 0 && row.watches.contains_key(&request.watch_id) {
            Some("mvcc: duplicate watch ID provided on the WatchStream".to_owned())
        } else if row.watches.len() >= MAX_WATCHES {
            Some("etcdserver: too many watches on one stream".to_owned())
        } else {
            None
        };
        if let Some(reason) = refusal {
            self.send(
                stream,
                NO_WATCH,
                pb::WatchResponse {
                    created: true,
                    canceled: true,
                    cancel_reason: reason,
                    header: Some(header.message()),
                    ..Default::default()
                },
            );
            return;
        }
        let id = self.number(stream, request.watch_id);
        let group = self.group(spec);
        let wanted = request.start_revision;
        let sync_state = if wanted == 0 || wanted == self.published + 1 {
            SyncState::Synced
        } else if wanted > self.published {
            self.future.insert((wanted, stream, id));
            SyncState::Future(wanted)
        } else {
            self.lagging.push_back((stream, id));
            SyncState::Lagging(wanted)
        };
        self.groups[group as usize].users += 1;
        if sync_state == SyncState::Synced {
            self.groups[group as usize].join((stream, id));
        }
        if let Some(row) = self.streams.get_mut(&stream) {
            row.caller = caller;
            row.watches
                .insert(id, Watch { group, sync_state, from: wanted, notify: request.progress_notify, quiet: true });
        }
        self.send(
            stream,
            id,
            pb::WatchResponse { created: true, header: Some(header.message()), ..Default::default() },
        );
    }

    pub(crate) fn cancel(&mut self, stream: StreamId, id: i64, header: Header) {
        if self.forget(stream, id) {
            self.send(
                stream,
                id,
                pb::WatchResponse { canceled: true, header: Some(header.message()), ..Default::default() },
            );
        }
    }

    /// Requests a progress notification, which is sent once every watch of the stream is synced. Not sent at all if a
    /// watch starts in the future: its client would see a revision before the first it asked for.
    pub(crate) fn ask_progress(&mut self, stream: StreamId, header: Header) {
        if let Some(row) = self.streams.get_mut(&stream) {
            row.progress_asked = row.watches.values().all(|watch| watch.from <= self.published);
        }
        self.answer_progress(stream, header);
    }

    /// When [`publish`](Self::publish) has events to send, even if nothing more is applied.
    pub(crate) fn next_publish(&self) -> Option<Instant> {
        self.paused.first().map(|(until, _)| *until)
    }

    /// Sends the events that were applied since the last call to all synced watches; to a large group after its pause.
    pub(crate) fn publish(&mut self, now: Instant, store: &Store, header: Header) {
        if store.revision() == self.published && self.next_publish().is_none_or(|at| at > now) {
            return;
        }
        let mut touched = Vec::new();
        for (kv, before) in store.changes(self.published + 1) {
            for group in self.matcher.find(kv.key.joined_in(&mut self.key_buffer)) {
                let row = &mut self.groups[group as usize];
                if row.members.is_empty() {
                    continue;
                }
                if row.add(&kv, before.as_ref(), header, self.fragment_bytes, &mut self.out) {
                    touched.push(group);
                }
            }
        }
        while self.next_publish().is_some_and(|at| at <= now) {
            touched.extend(self.paused.pop_first().map(|(_, group)| group));
        }
        for group in touched {
            let row = &mut self.groups[group as usize];
            match row.paused_until.filter(|until| *until > now && row.has_pending()) {
                Some(until) => drop(self.paused.insert((until, group))),
                None => row.flush_and_pause(now, header, self.fragment_bytes, &mut self.out),
            }
        }
        for sent in &self.out {
            if let Some(watch) = self.streams.get_mut(&sent.stream).and_then(|s| s.watches.get_mut(&sent.watch)) {
                watch.quiet = false;
            }
        }
        self.published = store.revision();
        self.wake_future();
    }

    /// The client reads too slowly: the stream's watches lag from now on.
    pub(crate) fn set_full(&mut self, stream: StreamId) {
        let next = self.published + 1;
        let Some(row) = self.streams.get_mut(&stream).filter(|row| !row.full) else { return };
        row.full = true;
        for (id, watch) in &mut row.watches {
            if watch.sync_state == SyncState::Synced {
                watch.sync_state = SyncState::Lagging(next);
                self.groups[watch.group as usize].leave((stream, *id), self.fragment_bytes, &mut self.out);
            }
        }
    }

    /// The client has caught up: the stream's watches continue, beginning with those that have waited longest. The stream may
    /// be full again before all have had a turn.
    pub(crate) fn set_ready(&mut self, stream: StreamId) {
        let Some(row) = self.streams.get_mut(&stream).filter(|row| row.full) else { return };
        row.full = false;
        let later = row.watches.range((Bound::Excluded(row.served_last), Bound::Unbounded));
        let in_turn = later.chain(row.watches.range(..=row.served_last));
        let behind = in_turn.filter(|(_, watch)| matches!(watch.sync_state, SyncState::Lagging(_)));
        self.lagging.extend(behind.map(|(id, _)| (stream, *id)));
    }

    /// Sends the progress notifications that are due.
    pub(crate) fn notify(&mut self, now: Instant, header: Header) {
        let mut due = Vec::new();
        for (stream, row) in self.streams.iter_mut().filter(|(_, row)| row.notify_at <= now) {
            row.notify_at = now + self.notify_every;
            for (id, watch) in row.watches.iter_mut().filter(|(_, watch)| watch.notify) {
                let has_all = watch.sync_state == SyncState::Synced && !self.groups[watch.group as usize].has_pending();
                if watch.quiet && has_all && watch.from <= self.published && !row.full {
                    due.push((*stream, *id));
                }
                watch.quiet = true;
            }
        }
        due.sort_unstable();
        for (stream, id) in due {
            self.send(stream, id, pb::WatchResponse { header: Some(header.message()), ..Default::default() });
        }
    }

    fn answer_progress(&mut self, stream: StreamId, header: Header) {
        let Some(row) = self.streams.get_mut(&stream) else { return };
        let told = row.watches.values().all(|watch| !matches!(watch.sync_state, SyncState::Lagging(_)));
        if row.progress_asked && told {
            row.progress_asked = false;
            for (id, watch) in row.watches.iter().filter(|(_, watch)| watch.sync_state == SyncState::Synced) {
                self.groups[watch.group as usize].flush_for((stream, *id), self.fragment_bytes, &mut self.out);
            }
            self.send(stream, NO_WATCH, pb::WatchResponse { header: Some(header.message()), ..Default::default() });
        }
    }

    fn wake_future(&mut self) {
        while let Some((wanted, stream, id)) = self.future.first().copied()
            && wanted <= self.published + 1
        {
            self.future.pop_first();
            let Some(watch) = self.streams.get_mut(&stream).and_then(|row| row.watches.get_mut(&id)) else { continue };
            watch.sync_state = SyncState::Lagging(wanted);
            self.lagging.push_back((stream, id));
        }
    }

    /// The watch ID that the client asked for, or the next free one.
    fn number(&mut self, stream: StreamId, asked: i64) -> i64 {
        let Some(row) = self.streams.get_mut(&stream) else { return asked };
        if asked != 0 {
            return asked;
        }
        while row.watches.contains_key(&row.next_id) {
            row.next_id += 1;
        }
        row.next_id += 1;
        row.next_id - 1
    }

    fn group(&mut self, spec: Spec) -> GroupId {
        if let Some(group) = self.by_spec.get(&spec) {
            return *group;
        }
        let row = Group::new(spec.clone());
        let group = match self.free.pop() {
            Some(group) => {
                self.groups[group as usize] = row;
                group
            }
            None => {
                self.groups.push(row);
                self.groups.len() as GroupId - 1
            }
        };
        self.matcher.add(&spec.span, group);
        self.by_spec.insert(spec, group);
        group
    }

    fn forget(&mut self, stream: StreamId, id: i64) -> bool {
        let Some(watch) = self.streams.get_mut(&stream).and_then(|row| row.watches.remove(&id)) else { return false };
        match watch.sync_state {
            SyncState::Synced => {
                self.groups[watch.group as usize].leave((stream, id), self.fragment_bytes, &mut self.out)
            }
            SyncState::Future(wanted) => {
                self.future.remove(&(wanted, stream, id));
            }
            SyncState::Lagging(_) => {}
        }
        let group = &mut self.groups[watch.group as usize];
        group.users -= 1;
        if group.users == 0 {
            let spec = group.spec.clone();
            self.matcher.remove(&spec.span, watch.group);
            self.by_spec.remove(&spec);
            self.free.push(watch.group);
        }
        true
    }

    fn send(&mut self, stream: StreamId, watch: i64, message: pb::WatchResponse) {
        let mut body = BytesMut::with_capacity(message.encoded_len());
        // Cannot fail: the buffer grows as needed.
        message.encode_raw(&mut body);
        self.out.push(Outgoing::new(stream, watch, body.freeze()));
    }
}
