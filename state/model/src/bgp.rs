//! Cilium's objects for BGP: with whom nodes peer, how, and what they advertise.

mod advertisement;
mod instances;
mod peer_config;

use std::sync::Arc;

pub use self::advertisement::{AddressType, Advertised, Advertisement, Attributes, ServiceAdvertisement};
pub use self::instances::{ClusterConfig, Instance, InstanceOverride, Peer, PeerAddress, PeerOverride, select};
pub use self::peer_config::{Bfd, Family, ImportRule, PeerConfig};
use crate::Labels;

pub const CLUSTER_CONFIG: &str = "CiliumBGPClusterConfig";
pub const PEER_CONFIG: &str = "CiliumBGPPeerConfig";
pub const ADVERTISEMENT: &str = "CiliumBGPAdvertisement";
pub const NODE_CONFIG: &str = "CiliumBGPNodeConfig";
pub const NODE_OVERRIDE: &str = "CiliumBGPNodeConfigOverride";

/// The `loadBalancerClass` that asks for BGP. Services without a class are advertised too.
pub const CLASS: &str = "io.cilium/bgp-control-plane";

/// The content of each kind.
#[derive(Debug, Clone, PartialEq)]
pub enum Spec {
    Cluster(ClusterConfig),
    Peer(Arc<PeerConfig>),
    /// With the labels by which families select it.
    Advertisements(Labels, Vec<Advertisement>),
    /// For the node with the object's name, like the next.
    Node(Vec<Instance>),
    Override(Vec<InstanceOverride>),
}
