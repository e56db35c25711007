//! `/encryption`. The fields have the names of Cilium's status, where it has them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// How a node encrypts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct EncryptionStatus {
    /// `Disabled`, `Wireguard` or `IPsec`.
    pub mode: String,
    /// With WireGuard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wireguard: Option<WireguardStatus>,
    /// With IPsec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipsec: Option<IpsecStatus>,
    /// The other nodes of all clusters.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<EncryptionOfNode>,
}

/// The way to another node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct EncryptionOfNode {
    /// `CLUSTER/NODE`.
    pub name: String,
    /// `encrypted`, `starting` (not yet enforced), `clear` or `blocked`.
    pub state: String,
    /// Its public key, or the id of its IPsec key.
    pub key: String,
    /// Why it is not simply encrypted.
    pub reason: String,
}

/// The WireGuard devices.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct WireguardStatus {
    /// `Enabled`, `Disabled` or `OptedOut`.
    pub node_encryption: String,
    /// `kernel` or `userspace`.
    pub implementation: String,
    /// `requested`, `leaving` (peers move to the spare device), `returning`, or empty.
    pub rotation: String,
    /// The nodes that the rotation waits for.
    pub rotation_waits_for: Vec<String>,
    /// Why the last rotation has failed or stands still; empty if it has not.
    pub rotation_error: String,
    /// The device in use, and the spare one.
    pub interfaces: Vec<WireguardInterface>,
}

/// A WireGuard device.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct WireguardInterface {
    /// Its name.
    pub name: String,
    /// Its UDP port.
    pub listen_port: u16,
    /// In base64.
    pub public_key: String,
    /// The length of `peers`.
    pub peer_count: usize,
    /// Its peers.
    pub peers: Vec<WireguardPeer>,
}

/// A peer of a device.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct WireguardPeer {
    /// In base64.
    pub public_key: String,
    /// Its address and port.
    pub endpoint: String,
    /// As in RFC 3339; empty if there was none.
    pub last_handshake_time: String,
    /// Bytes from it.
    pub transfer_rx: u64,
    /// Bytes to it.
    pub transfer_tx: u64,
    /// The sources that it may use.
    pub allowed_ips: Vec<String>,
}

/// The kernel's IPsec.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct IpsecStatus {
    /// The id of the newest key.
    pub key_id: u8,
    /// More than one during a rotation.
    pub keys_in_use: usize,
    /// The highest sequence number that was sent, and its limit.
    pub max_seq_number: String,
    /// The sum of `xfrm_errors`.
    pub error_count: u64,
    /// The kernel's counters of dropped packets that are not zero.
    pub xfrm_errors: BTreeMap<String, u64>,
}

/// The packets that a node has sent to other nodes and their pods for a while, as its devices saw them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct UnderlayCapture {
    /// Those of WireGuard and ESP.
    pub encrypted: u64,
    /// Those of the tunnel, and from a pod to a pod.
    pub clear_between_pods: u64,
    /// All others, but for those that node encryption leaves alone.
    pub clear_of_nodes: u64,
}
