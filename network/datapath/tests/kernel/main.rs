//! The datapath against the real kernel: programs on packets made by hand, maps, restarts, and
//! traffic between namespaces. Needs root; without it each test says so and passes, unless CI=true.

#![expect(clippy::unwrap_used, reason = "a test")]

mod announcements;
mod attachment;
mod cards;
mod cluster;
mod conntrack;
mod devices;
mod driver;
mod drops;
mod encapsulation;
mod explained;
mod fixture;
mod flow_cache;
mod fragments;
mod lifecycle;
mod link_local;
mod machine;
mod many_cpus;
mod monitor;
mod nat;
mod older;
mod packet;
mod plan;
mod proxy;
mod random_changes;
mod random_packets;
mod sctp;
mod services;
mod translation;
mod walks;
