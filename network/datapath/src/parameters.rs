//! The kernel parameters that the programs assume.

use crate::{Config, pins::is_for_pods};
use aya::util::KernelVersion;
use netlink::{read_sysctl, write_sysctl, write_sysctl_if_exists};

/// Parameters of the namespace. Devices of pods copy `default` when they are made; what becomes of them then is
/// [`crate::return_path`]'s.
pub(crate) fn of_node(config: &Config) -> netlink::Result<()> {
    for (key, value) in
        [("net/ipv4/ip_forward", "1"), ("net/ipv4/conf/all/rp_filter", "0"), ("net/ipv4/conf/default/rp_filter", "0")]
    {
        write_sysctl(key, value)?;
    }
    if config.router_ipv6.is_some() {
        forward_ipv6()?;
    }
    if config.encapsulates || config.host_routing {
        // Otherwise a program's route lookup ignores the MTU of a route unless that is locked.
        write_sysctl("net/ipv4/ip_forward_use_pmtu", "1")?;
    }
    // The JIT compiler for eBPF. Some kernels have it always on and refuse the write.
    let _ = write_sysctl_if_exists("net/core/bpf_jit_enable", "1");
    Ok(())
}

/// Lets the host forward IPv6. With forwarding on, the kernel drops the routes that routers advertised, the default
/// route among them, and ignores further ones unless `accept_ra` is 2: devices that use them now get that value.
fn forward_ipv6() -> netlink::Result<()> {
    for device in std::fs::read_dir("/proc/sys/net/ipv6/conf").into_iter().flatten().flatten() {
        let Ok(device) = device.file_name().into_string() else { continue };
        // New devices copy `default`, and devices of pods must not accept advertised routes.
        if device == "all" || device == "default" || is_for_pods(&device) {
            continue;
        }
        let key = |name: &str| format!("net/ipv6/conf/{device}/{name}");
        let says = |name: &str, value: &str| read_sysctl(&key(name)).is_ok_and(|found| found == value);
        if says("accept_ra", "1") && says("forwarding", "0") {
            write_sysctl_if_exists(&key("accept_ra"), "2")?;
        }
    }
    write_sysctl_if_exists("net/ipv6/conf/all/forwarding", "1").map(drop)
}

/// Parameters of a device of ours.
pub(crate) fn of_device(device: &str) -> netlink::Result<()> {
    for (name, value) in [("rp_filter", "0"), ("accept_local", "1"), ("send_redirects", "0")] {
        netlink::pin_sysctl(&format!("net/ipv4/conf/{device}/{name}"), value)?;
    }
    Ok(())
}

/// The first of the ports from which a tunnel's device sends, and their number.
pub(crate) fn tunnel_source_ports(is_geneve: bool) -> netlink::Result<[u32; 2]> {
    let range = if is_geneve { "1 65535".to_owned() } else { read_sysctl("net/ipv4/ip_local_port_range")? };
    let mut ends = range.split_whitespace().map(|port| port.parse().unwrap_or_default());
    let (first, last): (u32, u32) = (ends.next().unwrap_or_default(), ends.next().unwrap_or_default());
    let uses_last = KernelVersion::current().is_ok_and(|version| version >= KernelVersion::new(7, 1, 0));
    Ok([first, last.saturating_sub(first) + u32::from(uses_last)])
}
