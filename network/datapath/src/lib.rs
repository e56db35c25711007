//! Desired rows become eBPF maps, links, routes and devices; packets' events become values.
//!
//! ```text
//!   tables ──> Reconciler ── plan (pure) ── apply ──> Kernel (pins, or a fake) ──> maps, programs at pod interfaces
//!   nodes  ──> routes                                                             ring buffer ──> Events ──> monitor
//!   Config ──> devices, load (once at start)                                      pinned maps ──> dumps for the CLI
//! ```
//! Programs and maps are pinned and outlive the process: stopping removes nothing, and a restart
//! replaces programs in place. Only [`cleanup`] takes things away. It never reads etcd, knows no
//! labels and decides no policy.

mod addr;
pub mod announcer;
mod attach;
pub mod bandwidth;
mod cleanup;
mod config;
pub mod conntrack;
mod describe;
pub mod devices;
pub mod driver;
pub mod dump;
pub mod egress;
pub mod encryption;
mod error;
pub mod events;
mod features;
pub mod flow_cache;
mod flows;
mod hooks;
mod journal;
pub mod kernel;
mod load;
mod map_id;
pub mod measure;
mod metrics;
pub mod nat;
mod node;
mod old_conntrack;
mod parameters;
mod pins;
pub mod plan;
pub mod proofs;
pub mod proxy;
mod reconcile;
#[cfg(test)]
mod requirements;
mod resized_maps;
mod return_path;
mod routes;
mod socket_lb;
mod sweep;
mod sys;
pub mod tunnel;
mod uplinks;
mod version;

pub use attach::Attachment;
pub use cleanup::{Cleaned, cleanup};
pub use config::{Acceleration, Config, Encryption, FlowSizes, Timeouts};
pub use describe::RowSubject;
pub use error::Error;
pub use features::{Feature, features};
pub use flows::Crowded;
pub use journal::{Journal, Listener, MapEvent, Written};
pub use load::Cost;
pub use map_id::MapId;
pub use metrics::PacketMetrics;
pub use node::{Datapath, Program};
pub use old_conntrack::has_single_flow_maps;
pub use pins::{GENEVE_DEVICE, HOST_DEVICE, NET_DEVICE, SHARED_DEVICES, VXLAN_DEVICE, WIREGUARD_DEVICES, is_for_pods};
pub use reconcile::{GcStatus, Overflow, Reconciler, Status, Tables};
pub use return_path::accept_other_return_path;
pub use socket_lb::SocketLb;
pub use sys::{TestRun, netns_cookie, set_tcp_md5, test_run, test_run_summed, watch_network};
pub use uplinks::{Sources, Uplink, Uplinks};
pub use version::become_next_version;

/// The entries of all Maglev tables of a node together.
pub const MAGLEV_ENTRIES: usize = ebpf_abi::maps::MAGLEV_MAX * ebpf_abi::MaglevPart::LEN;
