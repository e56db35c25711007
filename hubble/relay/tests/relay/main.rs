//! The relay against simulated nodes on loopback. Its own cluster is `east`.
//!
//! Tests wait for what must happen and compare orders and counts, so that a busy machine fails none.
#![cfg(test)]

mod hostile;
mod load;
mod nodes;
mod order;
mod page;
mod scene;
mod simulated;
