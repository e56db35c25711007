//! How clusters meet: whether they fit together, and how those on plain hosts get certificates for each other.
//!
//! ```text
//!   east                                             west
//!   invite ──invitation: facts, request, token──────> join     signs east's request
//!   accept <──reply: facts, request, certificate─────┘
//!     │ signs west's request
//!   API server <──token, once: the certificate─────── API server
//!   API server <──each minute: is a renewal due?────> API server
//! ```
//! No private key leaves its cluster. People carry the two files, and compare their fingerprints; nothing else says who
//! wrote a file. The API servers then talk over the port that their clusters read anyway (`protocol`).
//!
//! Deliberately absent: reading a remote cluster. What is agreed here ends as a `SharedRemote` in the cluster's store.

mod client;
mod facts;
mod files;
mod handshake;
mod pki;
mod protocol;
mod records;
mod revoked;
mod service;
mod upkeep;
mod users;

pub use client::{Server, ask};
pub use facts::{Facts, MAX_CLOCK_OFFSET, Platform};
pub use files::{Introduction, Invitation, MAX_BYTES, Reply, check_endpoints};
pub use handshake::Host;
pub use pki::{Pki, read_pair, write_pair};
pub use protocol::{NAME, Outcome, Request, Response};
pub use revoked::unite_revoked;
pub use service::Service;
pub use upkeep::Upkeep;
pub use users::Users;
