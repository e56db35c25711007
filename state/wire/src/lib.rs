//! The formats of Cilium's keys and values in etcd, for reading and writing. No other crate knows them.
//!
//! There is one module per kind of key, with functions `prefix`, `key`, `encode` and `decode`:
//!
//! ```text
//! ip node service service_export endpoint_slice   data that clusters share
//! identity labels                                 identity numbers and their label strings
//! cluster_config synced heartbeat lock            a store's configuration, completeness, liveness and locks
//! access                                          which user may read which keys
//! own                                             Causeway's own keys, outside Cilium's tree, never mirrored
//! ```
//!
//! Encoding gives the same bytes as Go's `encoding/json` for the types of Cilium 1.20. Stores are compared byte by
//! byte, and two writers with different bytes would overwrite each other forever. Decoding accepts and rejects the same
//! values as Cilium (it accepts field names in any case, repeated fields and `null`). An error names the key, the field
//! and the rule.
//!
//! This crate does not talk to etcd. It also does not check what depends on the reader, such as a cluster's identity
//! range or its announced cluster ID. The reader of a cluster does that.

pub mod access;
pub mod cluster_config;
pub mod endpoint_slice;
mod error;
pub mod fuzz;
pub mod heartbeat;
pub mod identity;
pub mod ip;
mod ip_net;
mod json;
pub mod key;
pub mod labels;
pub mod lock;
pub mod node;
pub mod own;
pub mod service;
pub mod service_export;
pub mod synced;
mod zstd_frame;

pub use error::{Broken, DecodeError};
pub use key::Source;
