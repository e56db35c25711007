//! Links, addresses, routes, neighbours, eBPF filters and network namespaces, synchronously.
//!
//! ```text
//!   cni, datapath, testbed ──> Netlink (one socket of the calling thread's namespace) ──> kernel
//!                              Namespace::enter(|| ...): the same calls inside another namespace
//! ```
//! A socket belongs to the namespace of the thread that opened it. Everything comes in three
//! forms where that makes sense: the plain one, which fails on what already is so; `ensure_*`,
//! which makes it so; `delete_*_if_exists`. There is no cache and no async here.
mod addr;
mod answer;
mod big_tcp;
mod blackhole;
mod changes;
mod error;
mod filter;
mod learned_route;
mod link;
mod local_delivery;
mod local_route;
mod mac;
mod mark_rules;
mod namespace;
mod neighbour;
mod nftables;
mod node_route;
mod parameters;
mod policy_routing;
mod port_cuts;
mod route;
mod rule;
mod shaping;
mod sock_diag;
mod socket;
mod sysctl;
mod underlay;
mod unreadable;
mod untracked_port;

pub use addr::Address;
pub use big_tcp::BigTcp;
pub use changes::{NetworkChange, NetworkChanges};
pub use error::{Error, Result};
pub use filter::{Filter, FilterSide};
pub use link::{Link, LinkKind, LinkLayer, PeerSpec, TunnelSpec, VethSpec};
pub use mac::Mac;
pub use mark_rules::MarkRules;
pub use namespace::{NETNS_DIR, Namespace};
pub use parameters::{ChangedDevices, ParameterChanges};
pub use policy_routing::{NextHop, Rule, RuleTarget};
pub use port_cuts::{CutPort, PortCuts};
pub use route::{Route, RouteScope, TableRoute};
pub use rule::SourceRule;
pub use shaping::TokenBucket;
pub use sock_diag::{ConnectedSocket, connected_udp_sockets};
pub use socket::Netlink;
pub use sysctl::{pin_sysctl, read_sysctl, write_sysctl, write_sysctl_if_exists};
pub use underlay::{RouteSource, Underlay};
pub use untracked_port::UntrackedPort;
