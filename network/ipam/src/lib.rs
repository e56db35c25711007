//! Pod addresses out of the node's CIDRs, remembered across restarts.
//!
//! A [`Pool`] hands out the addresses of one range; [`Ipam`] holds a node's ranges, by the names of the pools that they
//! are of, and a file that says who has what.
//! It knows nothing of pods or endpoints: an owner is a name. Node CIDRs come from the caller:
//! from options, or out of a [`ClusterPool`] as a [`RangeAllocator`] decides.
//!
//! Services are another matter: one address each, out of a [`ServiceRange`], as a [`ServiceAllocator`] decides.

mod balancer_ips;
mod cluster_pool;
mod ipam;
mod mode;
mod node_ports;
mod pool;
mod pool_names;
mod range_allocator;
mod service_allocator;
mod service_range;

pub use balancer_ips::BalancerIps;
pub use cluster_pool::{ClusterPool, InvalidClusterPool};
pub use ipam::{Ipam, IpamError, Lease};
pub use mode::Mode;
pub use node_ports::assign_node_ports;
pub use pool::{Exhausted, Pool};
pub use pool_names::PoolNames;
pub use range_allocator::{RangeAllocator, RangeDecision, RangeState};
pub use service_allocator::{RELEASE_DELAY, ServiceAllocator, ServiceDecision, ServiceState};
pub use service_range::{InvalidServiceRange, ServiceRange};
