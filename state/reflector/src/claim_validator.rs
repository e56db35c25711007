//! Judges what another cluster claims by what everybody else claims. `clustermesh` implements it.
//!
//! A key alone shows whether it is well formed and about its own cluster. Whether it claims what is somebody else's depends on
//! the nodes of all clusters, and changes with them.

use std::sync::Arc;

use model::{EndpointSlice, GlobalService, IpEntry, Node};
use tokio::sync::watch;

use crate::ClaimError;

/// The usable part of a claim, with the reason for leaving out the rest; or the reason for refusing all of it.
pub type Admitted<T> = Result<(T, Option<ClaimError>), ClaimError>;

/// Judges the rows of one remote cluster.
pub trait ClaimValidator: Send + Sync + 'static {
    /// A node's addresses and CIDRs must be nobody else's.
    ///
    /// # Errors
    ///
    /// The claim, whose it is, and which rule.
    fn node(&self, node: &Node) -> Result<(), ClaimError>;

    /// Removes the floating addresses that a node may not have, and returns why for the first.
    fn floating(&self, node: &mut Arc<Node>) -> Option<ClaimError>;

    /// An address must be inside its cluster, behind one of its nodes.
    ///
    /// # Errors
    ///
    /// As [`ClaimValidator::node`].
    fn ip(&self, entry: &IpEntry) -> Result<(), ClaimError>;

    /// Removes the backends of a service that are not its cluster's.
    ///
    /// # Errors
    ///
    /// When no part of it can be used.
    fn service(&self, service: GlobalService) -> Admitted<GlobalService>;

    /// Removes the addresses of a slice that are not its cluster's.
    ///
    /// # Errors
    ///
    /// As [`ClaimValidator::service`].
    fn slice(&self, slice: EndpointSlice) -> Admitted<EndpointSlice>;

    /// Marked changed when a claim may be judged differently than before.
    fn versions(&self) -> watch::Receiver<ClaimsVersion>;
}

/// Counts the changes of the claims that a validator knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ClaimsVersion {
    /// Changes of any cluster: claims that were refused may be valid now.
    pub any: u64,
    /// Changes of our own cluster: claims that were accepted may be invalid now.
    pub own: u64,
}
