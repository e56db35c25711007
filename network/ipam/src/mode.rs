//! Where a node gets its pod ranges: the option `--ipam`.

use std::fmt;

// Doc comments on the variants would repeat the option's own help.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Mode {
    Static,
    ClusterPool,
    MultiPool,
    Kubernetes,
}

// === impl Mode ===

impl Mode {
    /// Whether the operator hands out the ranges.
    pub fn is_of_operator(self) -> bool {
        matches!(self, Self::ClusterPool | Self::MultiPool)
    }

    /// The word in options, and in the store.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Static => "static",
            Self::ClusterPool => "cluster-pool",
            Self::MultiPool => "multi-pool",
            Self::Kubernetes => "kubernetes",
        }
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
