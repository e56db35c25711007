//! Table `traffic-objects`: Cilium's objects for traffic into and out of the cluster.
//!
//! Written by `k8s`. The operator reads the pools, and the agent the policies.

use std::sync::Arc;

use model::{AnnouncementPolicy, BalancerPool, EgressPolicy};
use statedb::Row;

/// An object without a namespace.
#[derive(Debug, Clone, PartialEq)]
pub struct TrafficObject {
    /// Its kind.
    pub kind: &'static str,
    /// Its name.
    pub name: Arc<str>,
    /// What it says.
    pub spec: TrafficSpec,
}

/// The content of each kind.
#[derive(Debug, Clone, PartialEq)]
pub enum TrafficSpec {
    /// A CiliumLoadBalancerIPPool.
    Pool(BalancerPool),
    /// A CiliumL2AnnouncementPolicy.
    Announcement(AnnouncementPolicy),
    /// A CiliumEgressGatewayPolicy.
    Egress(EgressPolicy),
}

impl Row for TrafficObject {
    type Key = (&'static str, Arc<str>);
    const TABLE: &'static str = "traffic-objects";
    const COLUMNS: &'static [&'static str] = &["KIND", "NAME"];

    fn key(&self) -> Self::Key {
        (self.kind, Arc::clone(&self.name))
    }

    fn cells(&self) -> Vec<String> {
        vec![self.kind.to_owned(), self.name.to_string()]
    }
}
