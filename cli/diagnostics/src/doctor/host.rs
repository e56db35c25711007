//! Checks the settings of this node's kernel that drop packets: firewall, reverse path filter, forwarding.

use api::{Finding, Layer};
use netlink::read_sysctl;

use super::agent_options::Options;
use super::{error, warning};
use crate::preflight;

/// `filtered`: the packets that the reverse path filter dropped during the probes. `is_losing`: whether one failed.
pub(super) fn findings(options: &Options, filtered: u64, is_losing: bool) -> Vec<Finding> {
    let own = options.get("cluster-name");
    let device = Some(options.get("devices")).filter(|name| !name.is_empty() && !name.contains([',', '+']));
    let checked = preflight::of_running_node(options.tunnel_port(), device).into_iter();
    let finding = |(layer, message, fix)| match layer {
        Layer::Firewall => error(layer, own, message, fix),
        _ => warning(layer, own, message, fix),
    };
    let mut findings: Vec<_> = checked.map(finding).collect();
    if read_sysctl("net/ipv4/ip_forward").is_ok_and(|value| value == "0") {
        let message = "IP forwarding is off: pods reach nothing that the node has to route";
        findings.push(error(Layer::Pod, own, message, "sysctl -w net.ipv4.ip_forward=1"));
    }
    // The filter is harmless on other devices until it drops something. Strangers' packets count, too.
    let (ours, others): (Vec<_>, Vec<_>) =
        filtering_devices().partition(|name| name == "all" || datapath::is_for_pods(name));
    let off = |devices: &[String]| {
        let settings = devices.iter().take(8).map(|name| format!(" net/ipv4/conf/{name}/rp_filter=0"));
        format!("sysctl -w{}", settings.collect::<String>())
    };
    if !ours.is_empty() {
        findings.push(error(
            Layer::RpFilter,
            own,
            "rp_filter is on for devices of pods, and drops what they send",
            off(&ours),
        ));
    } else if filtered > 0 && is_losing && !others.is_empty() {
        let message = "rp_filter dropped packets during the probes: the route back to their sender uses another device";
        findings.push(error(Layer::RpFilter, own, message, off(&others)));
    }
    findings
}

fn filtering_devices() -> impl Iterator<Item = String> {
    let entries = std::fs::read_dir("/proc/sys/net/ipv4/conf").into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let is_on = |name: &str| read_sysctl(&format!("net/ipv4/conf/{name}/rp_filter")).is_ok_and(|value| value != "0");
    // The name becomes part of a command that people copy.
    let is_plain = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    names.filter(move |name| !["default", "lo"].contains(&name.as_str()) && is_plain(name) && is_on(name))
}

/// How many packets the reverse path filter has dropped since the start of the machine.
pub(super) fn filtered_packets() -> u64 {
    // Lines of names alternate with lines of values.
    let text = std::fs::read_to_string("/proc/net/netstat").unwrap_or_default();
    let mut counters =
        text.lines().zip(text.lines().skip(1)).flat_map(|(names, values)| names.split(' ').zip(values.split(' ')));
    counters.find(|(name, _)| *name == "IPReversePathFilter").and_then(|(_, value)| value.parse().ok()).unwrap_or(0)
}
