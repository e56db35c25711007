//! Tests Cilium's own packages and ours with the same store. Each must read what the other writes, byte for byte.
//!
//! Cilium's side is `target/peers/interop-cilium` (`tests/interop/cilium-kvstore`). Each check prints how many objects
//! of each kind it compared. It also has a counter-check: one modified value, which must make it fail.

mod exported;
mod history;
mod keys;
mod migration;
mod mirror;
pub(crate) mod peer;
mod plain_hosts;
mod race;
mod reads;
mod simulated_nodes;
mod tables;
mod writes;
