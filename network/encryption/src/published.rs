//! What a node tells others about its encryption, in its record.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use model::{AddressKind, FloatingAddress, Node};

use crate::options::NodeSelector;
use crate::store_ports;

/// `pods` or `nodes`. Cilium's nodes do not have it, and send what is between a pod and a node in the clear.
pub(crate) const SCOPE: &str = "causeway/encrypts";
/// The public key of the spare WireGuard device.
pub(crate) const SPARE_KEY: &str = "causeway/wireguard-spare-key";
/// `leaving` or `returning`, while the node replaces its key.
pub(crate) const ROTATION: &str = "causeway/wireguard-rotation";
/// The ids and fingerprints of the node's keys for IPsec.
pub(crate) const IPSEC_KEYS: &str = "causeway/ipsec-keys";
/// In place of the id of a key.
pub(crate) const WIREGUARD_KEY_ID: u8 = 255;

/// The parts of the node's own record that come from its encryption.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Published {
    /// For the records of its pods too.
    pub key_id: u8,
    pub(crate) wireguard_key: String,
    pub(crate) annotations: Vec<(&'static str, String)>,
    /// With IPsec: what stands in for the kernel's boot ID.
    pub(crate) boot_id: Option<Arc<str>>,
    /// The addresses on the node's devices.
    pub(crate) held: BTreeSet<IpAddr>,
    pub(crate) floating: Vec<FloatingAddress>,
    /// With node encryption: the nodes that do without it.
    pub(crate) opt_out: Option<NodeSelector>,
}

impl Published {
    /// The node must have its labels.
    pub fn apply(&self, node: &mut Node) {
        let opts_out = self.opt_out.as_ref().map(|selector| selector.matches(&node.labels));
        node.encryption_key = if opts_out == Some(true) { 0 } else { self.key_id };
        node.wireguard_pub_key = self.wireguard_key.as_str().into();
        if let Some(boot_id) = &self.boot_id {
            node.boot_id = Arc::clone(boot_id);
        }
        let optional = [SPARE_KEY, ROTATION, store_ports::ANNOTATION, Node::HELD_EXTERNAL_IPS];
        node.annotations.retain(|name, _| !optional.contains(&name.as_str()));
        let held = node.ips(AddressKind::ExternalIp).filter(|ip| self.held.contains(ip));
        let held: Vec<String> = held.map(|ip| ip.to_string()).collect();
        if !held.is_empty() {
            node.annotations.insert(Node::HELD_EXTERNAL_IPS.to_owned(), held.join(","));
        }
        node.set_floating_addresses(&self.floating);
        node.annotations.insert(SCOPE.to_owned(), if opts_out == Some(false) { "nodes" } else { "pods" }.to_owned());
        node.annotations.extend(self.annotations.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
    }
}
