//! Envoy's resources, written as the JSON of its manual. `api/files.txt` says which of its messages are known.
//!
//! [`check`] reads the resources of a CiliumEnvoyConfig, [`walk`] visits each message of one, and [`encode`] makes the bytes
//! for Envoy. Nothing here does I/O.

mod allowed;
mod check;
mod demands;
mod formats;
mod kind;
mod memory;
mod rights;
mod walk;

pub use allowed::check_allowed;
pub use check::{Checked, DETOUR, backends_of, check, host_port, secret_of};
pub use formats::{literal_format, may_read_environment};
pub use kind::{Kind, encode, typed};
pub use memory::{
    MAX_CHAIN_BYTES, PER_BACKEND, PER_BYTE_OF_AUTHORITIES, PER_BYTE_OF_JSON, PER_HOST, PER_LISTENER, PER_ROUTE,
    memory_of, memory_of_cluster, memory_of_detours, memory_of_parts, memory_of_tls,
};
pub use walk::{Fields, Invalid, cluster_field, walk};
