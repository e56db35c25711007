//! Table `traffic-objects`: Cilium's objects for traffic into and out of the cluster.
//!
//! Written by `k8s`. The operator reads the pools, and the agent the policies.

use std::sync::Arc;

use model::{AnnouncementPolicy, BalancerPool, EgressPolicy, RedirectPolicy, bgp};
use statedb::Row;

/// One of these objects.
#[derive(Debug, Clone, PartialEq)]
pub struct TrafficObject {
    /// Its kind.
    pub kind: &'static str,
    /// Its name; `NAMESPACE/NAME` if it has a namespace.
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
    /// A CiliumLocalRedirectPolicy.
    Redirect(RedirectPolicy),
    /// One of the kinds for BGP.
    Bgp(bgp::Spec),
}

impl TrafficObject {
    /// Its name and content, if it is about BGP.
    pub fn bgp(&self) -> Option<(&str, &bgp::Spec)> {
        if let TrafficSpec::Bgp(spec) = &self.spec { Some((&self.name, spec)) } else { None }
    }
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
