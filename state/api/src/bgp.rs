//! `/bgp/peers` and `/bgp/routes`. A peer's fields have Cilium's names, where it has them.

use serde::{Deserialize, Serialize};

/// A configured peer, and its session.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct BgpPeer {
    /// The name of its instance.
    pub instance: String,
    /// Its name there.
    pub name: String,
    /// Our AS number.
    pub local_asn: u32,
    /// Its AS number; 0 if any is accepted and it has named none yet.
    pub peer_asn: u32,
    /// Its address; empty while that is not known.
    pub peer_address: String,
    /// Its TCP port.
    pub peer_port: u16,
    /// `idle`, `connect`, `active`, `open_sent`, `open_confirm` or `established`.
    pub session_state: String,
    /// How long the session has been established.
    pub uptime_nanoseconds: u64,
    /// Since when, as in RFC 3339.
    pub established_time: String,
    /// Why there is no session.
    pub last_error: String,
    /// As configured.
    pub configured_hold_time_seconds: u16,
    /// As configured.
    pub configured_keep_alive_time_seconds: u16,
    /// As agreed with the peer.
    pub applied_hold_time_seconds: u16,
    /// As agreed with the peer.
    pub applied_keep_alive_time_seconds: u16,
    /// The longest pause between two attempts.
    pub connect_retry_time_seconds: u32,
    /// The TTL for a peer in another AS.
    pub ebgp_multihop_ttl: u8,
    /// Whether segments are signed.
    pub tcp_password_enabled: bool,
    /// What is configured of graceful restart.
    pub graceful_restart: BgpGracefulRestart,
    /// With BFD: `down`, `init` or `up`.
    pub bfd_state: String,
    /// The configured families.
    pub families: Vec<BgpFamily>,
}

/// Whether and how long a peer keeps our routes while the agent restarts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct BgpGracefulRestart {
    /// Whether we ask for it.
    pub enabled: bool,
    /// The time that we ask for.
    pub restart_time_seconds: u16,
    /// Whether the peer has agreed.
    pub negotiated: bool,
}

/// The routes of one family.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BgpFamily {
    /// `ipv4` or `ipv6`.
    pub afi: String,
    /// `unicast`.
    pub safi: String,
    /// From the peer.
    pub received: usize,
    /// Those of them that the kernel has.
    pub accepted: usize,
    /// To the peer.
    pub advertised: usize,
}

/// A route to or from one peer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct BgpRoute {
    /// Our AS number.
    pub router_asn: u32,
    /// The peer's name.
    pub peer: String,
    /// The peer's address.
    pub neighbor: String,
    /// The destination.
    pub prefix: String,
    /// Where its packets go.
    pub next_hop: String,
    /// Of a received route.
    pub as_path: Vec<u32>,
    /// Of both sizes, such as `65000:1` and `65000:1:2`.
    pub communities: Vec<String>,
    /// Only within an AS.
    pub local_preference: Option<u32>,
    /// What became of a received route.
    pub status: String,
}
