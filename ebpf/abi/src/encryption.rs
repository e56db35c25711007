//! What may travel in the clear between this node and another.
#![expect(unsafe_code, reason = "Plain is an unsafe trait")]

use crate::layout;

/// The UDP port of WireGuard at both ends, which is Cilium's, and the one that is used while a key is replaced.
pub const WIREGUARD_PORTS: [u16; 2] = [51_871, 51_872];

/// Kinds of packets between two nodes. As a limit, each includes those before it.
pub struct Protected;

impl Protected {
    pub const NOTHING: u8 = 0;
    /// The tunnel's packets, and those from a pod to a pod.
    pub const PODS: u8 = 1;
    /// Between a pod and the other node itself.
    pub const PODS_AND_NODES: u8 = 2;
    /// Between the nodes' own addresses.
    pub const ALL: u8 = 3;
}

/// The lists of the map `encrypted_ranges`.
#[repr(u16)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EncryptedList {
    Pods = 0,
    /// Only pods are held to these: a host that has left must be able to join again.
    Nodes = 1,
    /// Addresses of this node from which its peers accept nothing through WireGuard.
    Unpublished = 2,
    /// Addresses on or behind this node, for which the pods of other nodes may send in the clear.
    ClearDestinations = 3,
}

/// Another node, under each of its internal addresses.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EncryptionPeer {
    /// The packets that are dropped if they are about to leave in the clear: a [`Protected`].
    pub sent: u8,
    /// Likewise those that arrive in the clear.
    pub received: u8,
    /// With IPsec: the number by which the kernel finds the keys for its packets.
    pub number: u16,
}
layout!(EncryptionPeer, 4, 2);
