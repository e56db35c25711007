//! Serializes the state as frames for a checkpoint. Frames are written a slice at a time while writes continue, and are
//! read all at once at the next start.
//!
//! ```text
//!  head: where the log was, revisions, members, leases, alarms, users | frames of keys with their versions | ...
//! ```
//! A checkpoint has the state at the index where it started: later versions are left out, and compaction frees nothing
//! until it is complete.

use std::{ops::ControlFlow, time::Instant};

use bytes::{Bytes, BytesMut};
use prost::Message;

use super::{
    auth::{Auth, AuthRows},
    encode,
    history::History,
    leases::{LeaseRow, Leases},
    members::Members,
    name::Name,
    state::State,
    store::{DumpCursor, DumpScope, KeyDump, Loader, VersionDump},
};

/// The version of these frames.
const FORMAT: u32 = 3;
/// The older formats are still written while they suffice, so that older releases can read them.
const WITHOUT_MEMBERS: u32 = 2;
const WITHOUT_USERS: u32 = 1;
/// A frame is complete when it reaches either limit: about a millisecond of work.
const FRAME_BYTES: usize = 256 << 10;
const FRAME_KEYS: usize = 1_000;
/// A key with more history is spread over frames. 0.3.0 cannot read that, so it is as much as a member can afford to copy at once:
/// writes wait meanwhile, and sender and receiver of a snapshot each need that memory again.
const WHOLE_KEY_BYTES: usize = 8 << 20;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Head {
    #[prost(uint32, tag = "1")]
    pub(crate) format: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) cluster: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) member: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) index: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) term: u64,
    #[prost(int64, tag = "6")]
    pub(crate) revision: i64,
    #[prost(int64, tag = "7")]
    pub(crate) compacted: i64,
    #[prost(message, repeated, tag = "8")]
    pub(crate) leases: Vec<LeaseRow>,
    #[prost(message, repeated, tag = "9")]
    pub(crate) alarms: Vec<AlarmRow>,
    #[prost(message, optional, tag = "10")]
    pub(crate) auth: Option<AuthRows>,
    #[prost(message, optional, tag = "11")]
    pub(crate) members: Option<Members>,
    /// The members whose NOSPACE alarm is for the quota.
    #[prost(uint64, repeated, tag = "12")]
    pub(crate) over_quota: Vec<u64>,
    /// Only with a list of members. 0.3.0 skips it.
    #[prost(message, optional, tag = "13")]
    pub(crate) history: Option<History>,
    #[prost(fixed64, repeated, tag = "14")]
    pub(crate) former_clusters: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct AlarmRow {
    #[prost(int32, tag = "1")]
    pub(crate) kind: i32,
    #[prost(uint64, tag = "2")]
    pub(crate) member: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Keys {
    #[prost(message, repeated, tag = "1")]
    keys: Vec<KeyRow>,
}

#[derive(Clone, PartialEq, Message)]
struct KeyRow {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(message, repeated, tag = "2")]
    versions: Vec<VersionRow>,
    /// The rows before and after it may have the same key.
    #[prost(bool, tag = "3")]
    is_part: bool,
}

#[derive(Clone, PartialEq, Message)]
struct VersionRow {
    #[prost(int64, tag = "1")]
    revision: i64,
    #[prost(uint32, tag = "2")]
    sub: u32,
    #[prost(int64, tag = "3")]
    created: i64,
    #[prost(int64, tag = "4")]
    version: i64,
    #[prost(int64, tag = "5")]
    lease: i64,
    #[prost(bytes = "bytes", tag = "6")]
    value: Bytes,
}

/// Why the frames of a checkpoint cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CheckpointError {
    #[error("the checkpoint has no head")]
    NoHead,
    #[error(
        "the checkpoint's contents have format {0}, and this version reads format {FORMAT}: run the version that wrote it"
    )]
    Format(u32),
    #[error("the checkpoint's {what} do not decode")]
    Decode { what: &'static str, source: prost::DecodeError },
    #[error("the checkpoint's keys are not in order: {0}")]
    Order(String),
}

/// A checkpoint that is being written.
#[derive(Debug)]
pub(crate) struct Checkpointer {
    head: Option<Head>,
    scope: DumpScope,
    next: Option<DumpCursor>,
}

// === impl Checkpointer ===

impl Checkpointer {
    pub(crate) fn new(state: &State) -> Self {
        let leases = state.leases.replicated().collect();
        let alarms = state.alarms.iter().map(|(kind, member)| AlarmRow { kind: *kind, member: *member }).collect();
        let auth = state.auth.rows();
        let members = state.members.has_list().then(|| state.members.clone());
        let head = Head {
            // A release that does not know members would act alone, and one that does not know users would let everybody in.
            format: match (&members, &auth) {
                (Some(_), _) => FORMAT,
                (None, Some(_)) => WITHOUT_MEMBERS,
                (None, None) => WITHOUT_USERS,
            },
            cluster: state.cluster,
            former_clusters: state.former_clusters.clone(),
            member: state.member,
            index: state.applied,
            term: state.applied_term,
            revision: state.store.revision(),
            compacted: state.store.compacted(),
            leases,
            alarms,
            auth,
            history: members.is_some().then(|| state.history.clone()),
            members,
            over_quota: state.over_quota.iter().copied().collect(),
        };
        let scope = DumpScope { from_revision: i64::MIN, to_revision: head.revision, whole_bytes: WHOLE_KEY_BYTES };
        Self { head: Some(head), scope, next: Some(DumpCursor::default()) }
    }

