//! The options that protect a process from remote clusters. Every process that reads them has these.

use crate::Quotas;

pub(crate) const DEFAULT_LIMITS: &str = "nodes=10000,addresses=1000000,services=50000,changes=2000";

/// What is demanded of remote clusters and of their files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::Args)]
pub struct Guards {
    /// Most keys of one remote cluster, and most changes of one kind of key per second (0: any number). Beyond them, what was
    /// read stays in use
    #[arg(long = "clustermesh-limits", default_value = DEFAULT_LIMITS, value_name = "KIND=N,...")]
    pub quotas: Quotas,
    /// Whether the certificate of a remote cluster's server must fit the cluster: on (it names no other cluster as
    /// NAME.mesh.cilium.io), strict (it names this one), off
    #[arg(long = "clustermesh-check-certificates", value_enum, default_value = "on", hide_possible_values = true)]
    pub certificates: Strictness,
    /// Which client files and certificates are refused: on (those that everybody may write), strict (also paths with .. and
    /// links that leave their directory), off
    #[arg(long = "clustermesh-check-files", value_enum, default_value = "on", hide_possible_values = true)]
    pub files: Strictness,
}

/// How far a check goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum Strictness {
    /// Nothing is refused.
    Off,
    /// What is certainly wrong is refused.
    #[default]
    On,
    /// What is not certainly right is refused.
    Strict,
}
