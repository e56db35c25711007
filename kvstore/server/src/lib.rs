//! The embedded store: an etcd v3 server.
//!
//! ```text
//!  sockets ──> edge (gRPC, HTTP) ──requests──> SharedCore: core (raft, MVCC, leases, watch hub) behind a lock
//!                 ^  └────reads answered at once───┘   │                ^
//!                 │                                    v                │ applies what is on disk
//!                 └─mailboxes: responses, events── driver (one thread: timers, syncs) ──> disk (WAL, checkpoints)
//! ```
//! The core has no clock, socket, task, disk or random source. The driver owns the disk and the timers; one sync serves
//! every request that waits, and the lock is free while it lasts. The edge turns bytes into requests and back.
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
mod version;

pub use backups::Backups;
pub use config::{Config, TlsSource};
pub use driver::{AutoCompaction, RecoverError, Stopped};
pub use edge::{ClientOptions, ListenError, SideProtocol, TlsConfig, TlsError, TlsVersion};
pub use server::{Server, StartError};
pub use tokens::TokenError;
pub use version::ETCD_VERSION;
