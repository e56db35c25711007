//! Table `node-objects`: Node and CiliumNode objects, which supply data for the published record of a node.
//!
//! Written by `k8s`. Read by the agent, and by the clustermesh API server where no agent writes to a store.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use model::{NodeAddress, NodeName, Prefix};
use statedb::Row;

/// The data of one object about its node. Absent fields are empty.
#[derive(Debug, Clone, PartialEq)]
pub struct NodeObject {
    /// Its name.
    pub name: NodeName,
    /// The kind of object.
    pub kind: NodeObjectKind,
    /// The UID of a Node.
    pub uid: Arc<str>,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Its annotations, only those that other nodes may see.
    pub annotations: BTreeMap<String, String>,
    /// Its addresses, in the object's order.
    pub addresses: Vec<NodeAddress>,
    /// CIDRs of its pods, IPv4 and IPv6.
    pub pod_cidrs: Vec<Prefix>,
    /// Additional pod CIDRs, which were assigned from pools.
    pub pool_cidrs: Vec<Prefix>,
    /// IPv4 address of its health endpoint.
    pub ipv4_health_ip: Option<Ipv4Addr>,
    /// IPv6 address of its health endpoint.
    pub ipv6_health_ip: Option<Ipv6Addr>,
    /// IPv4 source address of its ingress proxy.
    pub ipv4_ingress_ip: Option<Ipv4Addr>,
    /// IPv6 source address of its ingress proxy.
    pub ipv6_ingress_ip: Option<Ipv6Addr>,
    /// Index of its encryption key; 0 for none.
    pub encryption_key: u8,
    /// Its WireGuard public key.
    pub wireguard_pub_key: Arc<str>,
    /// The boot ID, which changes with each boot of the machine.
    pub boot_id: Arc<str>,
}

/// The kinds of objects in the order in which they are applied: later ones override earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeObjectKind {
    /// A Kubernetes Node.
    Node,
    /// A CiliumNode.
    CiliumNode,
}

// === impl NodeObject ===

impl NodeObject {
    /// An object without data.
    pub fn new(kind: NodeObjectKind, name: NodeName) -> Self {
        Self {
            name,
            kind,
            uid: Arc::default(),
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
            addresses: Vec::new(),
            pod_cidrs: Vec::new(),
            pool_cidrs: Vec::new(),
            ipv4_health_ip: None,
            ipv6_health_ip: None,
            ipv4_ingress_ip: None,
            ipv6_ingress_ip: None,
            encryption_key: 0,
            wireguard_pub_key: Arc::default(),
            boot_id: Arc::default(),
        }
    }
}

impl Row for NodeObject {
    type Key = (NodeName, NodeObjectKind);
    const TABLE: &'static str = "node-objects";
    const COLUMNS: &'static [&'static str] = &["NAME", "KIND", "ADDRESSES", "POD CIDRS", "LABELS"];

    fn key(&self) -> Self::Key {
        (self.name.clone(), self.kind)
    }

    fn cells(&self) -> Vec<String> {
        let addresses = self.addresses.iter().map(|address| format!("{}={}", address.kind, address.ip));
        let labels = self.labels.iter().map(|(key, value)| format!("{key}={value}"));
        vec![
            self.name.to_string(),
            format!("{:?}", self.kind),
            addresses.collect::<Vec<_>>().join(","),
            self.pod_cidrs.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
            labels.collect::<Vec<_>>().join(","),
        ]
    }
}
