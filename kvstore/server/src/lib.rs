//! The embedded store: an etcd v3 server.
//!
//! ```text
//!  clients <──> edge (gRPC, HTTP) ──requests──> SharedCore: core (raft, MVCC, leases, watch hub) behind a lock
//!                 ^                               │         ^ ticks        ^ applies what is on disk
//!                 └─mailboxes: responses, events──┤         timer          driver ──> disk (WAL, checkpoints)
//!  other members <──> transport <──messages───────┘
//! ```
//! The core has no clock, socket, task, disk or random source. The driver owns the disk; one sync serves every request
//! that waits, and the lock is free while it lasts. The edge turns bytes into requests and back. Any member takes any
//! request: the core asks the leader for what it needs.
//!
//! The edge finds out who sends a request, from a token or a certificate. What each user may do is part of the
//! replicated state: it is checked when a request arrives, and again when its log entry is applied.

mod audit;
mod backups;
mod bbolt;
#[doc(hidden)]
pub mod bench_core;
mod config;
mod core;
mod disk;
mod driver;
mod edge;
mod etcd_file;
mod identity;
mod metrics;
mod passwords;
pub mod pb;
pub mod private_file;
mod server;
mod shared_state;
pub mod snapshot;
mod tokens;
mod transport;
mod version;

pub use backups::{BackupDir, Backups};
pub use config::{Config, PeerTls, Replication, TlsSource, peer_address};
pub use core::raft_log::LogEnd;
pub use driver::{
    AutoCompaction, RecoverError, Stopped, StoredMember, force_new_cluster, has_member, has_writes_that_others_lack,
    inspect, is_retired, stored_member_id,
};
pub use edge::{ClientOptions, ListenError, SideProtocol, TlsConfig, TlsError, TlsVersion};
pub use server::{Server, StartError};
pub use tokens::TokenError;
pub use transport::{FormerMembers, View, ask_at_peer_ports};
pub use version::ETCD_VERSION;
