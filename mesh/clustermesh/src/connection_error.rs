//! Why a remote cluster is not followed at the moment.

use wire::DecodeError;

use crate::IdConflict;

/// Ends a connection, or keeps it from being made. Its sentence is the cluster's status until the next attempt.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConnectionError {
    /// The client file or its certificates cannot be used, for the reason that is given.
    #[error("{0}")]
    Setup(String),
    /// The cluster's configuration cannot be read.
    #[error("failed to retrieve cluster configuration: {0}")]
    NoConfig(ConfigError),
    /// The cluster's configuration does not fit our mesh.
    #[error("cluster configuration refused: {0}")]
    Conflict(IdConflict),
    /// The store answers, but nobody has written its heartbeat for so many seconds.
    #[error("no heartbeat for {0} s")]
    NoHeartbeat(u64),
    /// Another store answers than the one that was connected to.
    #[error("etcd cluster ID has changed")]
    StoreChanged,
    /// We may no longer read the store.
    #[error("{}", .0.full())]
    AccessRevoked(kvstore::Error),
    /// The cluster has changed its configuration, and it is read anew.
    #[error("the cluster's configuration has changed")]
    ConfigChanged,
    /// The cluster's client file has changed, and it is connected anew.
    #[error("the configuration file has changed")]
    FileChanged,
}

/// Why there is no configuration of a remote cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// Its store has none.
    #[error("not found")]
    NotFound,
    /// Its store does not give it.
    #[error("{}", .0.full())]
    Unreadable(kvstore::Error),
    /// It cannot be understood.
    #[error(transparent)]
    Malformed(DecodeError),
}
