//! What members send to each other. These messages are a wire format between releases: fields may be added, never changed.

use prost::{Enumeration, Message, Oneof};
use raft::eraftpb::{self, MessageType};

use super::history::Tip;

/// One message, with what sender and receiver must have on disk.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Envelope {
    #[prost(uint64, tag = "1")]
    pub(crate) from: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) to: u64,
    #[prost(message, required, tag = "3")]
    pub(crate) sender_has: Progress,
    /// The most that the receiver has ever reported. If it has less now, it has lost data.
    #[prost(message, required, tag = "4")]
    pub(crate) receiver_had: Progress,
    /// `None` for a kind of a later release.
    #[prost(oneof = "Body", tags = "5, 6, 7, 8, 9, 10, 11, 12, 14")]
    pub(crate) body: Option<Body>,
    /// 0.3.0 sends none.
    #[prost(message, optional, tag = "13")]
    pub(crate) tip: Option<Tip>,
    /// The sender's disk is full, or soon will be.
    #[prost(bool, tag = "15")]
    pub(crate) lacks_room: bool,
    /// With a ping: the members that the sender hears. 0.3.0 names none.
    #[prost(uint64, repeated, tag = "16")]
    pub(crate) hears: Vec<u64>,
}

/// What a member has on disk for good. Neither number ever falls.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Progress {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    /// The last entry that is both committed and written.
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Body {
    #[prost(message, tag = "5")]
    Raft(RaftMessage),
    #[prost(message, tag = "6")]
    Proposals(Proposals),
    #[prost(message, tag = "7")]
    Refusal(Refusal),
    #[prost(message, tag = "8")]
    Question(Question),
    #[prost(message, tag = "9")]
    Reply(Reply),
    /// A sign of life, with the sender's last hash.
    #[prost(message, tag = "10")]
    Ping(StateHash),
    /// The receiver is no longer a member.
    #[prost(bool, tag = "11")]
    Removed(bool),
    /// Asks the leader to hand over to this member.
    #[prost(uint64, tag = "12")]
    MoveLeader(u64),
    /// The receiver has committed what the sender, which leads, lacks.
    #[prost(bool, tag = "14")]
    OtherHistory(bool),
}

/// Entries that a follower asks the leader to append.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Proposals {
    /// They may be appended only in this term, so the sender can tell when they are lost for good.
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    /// Random for each start of the sender.
    #[prost(uint64, tag = "2")]
    pub(crate) run: u64,
    /// Rises within a run, so that a repeated message is recognised.
    #[prost(uint64, tag = "3")]
    pub(crate) sequence: u64,
    #[prost(bytes = "vec", repeated, tag = "4")]
    pub(crate) entries: Vec<Vec<u8>>,
}

/// The leader will not append the change of members with this request ID.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Refusal {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    /// The text of the failure.
    #[prost(string, tag = "2")]
    pub(crate) reason: String,
}

/// Something that only the leader knows. It replies once a quorum has confirmed that it still leads.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Question {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(enumeration = "Topic", tag = "2")]
    pub(crate) topic: i32,
    #[prost(int64, tag = "3")]
    pub(crate) lease: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
pub(crate) enum Topic {
    ReadIndex = 0,
    Renew = 1,
    TimeToLive = 2,
    Leases = 3,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Reply {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    /// Everything that was acknowledged before the question is at or before this index.
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    /// 0 if there is no such lease.
    #[prost(int64, tag = "3")]
    pub(crate) granted_secs: i64,
    #[prost(int64, tag = "4")]
    pub(crate) left_secs: i64,
    #[prost(int64, repeated, tag = "5")]
    pub(crate) leases: Vec<i64>,
}

/// The hash of a member's state at a log index. Two can be compared if `index` and `compacted` are equal.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct StateHash {
    /// 0 if there is none yet.
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    #[prost(int64, tag = "2")]
    pub(crate) compacted: i64,
    #[prost(uint32, tag = "3")]
    pub(crate) hash: u32,
}

