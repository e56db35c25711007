//! Upgrades two meshed clusters from real releases, under traffic, and takes them back.

pub(crate) mod hosts;
mod kubernetes;
mod probes;
pub(crate) mod release;
