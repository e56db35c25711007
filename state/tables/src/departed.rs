//! Table `departed`: addresses of pods whose node is gone, although a store still lists them.
//!
//! Written by the agent and the operator; read by `loadbalancer`.

use model::{NodeName, Prefix};
use statedb::Row;

/// The address of a pod, or a CIDR of pod addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Departed {
    /// The addresses.
    pub prefix: Prefix,
    /// The node that they were on.
    pub node: NodeName,
}

impl Row for Departed {
    type Key = Prefix;
    const TABLE: &'static str = "departed";
    const COLUMNS: &'static [&'static str] = &["ADDRESSES", "NODE"];

    fn key(&self) -> Prefix {
        self.prefix
    }

    fn cells(&self) -> Vec<String> {
        vec![self.prefix.to_string(), self.node.to_string()]
    }
}