/// The fields of raft's message that cross the network. The crate's own type belongs to another version of prost.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RaftMessage {
    #[prost(int32, tag = "1")]
    pub(crate) kind: i32,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    log_term: u64,
    #[prost(uint64, tag = "4")]
    index: u64,
    /// They follow `index`.
    #[prost(message, repeated, tag = "5")]
    entries: Vec<RaftEntry>,
    #[prost(uint64, tag = "6")]
    commit: u64,
    #[prost(uint64, tag = "7")]
    commit_term: u64,
    #[prost(bool, tag = "8")]
    reject: bool,
    #[prost(uint64, tag = "9")]
    reject_hint: u64,
    #[prost(bytes = "vec", tag = "10")]
    context: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct RaftEntry {
    #[prost(bool, tag = "1")]
    changes_members: bool,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(bytes = "vec", tag = "3")]
    data: Vec<u8>,
}

// === impl Envelope ===

impl Envelope {
    /// About its encoded length, without the work of computing that.
    pub(crate) fn size(&self) -> usize {
        128 + match &self.body {
            Some(Body::Raft(message)) => message.entries.iter().map(|entry| 16 + entry.data.len()).sum(),
            Some(Body::Proposals(proposals)) => proposals.entries.iter().map(Vec::len).sum(),
            _ => 0,
        }
    }
}

// === impl Progress ===

impl Progress {
    pub(crate) fn max(self, other: Self) -> Self {
        Self { term: self.term.max(other.term), index: self.index.max(other.index) }
    }
}

// === impl RaftMessage ===

impl From<eraftpb::Message> for RaftMessage {
    fn from(message: eraftpb::Message) -> Self {
        let entries = message.entries.into_iter().map(|entry| RaftEntry {
            changes_members: entry.entry_type != eraftpb::EntryType::EntryNormal as i32,
            term: entry.term,
            data: entry.data,
        });
        let eraftpb::Message { term, log_term, index, commit, commit_term, reject, reject_hint, context, .. } = message;
        let (kind, entries) = (message.msg_type, entries.collect());
        Self { kind, term, log_term, index, entries, commit, commit_term, reject, reject_hint, context }
    }
}

impl RaftMessage {
    /// `None` for a message that no member sends. raft takes one without a term for its own.
    pub(crate) fn into_raft(self, from: u64, to: u64) -> Option<eraftpb::Message> {
        let Self { kind, term, log_term, index, entries, commit, commit_term, reject, reject_hint, context } = self;
        let is_known = matches!(
            MessageType::from_i32(kind)?,
            MessageType::MsgAppend
                | MessageType::MsgAppendResponse
                | MessageType::MsgRequestVote
                | MessageType::MsgRequestVoteResponse
                | MessageType::MsgRequestPreVote
                | MessageType::MsgRequestPreVoteResponse
                | MessageType::MsgHeartbeat
                | MessageType::MsgHeartbeatResponse
                | MessageType::MsgSnapshot
                | MessageType::MsgTimeoutNow
        );
        if !is_known || term == 0 || term.max(index) > u64::MAX / 2 {
            return None;
        }
        let entries = entries.into_iter().zip(index + 1..).map(|(entry, index)| eraftpb::Entry {
            entry_type: if entry.changes_members { eraftpb::EntryType::EntryConfChange as i32 } else { 0 },
            term: entry.term,
            index,
            data: entry.data,
            ..eraftpb::Entry::default()
        });
        Some(eraftpb::Message {
            msg_type: kind,
            from,
            to,
            term,
            log_term,
            index,
            entries: entries.collect(),
            commit,
            commit_term,
            reject,
            reject_hint,
            context,
            ..eraftpb::Message::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn an_append_arrives_as_it_was_sent(index in 0..u64::MAX / 2, term in 1..99u64, data: Vec<(bool, Vec<u8>)>) {
            let entries = data.into_iter().zip(index + 1..).map(|((changes_members, data), index)| {
                eraftpb::Entry { entry_type: i32::from(changes_members), term, index, data, ..Default::default() }
            });
            let msg_type = MessageType::MsgAppend as i32;
            let entries = entries.collect();
            let sent = eraftpb::Message { msg_type, from: 1, to: 2, term, index, entries, ..Default::default() };
            let bytes = RaftMessage::from(sent.clone()).encode_to_vec();
            prop_assert_eq!(RaftMessage::decode(&bytes[..]).unwrap().into_raft(1, 2), Some(sent));
        }

        #[test]
        fn what_raft_sends_only_to_itself_is_dropped(kind in -1..30, term in 0..2u64) {
            let is_taken = RaftMessage { kind, term, ..Default::default() }.into_raft(1, 2).is_some();
            prop_assert_eq!(is_taken, term == 1 && [3, 4, 5, 6, 7, 8, 9, 14, 17, 18].contains(&kind));
        }
    }
}
