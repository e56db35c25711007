//! Upgrades two meshed clusters from real releases, under traffic, and takes them back.

pub(crate) mod hosts;
mod kernel_features;
mod kubernetes;
mod policies;
mod probes;
pub(crate) mod release;
