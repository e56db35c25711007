//! The bytes on a connection between members: frames of a length (four bytes, big-endian) and a protobuf message.
//!
//! ```text
//!  Hello ──>  <── Welcome     then, by purpose:  Batch, Batch, ... ──>
//!                                                Envelope, frames of a checkpoint, an empty frame ──>  <── Welcome
//! ```

use std::{io, time::Duration};

use prost::{Enumeration, Message};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};

use crate::{
    core::{members::Member, message::Envelope},
    edge::BoxedSocket,
};

/// Changes only if a release could misunderstand another. Added fields and kinds of messages do not count.
pub(super) const PROTOCOL: u32 = 1;
/// Limit of a [`Hello`] and a [`Welcome`].
pub(super) const GREETING_BYTES: u32 = 64 << 10;
/// Limit of later frames. One of 0.3.0 holds all versions of a key.
pub(super) const FRAME_BYTES: u32 = 1 << 30;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
pub(super) enum Purpose {
    Messages = 0,
    Snapshot = 1,
    /// A new member asks for its ID. It knows none of the IDs yet.
    Members = 2,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Hello {
    #[prost(uint32, tag = "1")]
    pub(super) protocol: u32,
    #[prost(enumeration = "Purpose", tag = "2")]
    pub(super) purpose: i32,
    #[prost(uint64, tag = "3")]
    pub(super) cluster: u64,
    #[prost(uint64, tag = "4")]
    pub(super) from: u64,
    #[prost(uint64, tag = "5")]
    pub(super) to: u64,
    /// The sender's, for a receiver that was away when it was added.
    #[prost(string, repeated, tag = "6")]
    pub(super) peer_urls: Vec<String>,
    /// The clusters whose place the sender's has taken.
    #[prost(uint64, repeated, tag = "7")]
    pub(super) replaces: Vec<u64>,
    /// Whether the sender's cluster works. False from 0.3.0.
    #[prost(bool, tag = "8")]
    pub(super) has_leader: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Welcome {
    /// Empty if all is well.
    #[prost(string, tag = "1")]
    pub(super) refusal: String,
    #[prost(uint64, tag = "2")]
    pub(super) cluster: u64,
    #[prost(message, repeated, tag = "3")]
    pub(super) members: Vec<Member>,
    /// This cluster has taken the place of the sender's.
    #[prost(bool, tag = "4")]
    pub(super) replaces: bool,
    /// 0 if there is none, and from 0.3.0.
    #[prost(uint64, tag = "5")]
    pub(super) leader: u64,
    /// When this member's cluster was recovered, in milliseconds since 1970. 0 unless this member calls the former ones.
    #[prost(uint64, tag = "6")]
    pub(super) recovered_at: u64,
    /// The peer URLs of those.
    #[prost(string, repeated, tag = "7")]
    pub(super) former_urls: Vec<String>,
    /// What this member has applied. 0 from 0.3.0.
    #[prost(int64, tag = "8")]
    pub(super) revision: i64,
    /// Of the last entry in its log. 0 from 0.3.0.
    #[prost(uint64, tag = "9")]
    pub(super) last_term: u64,
    #[prost(uint64, tag = "10")]
    pub(super) last_index: u64,
}

/// A [`Welcome`] that says no.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub(super) struct Refusal {
    reason: String,
    pub(super) cluster: u64,
    /// That cluster has taken the place of this one.
    pub(super) replaces: bool,
    pub(super) has_leader: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Batch {
    #[prost(message, repeated, tag = "1")]
    pub(super) messages: Vec<Envelope>,
}

pub(super) struct Connection(BufReader<BoxedSocket>);

// === impl Hello ===

impl Hello {
    pub(super) fn new(purpose: Purpose) -> Self {
        Self { protocol: PROTOCOL, purpose: purpose as i32, ..Self::default() }
    }
}

// === impl Connection ===

impl Connection {
    pub(super) fn new(socket: BoxedSocket) -> Self {
        Self(BufReader::with_capacity(64 << 10, socket))
    }

    pub(super) async fn send(&mut self, message: &impl Message, patience: Duration) -> io::Result<()> {
        let length = message.encoded_len();
        let mut frame = Vec::with_capacity(4 + length);
        frame.extend((length as u32).to_be_bytes());
        message.encode_raw(&mut frame);
        self.write(&[&frame], patience).await
    }

    pub(super) async fn send_bytes(&mut self, frame: &[u8], patience: Duration) -> io::Result<()> {
        self.write(&[&(frame.len() as u32).to_be_bytes(), frame], patience).await
    }

    pub(super) async fn receive<M: Message + Default>(&mut self, limit: u32, patience: Duration) -> io::Result<M> {
        M::decode(&self.receive_bytes(limit, patience).await?[..]).map_err(io::Error::other)
    }

    pub(super) async fn receive_bytes(&mut self, limit: u32, patience: Duration) -> io::Result<Vec<u8>> {
        let reading = async {
            let length = self.0.read_u32().await?;
            if length > limit {
                return Err(io::Error::other(
                    "the other side does not speak the protocol of members: compare port and scheme",
                ));
            }
            // Memory grows with the bytes that arrive, not with the length that is claimed.
            let mut frame = Vec::with_capacity(length.min(2 << 20) as usize);
            let read = (&mut self.0).take(u64::from(length)).read_to_end(&mut frame).await?;
            if read == length as usize { Ok(frame) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
        };
        tokio::time::timeout(patience, reading).await?
    }

    /// The other side's answer, unless it is a refusal.
    pub(super) async fn welcome(&mut self, patience: Duration) -> io::Result<Welcome> {
        let welcome: Welcome = self.receive(GREETING_BYTES, patience).await?;
        if welcome.refusal.is_empty() {
            return Ok(welcome);
        }
        let Welcome { cluster, replaces, leader, .. } = welcome;
        let reason = match replaces {
            true => format!("cluster {cluster:x} has taken the place of this one"),
            false => welcome.refusal.escape_debug().to_string(),
        };
        Err(io::Error::other(Refusal { reason, cluster, replaces, has_leader: leader != 0 }))
    }

    /// Returns when the other side, which has nothing to say, closes the connection.
    pub(super) async fn closed(&mut self) -> io::Error {
        self.0.read_u8().await.err().unwrap_or_else(|| io::Error::other("it sent bytes that nobody asked for"))
    }

    async fn write(&mut self, parts: &[&[u8]], patience: Duration) -> io::Result<()> {
        // Each piece has its own time, so that a slow network is no failure.
        for piece in parts.iter().flat_map(|part| part.chunks(256 << 10)) {
            tokio::time::timeout(patience, self.0.write_all(piece)).await??;
        }
        tokio::time::timeout(patience, self.0.flush()).await?
    }
}
