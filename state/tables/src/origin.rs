//! The source of an imported row.

use std::fmt;

use model::{ClusterName, Source};

/// The kind of source, and the cluster whose store has the row.
///
/// Ordered by precedence, lowest first: data restored from disk loses to live data, and a remote cluster loses to our
/// own store.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Origin {
    /// The kind of source.
    pub source: Source,
    /// The cluster.
    pub cluster: ClusterName,
}

impl Origin {
    /// Creates an origin.
    pub fn new(source: Source, cluster: ClusterName) -> Self {
        Self { source, cluster }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.source, self.cluster)
    }
}
