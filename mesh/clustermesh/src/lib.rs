//! Other clusters' stores: connection, handshake, validation, and an import of each of their prefixes.
//!
//! ```text
//!   directory (a file per cluster) ──> Remote ──Core──> connect ──> config ──> canaries ──> gates open
//!                                        │                                                    │
//!                                        └── one connection ──Gate (per prefix)──> reflector imports ──> tables
//! ```
//! The imports outlive the connection: behind their gate a store is replaced, and their list-watch asks the new one to
//! prove that it is the old. So a lost cluster changes nothing, a reconnect costs what has changed, and a store that was
//! wiped deletes nothing until it is believed.
//!
//! When the user removes a cluster's file, its data is removed. A file that cannot be read or used changes nothing and raises an
//! alarm. The data of a cluster that comes back with another id is removed too, because all its identities have other numbers.
//!
//! A remote cluster is untrusted: it may speak only of its own name, id and identity range, claim no address that is ours
//! or a third cluster's (`claim_validator`), and stay within quotas.
//!
//! A cluster's backends are read as services or as endpoint slices, whichever it exports and is preferred.
//!
//! A mirror connects to clusters in the same way (`Mesh`), but does something else with their data (`RemoteSink`).
//!
//! Not here: service exports in tables, and any write to a remote store.

mod agent_mesh;
mod backend_reader;
mod certificate_expiry;
mod claim_validator;
mod cluster_ids;
mod connect;
mod connection_error;
mod core;
mod describe;
mod directory;
mod driver;
mod file_rules;
mod guards;
mod key_judge;
mod mesh;
mod own_cluster;
mod quota;
mod remote;
mod remote_sink;
mod replaceable_store;
mod server_names;
mod service_mode;
mod shared;
mod task;
mod trust;
mod withdrawal;

pub use self::core::{Core, Effect, Phase};
pub use agent_mesh::{Options, Tables};
pub use backend_reader::BackendReader;
pub use certificate_expiry::{CertificateFiles, expiry_warning};
pub use claim_validator::{ClaimRegistry, MAX_CLUSTER_BACKENDS, MAX_SERVICE_BACKENDS};
pub use cluster_ids::{ClusterIds, IdConflict};
pub use connect::{Connect, Connection, etcd_connector};
pub use connection_error::{ConfigError, ConnectionError};
pub use describe::describe;
pub use directory::{Directory, RemoteFile, client_files};
pub use driver::run;
pub use guards::{Guards, Strictness};
pub use key_judge::{KeyJudge, Verdict};
pub use mesh::Mesh;
pub use own_cluster::{NoCluster, Own};
pub use quota::Quotas;
pub use remote_sink::{Reads, RemoteSink};
pub use replaceable_store::Gate;
pub use service_mode::ServiceMode;
pub use shared::{SharedRemote, WriteBack, WriteBackError, follow_shared, uninstall};
pub use trust::Trust;
pub use withdrawal::Withdrawal;
