//! A group of equal watches, and the events that will be sent to all of them.
//!
//! A message costs each watch a system call, however few events it has. So a large group pauses after a message, and the events
//! of the pause share the next one. The pause grows with the group, which keeps its messages per second the same.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use bytes::{Bytes, BytesMut};

use super::{Outgoing, Spec, StreamId, gaps::Gaps};
use crate::core::{
    encode::{self, Header},
    store::Kv,
};

/// A message is complete when a revision brings it to this size, so that a busy period does not become a single
/// message.
const FULL_BYTES: usize = 256 << 10;

/// A smaller group does not pause.
const LARGE: usize = 16;
/// About ten times what a message takes, so that a group needs a tenth of a core.
const PAUSE_PER_WATCH: Duration = Duration::from_micros(250);
const LONGEST_PAUSE: Duration = Duration::from_millis(400);

/// A stream, and the ID of a watch on it.
type Member = (StreamId, i64);

#[derive(Debug)]
pub(super) struct Group {
    pub(super) spec: Spec,
    /// Number of watches in the group, including lagging ones.
    pub(super) users: usize,
    pub(super) members: BTreeSet<Member>,
    pending: Pending,
    /// That of the last pending event.
    header: Option<Header>,
    /// Members that need only some of the pending events, with the index of the first.
    ahead: BTreeMap<Member, usize>,
    pub(super) paused_until: Option<Instant>,
    pub(super) gaps: Gaps,
}

/// Encoded events to be sent.
#[derive(Debug, Default)]
pub(super) struct Pending {
    events: BytesMut,
    /// End offset of each event, to cut fragments.
    ends: Vec<usize>,
    revision: i64,
}

// === impl Group ===

impl Group {
    pub(super) fn new(spec: Spec) -> Self {
        let (members, pending, header, ahead, paused_until, gaps) = Default::default();
        Self { spec, users: 0, members, pending, header, ahead, paused_until, gaps }
    }

    /// The watch gets the events that are added from now on.
    pub(super) fn join(&mut self, member: Member) {
        self.members.insert(member);
        if self.has_pending() {
            self.ahead.insert(member, self.pending.ends.len());
        }
    }

    /// The watch still gets the events that were added until now.
    pub(super) fn leave(&mut self, member: Member, fragment: usize, out: &mut Vec<Outgoing>) {
        self.flush_for(member, fragment, out);
        self.members.remove(&member);
        self.ahead.remove(&member);
    }

    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Adds an event. Sends the events of earlier revisions first if the message is full. Returns true if the event is
    /// the first that waits.
    pub(super) fn add(
        &mut self,
        kv: &Kv,
        before: Option<&Kv>,
        header: Header,
        fragment: usize,
        out: &mut Vec<Outgoing>,
    ) -> bool {
        if !self.spec.wants(kv) {
            return false;
        }
        if self.pending.is_full_before(kv.modified) {
            let so_far = Header { revision: self.pending.revision, ..header };
            self.flush(so_far, fragment, out);
        }
        let first = self.pending.is_empty();
        self.pending.add(kv, before.filter(|_| self.spec.before));
        self.header = Some(Header { revision: kv.modified, ..header });
        first
    }

    /// Sends the pending events, if there are any, and begins a pause if the group is large.
    pub(super) fn flush_and_pause(&mut self, now: Instant, header: Header, fragment: usize, out: &mut Vec<Outgoing>) {
        if self.has_pending() {
            self.flush(header, fragment, out);
            let pause = || (PAUSE_PER_WATCH * self.members.len() as u32).min(LONGEST_PAUSE);
            self.paused_until = (self.members.len() >= LARGE).then(|| now + pause());
        }
    }

    /// Sends the pending events to one watch, ahead of the others.
    pub(super) fn flush_for(&mut self, member @ (stream, watch): Member, fragment: usize, out: &mut Vec<Outgoing>) {
        let Some(header) = self.header.filter(|_| self.has_pending()) else { return };
        let first = self.ahead.insert(member, self.pending.ends.len()).unwrap_or_default();
        let bodies = self.pending.bodies(first, header, self.spec.fragment.then_some(fragment));
        out.extend(bodies.into_iter().map(|body| Outgoing::new(stream, watch, body)));
    }

    fn flush(&mut self, header: Header, fragment: usize, out: &mut Vec<Outgoing>) {
        let fragment = self.spec.fragment.then_some(fragment);
        let (pending, ahead) = (std::mem::take(&mut self.pending), std::mem::take(&mut self.ahead));
        for body in pending.bodies(0, header, fragment) {
            let to = |&(stream, watch): &Member| Outgoing::new(stream, watch, body.clone());
            out.extend(self.members.iter().filter(|member| !ahead.contains_key(member)).map(to));
        }
        for ((stream, watch), first) in ahead {
            out.extend(
                pending.bodies(first, header, fragment).into_iter().map(|body| Outgoing::new(stream, watch, body)),
            );
        }
    }
}

// === impl Spec ===

impl Spec {
    pub(super) fn wants(&self, kv: &Kv) -> bool {
        if kv.version == 0 { self.deletes } else { self.puts }
    }
}

// === impl Pending ===

impl Pending {
    pub(super) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Whether an event of this revision should start a new message.
    pub(super) fn is_full_before(&self, revision: i64) -> bool {
        self.events.len() >= FULL_BYTES && revision > self.revision
    }

    pub(super) fn add(&mut self, kv: &Kv, before: Option<&Kv>) {
        encode::event(&mut self.events, kv, before);
        self.ends.push(self.events.len());
        self.revision = kv.modified;
    }

    /// The message bodies with the events from this index on: one, or several fragments, all but the last marked as such.
    pub(super) fn bodies(&self, first: usize, header: Header, fragment: Option<usize>) -> Vec<Bytes> {
        let (before, ends) = self.ends.split_at(first);
        if ends.is_empty() {
            return Vec::new();
        }
        let mut start = before.last().copied().unwrap_or_default();
        let mut cuts = Vec::new();
        if let Some(limit) = fragment {
            let mut start = start;
            for pair in ends.windows(2) {
                if pair[1] - start > limit {
                    cuts.push(pair[0]);
                    start = pair[0];
                }
            }
        }
        let last = self.events.len();
        cuts.push(last);
        let body = |end: usize| {
            let mut body = BytesMut::with_capacity(end - start + 64);
            header.put(&mut body);
            encode::number(&mut body, 7, u64::from(end != last));
            body.extend_from_slice(&self.events[start..end]);
            start = end;
            body.freeze()
        };
        cuts.into_iter().map(body).collect()
    }
}
