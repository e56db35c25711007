//! Sets up a cluster on its first host, and lets other hosts join it.
//!
//! ```text
//!   first host:  up ──> authority, certificates, join secret, configuration files ──systemctl──> store, join-server, ...
//!                                             │ token = hash of the authority + secret, printed once by `up`
//!   other host:  join ADDRESS TOKEN           v
//!                  1. TLS: is it the authority of the token? only then the secret is sent, with a certificate request
//!                  2. answer: authority, certificate, cluster, endpoints; each checked before a file is written
//! ```
//! Afterwards hosts only connect to the store, by mutual TLS. The join server stays running to admit further hosts, and
//! to maintain the store's users: root, and one for each host. Only root may change users, or take a snapshot.
//!
//! Deliberately absent: the agent, the operator and the store. They only read the files that are written here.

mod accounts;
mod client;
mod config_files;
pub mod files;
mod first_host;
mod hosts;
mod hubble;
mod layout;
mod member;
mod protocol;
mod server;
mod token;
mod units;

pub use accounts::{keep_users, revoke};
pub use client::{Address, JoinError, join};
pub use first_host::{Setup, SetupOptions, set_up};
pub use layout::Layout;
pub use member::{Membership, membership};
pub use server::{Args as ServerArgs, run as serve};
pub use token::{InvalidToken, Token, current, renew};
pub use units::{FIRST_HOST, OTHER_HOSTS, Started, disable, enable};
