//! Table `realized-endpoints`: local endpoints whose policy the kernel enforces.
//!
//! Written by `datapath` when three conditions hold: the program is attached, the kernel has the endpoint's policy at
//! the revision that reflects it, and the kernel's ipcache has the endpoint's own addresses. Read by `endpoint`.

use model::{EndpointId, NumericIdentity};
use statedb::Row;

/// The state that the kernel enforces for an endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Realized {
    /// The endpoint.
    pub id: EndpointId,
    /// The identity whose policy is enforced.
    pub identity: NumericIdentity,
}

impl Row for Realized {
    type Key = EndpointId;
    const TABLE: &'static str = "realized-endpoints";
    const COLUMNS: &'static [&'static str] = &["ENDPOINT", "IDENTITY"];

    fn key(&self) -> EndpointId {
        self.id
    }

    fn cells(&self) -> Vec<String> {
        vec![self.id.to_string(), self.identity.to_string()]
    }
}
