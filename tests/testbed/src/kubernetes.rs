//! Real Kubernetes clusters on one machine, with Causeway installed by its Helm chart.
//!
//! ```text
//!   Stage ── Cluster east, west ─┬─ control plane: our store, kube-apiserver, controller manager, scheduler
//!                                └─ two Nodes: namespaces with containerd and a kubelet
//!   proofs and scenarios use kubectl and helm; Traffic runs between the pods meanwhile, and judges them
//! ```
//! [`KubeApiServer`] also works alone, for tests that need no kubelet. [`kubeadm`] makes a cluster as users do, for
//! Kubernetes' own tests, and [`gateway`] one for those of Gateway API.

mod administrator;
mod api_server;
mod cluster;
pub mod command;
pub mod gateway;
pub mod kubeadm;
mod node;
mod proofs;
mod scenarios;
mod stage;
mod tools;
mod traffic;
mod values;
pub mod workload;

pub use administrator::Administrator;
pub use api_server::KubeApiServer;
pub use cluster::{Cluster, SETTLE};
pub use node::Node;
pub use stage::Stage;
pub use tools::{CHART, gateway_api_definitions, program};