    /// Spreads only keys with more bytes of history over frames.
    pub(crate) fn with_whole_keys_up_to(self, whole_bytes: usize) -> Self {
        Self { scope: DumpScope { whole_bytes, ..self.scope }, ..self }
    }

    /// The next frame; `None` at the end.
    pub(crate) fn next(&mut self, state: &State) -> Option<Vec<u8>> {
        if let Some(head) = self.head.take() {
            return Some(head.encode_to_vec());
        }
        let start = self.next.take()?;
        let (mut frame, mut keys) = (BytesMut::new(), 0);
        self.next = state.store.dump(&start, self.scope, |dump| {
            put_key(&mut frame, dump);
            keys += 1;
            let full = frame.len() >= FRAME_BYTES || keys >= FRAME_KEYS;
            if full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        Some(frame.into())
    }
}

/// Appends a [`KeyRow`] to an encoded [`Keys`], straight from the store's memory.
fn put_key(frame: &mut BytesMut, dump: &KeyDump) {
    let numbers = |version: &VersionDump| {
        [version.revision, version.sub.into(), version.created, version.version, version.lease].map(i64::cast_unsigned)
    };
    let version_len = |version: &VersionDump| {
        numbers(version).into_iter().map(encode::number_len).sum::<usize>() + encode::piece_len(version.value)
    };
    let versions_len: usize = dump.versions.iter().map(|version| encode::nested_len(version_len(version))).sum();
    let len = encode::name_len(dump.key) + versions_len + encode::number_len(dump.is_part.into());
    frame.reserve(encode::nested_len(len));
    encode::begin(frame, 1, len);
    encode::name(frame, 1, dump.key);
    for version in &dump.versions {
        encode::begin(frame, 2, version_len(version));
        for (field, number) in (1..).zip(numbers(version)) {
            encode::number(frame, field, number);
        }
        encode::piece(frame, 6, version.value);
    }
    encode::number(frame, 3, dump.is_part.into());
}

/// The log index and term in the first frame.
pub(crate) fn position(head: &[u8]) -> Result<(u64, u64), CheckpointError> {
    let head = Head::decode(head).map_err(|source| CheckpointError::Decode { what: "head", source })?;
    Ok((head.index, head.term))
}

/// Reads the state from frames.
///
/// # Errors
/// When the frames are damaged or have an unknown format.
pub(crate) fn load<E: From<CheckpointError>>(
    now: Instant,
    mut frames: impl Iterator<Item = Result<Vec<u8>, E>>,
) -> Result<State, E> {
    let head = frames.next().ok_or(CheckpointError::NoHead)??;
    let head = Head::decode(&head[..]).map_err(|source| CheckpointError::Decode { what: "head", source })?;
    if !(WITHOUT_USERS..=FORMAT).contains(&head.format) {
        return Err(CheckpointError::Format(head.format).into());
    }
    let mut leases = Leases::default();
    head.leases.iter().for_each(|lease| leases.insert(now, *lease));
    let mut loader = Loader::new(head.revision, head.compacted);
    for frame in frames {
        let keys =
            Keys::decode(Bytes::from(frame?)).map_err(|source| CheckpointError::Decode { what: "keys", source })?;
        if let Some(row) = keys.keys.iter().find(|row| !loader.add(&row.dump())) {
            return Err(CheckpointError::Order(String::from_utf8_lossy(&row.key).into_owned()).into());
        }
    }
    let store = loader.finish(|lease, key| leases.attach(lease, key));
    let alarms = head.alarms.iter().map(|alarm| (alarm.kind, alarm.member)).collect();
    Ok(State {
        store,
        leases,
        alarms,
        over_quota: head.over_quota.into_iter().collect(),
        members: head.members.unwrap_or_default(),
        auth: head.auth.map(Auth::from).unwrap_or_default(),
        applied: head.index,
        applied_term: head.term,
        history: head.history.unwrap_or_default(),
        cluster: head.cluster,
        former_clusters: head.former_clusters,
        member: head.member,
    })
}

impl KeyRow {
    fn dump(&self) -> KeyDump<'_> {
        let versions = self.versions.iter().map(|version| VersionDump {
            revision: version.revision,
            sub: version.sub,
            created: version.created,
            version: version.version,
            lease: version.lease,
            value: &version.value,
        });
        KeyDump { key: Name::whole(&self.key), versions: versions.collect(), is_part: self.is_part }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_written_as_its_message_would_be() {
        let put =
            VersionRow { revision: 300, sub: 2, created: 7, version: 1 << 40, lease: -5, value: vec![1; 200].into() };
        let delete = VersionRow { revision: 301, ..VersionRow::default() };
        let keys = [false, true].map(|is_part| KeyRow {
            key: "key".into(),
            versions: vec![put.clone(), delete.clone()],
            is_part,
        });
        let mut frame = BytesMut::new();
        keys.iter().for_each(|row| put_key(&mut frame, &row.dump()));
        assert_eq!(frame, Keys { keys: keys.into() }.encode_to_vec());
    }
}
