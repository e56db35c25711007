//! A mesh on one machine: namespaces for nodes, pods and stores, processes in them, probes between them.
//!
//! ```text
//!   Plan (pure: names, addresses) ──> Mesh (namespaces, links, etcd, agents, operators, pods) ──> proofs
//!                                       └── Ledger: everything that was made, on disk before it is made
//! ```
//! Each node, store and pod has a network namespace of its own; nodes and stores are joined by one bridge, in a
//! namespace too, so that any link can be cut and nothing touches the machine's own network. Programs under test run
//! as their users run them: as processes, through their command lines. Nothing of them is linked in here.

mod authority;
pub mod balance;
mod binaries;
pub mod capture;
mod cgroup;
mod cilium;
mod cilium_hubble;
pub mod command;
pub mod demo;
pub mod dns;
pub mod envoy;
mod etcdctl;
pub mod fast_paths;
pub mod flow;
pub mod http;
pub mod kubernetes;
mod ledger;
mod limit;
mod local_api;
mod manifests;
mod mesh;
mod metrics;
mod mock_clusters;
mod network;
mod plan;
mod pod;
mod process;
pub mod router;
pub mod server;
mod store;
pub mod stream;
mod wiretap;

pub use authority::{Authority, authority_file, client_file};
pub use binaries::{Binaries, HOW_TO_GET_NEXT};
pub use cgroup::Cgroup;
pub use cilium::Cilium;
pub use kubernetes::KubeApiServer;
pub use ledger::{Ledger, Leftovers, take_down};
pub use limit::TimeLimit;
pub use manifests::{Labels, Manifests};
pub use mesh::{Mesh, Parts};
pub use metrics::Metrics;
pub use mock_clusters::{Ipcache, MockClusters};
pub use network::{Network, namespace};
pub use plan::{ClusterPlan, NodePlan, Plan};
pub use pod::{Pod, PodSpec};
pub use process::{Process, anonymous_mb, cpu_ticks, processes_of, run, wait_until};
pub use store::{Store, StoreKind};
pub use wiretap::{Heard, Tapped, Wiretap};
