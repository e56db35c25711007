//! The eBPF programs. One set serves all endpoints; IPv4 and IPv6 share the same code.
//!
//! ```text
//!   pod ──> lxc_in ──┬─ local pod: its ingress policy, redirect_peer
//!                    ├─ other node: VXLAN, identity as VNI ──> overlay_in ──> pod
//!                    ├─ rule for layer 7: causeway_net ──> to_proxy ──> the DNS proxy, or Envoy
//!                    └─ node, world: host stack (mark carries the identity)
//!   host stack ──> causeway_host ──> from_host ──┬─ local pod ──> lxc_out ──> pod
//!                                                └─ other node: VXLAN
//!   outside ──> (xdp) ──> netdev_in ──> host stack ──> netdev_out ──> outside
//!   process of the node ──> sockets ──> host stack
//! ```
//! Packets of known flows skip most of a hook: see `flow_cache`. `tunnel` and `host_routing` are options that lead past the host's stack.
//!
//! The programs write the maps of flows and the metrics, and user space all others; a restart of it changes nothing here.
#![no_std]
#![no_main]
#![feature(asm_experimental_arch)]

mod announce;
mod answer;
mod asked_address;
mod authentication;
mod bandwidth;
mod bridge;
mod checksum;
mod clock;
mod ct;
mod deliver;
mod drop_packet;
mod dsr;
mod egress;
mod encap;
mod encryption;
mod endpoint;
mod envoy_config;
mod event;
mod exit;
mod family;
mod family_maps;
mod fault;
mod flow_cache;
mod flow_maps;
mod fragment;
mod from_host;
mod from_uplink;
mod generations;
mod globals;
mod hook;
mod host_firewall;
mod host_routing;
mod host_services;
mod ipcache;
mod lb;
mod lxc_in;
mod lxc_out;
mod maps;
mod metrics;
mod nat;
mod netdev_in;
mod netdev_out;
mod next_hop;
mod outside_lb;
mod overlay_in;
mod overlay_out;
mod packet;
mod parse;
mod policy;
mod proxy;
mod quote;
mod ranges;
mod rewrite;
mod routing_loop;
mod sctp;
mod segment;
mod select;
mod skb;
mod sockets;
mod source_address;
mod source_port;
mod source_rules;
mod subprogram;
mod to_node;
mod to_proxy;
mod tunnel;
mod xdp;

#[panic_handler]
fn panic(_info: &core::panic::PanicInfo<'_>) -> ! {
    // No program may reach this: the verifier rejects endless loops.
    loop {}
}

// "Dual MIT/GPL" is one of the strings that the kernel takes for GPL-compatible; ours is
// Apache-2.0 and GPL-2.0, for which it has none, hence plain "GPL".
#[unsafe(no_mangle)]
#[unsafe(link_section = "license")]
static LICENSE: [u8; 4] = *b"GPL\0";
