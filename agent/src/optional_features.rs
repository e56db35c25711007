//! Features that not every kernel has. Where one is missing, the agent does without it, and says so.

use std::path::Path;

use clap::ArgAction::Set;
use datapath::{Acceleration, Config, Encryption, devices};
use tables::Alarm;

use crate::Args;

const CONGESTION_CONTROL: &str = "net/ipv4/tcp_congestion_control";

/// How the bandwidth of pods is shared
#[derive(Debug, Clone, clap::Args)]
pub struct BandwidthOptions {
    /// Limit the bandwidth of pods outside of them, by departure times; the node's devices get the queueing discipline fq
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_bandwidth_manager: bool,
    /// With it: TCP of the node and of new pods uses the congestion control BBR
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_bbr: bool,
    /// Only that of the node does, and pods use CUBIC
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_bbr_hostns_only: bool,
}

/// What the agent has found.
#[derive(Default)]
pub(crate) struct Found {
    /// For new pods.
    pub(crate) congestion_control: Option<String>,
    pub(crate) notices: Vec<Alarm>,
}

/// Turns on what the options ask for and the kernel has. Call it when all else is in `config`.
pub(crate) fn apply(args: &Args, config: &mut Config) -> Found {
    let mut found = Found::default();
    let mut lacks =
        |option: &str, text: String| found.notices.push(Alarm::notice(format!("missing-feature/{option}"), text));
    let mut has = |option: &str, instead: &str, probe: netlink::Result<()>| {
        probe.map_err(|error| lacks(option, format!("--{option}: {instead} ({})", runtime::chain(&error)))).is_ok()
    };
    let BandwidthOptions { enable_bandwidth_manager, enable_bbr, enable_bbr_hostns_only } = args.bandwidth;
    config.netkit = args.datapath_mode.starts_with("netkit")
        && has("datapath-mode", "this kernel has no netkit, so pods get veth pairs", devices::probe_netkit());
    let buckets = "token buckets inside the pods limit their bandwidth";
    config.bandwidth_manager = enable_bandwidth_manager
        && has("enable-bandwidth-manager", &format!("this kernel has no fq, so {buckets}"), devices::probe_fq());
    let uses_bbr = enable_bandwidth_manager
        && enable_bbr
        && has("enable-bbr", "TCP keeps its congestion control", netlink::write_sysctl(CONGESTION_CONTROL, "bbr"));
    for (option, needed) in without_effect(args) {
        lacks(option, format!("--{option} has no effect without --{needed}"));
    }
    if config.bandwidth_manager && config.native_routing && config.encryption == Some(Encryption::Ipsec) {
        config.bandwidth_manager = false;
        lacks(
            "enable-bandwidth-manager",
            format!("with native routing, IPsec hides the sender of a packet, so {buckets}"),
        );
    }
    if config.encryption.is_some()
        && std::mem::replace(&mut config.acceleration, Acceleration::Disabled) != Acceleration::Disabled
    {
        lacks("bpf-lb-acceleration", "--bpf-lb-acceleration has no effect, because XDP cannot encrypt".to_owned());
    }
    if args.traffic.balancing.bpf_lb_dsr_dispatch == "ipip" {
        lacks("bpf-lb-dsr-dispatch", "there is no DSR by ipip, so it names the frontend in an IP option".to_owned());
    }
    config.geneve = args.tunnel_protocol == "geneve";
    if config.geneve_option && !config.geneve {
        config.geneve_option = false;
        lacks("bpf-lb-dsr-dispatch", "DSR uses an IP option, because --tunnel-protocol is not geneve".to_owned());
    }
    found.congestion_control = uses_bbr.then(|| if enable_bbr_hostns_only { "cubic" } else { "bbr" }.to_owned());
    found
}

/// Options that differ from their defaults although their feature is off, each with the option that turns it on.
fn without_effect(args: &Args) -> impl Iterator<Item = (&'static str, &'static str)> {
    let (bandwidth, encryption, proofs) = (&args.bandwidth, &args.encryption, &args.authentication);
    let manager = ("enable-bandwidth-manager", bandwidth.enable_bandwidth_manager);
    let wireguard = ("enable-wireguard", encryption.enable_wireguard);
    let either = ("enable-wireguard or --enable-ipsec", encryption.enable_wireguard || encryption.enable_ipsec);
    let mutual = ("mesh-auth-mutual-enabled", args.policy.mesh_auth_mutual_enabled);
    let ipsec = ("enable-ipsec", encryption.enable_ipsec);
    let options = [
        ("enable-bbr", bandwidth.enable_bbr, manager),
        ("enable-bbr-hostns-only", bandwidth.enable_bbr_hostns_only, ("enable-bbr", bandwidth.enable_bbr)),
        ("wireguard-persistent-keepalive", !encryption.wireguard_persistent_keepalive.is_zero(), wireguard),
        ("wireguard-program", encryption.wireguard_program != Path::new("wireguard-go"), wireguard),
        ("node-encryption-mesh-ports", encryption.node_encryption_mesh_ports != [12479], either),
        ("ipsec-key-file", encryption.ipsec_key_file.is_some(), ipsec),
        ("enable-ipsec-key-watcher", !encryption.enable_ipsec_key_watcher, ipsec),
        ("ipsec-key-rotation-duration", encryption.ipsec_key_rotation_duration.as_secs() != 300, ipsec),
        ("encryption-clear-clusters", !encryption.encryption_clear_clusters.is_empty(), either),
        ("encryption-clear-addresses", !encryption.encryption_clear_addresses.is_empty(), either),
        ("encryption-clear-destinations", !encryption.encryption_clear_destinations.is_empty(), either),
        ("encryption-strict-egress-cidr", !encryption.encryption_strict_egress_cidr.is_empty(), either),
        ("mesh-auth-mutual-listener-port", proofs.mesh_auth_mutual_listener_port.get() != 4250, mutual),
        ("mesh-auth-mutual-connect-timeout", proofs.mesh_auth_mutual_connect_timeout.as_millis() != 5000, mutual),
        ("mesh-auth-cert-file", proofs.mesh_auth_cert_file.is_some(), mutual),
        ("mesh-auth-ca-file", proofs.mesh_auth_ca_file.is_some(), mutual),
    ];
    options
        .into_iter()
        .filter_map(|(option, is_given, (needed, is_on))| (is_given && !is_on).then_some((option, needed)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(words: &[&str]) -> Vec<&'static str> {
        without_effect(&Args::of_words(words)).map(|(option, _)| option).collect()
    }

    #[test]
    fn an_option_is_named_only_while_its_feature_is_off() {
        assert_eq!(named(&[]), [""; 0]);
        for (option, value, feature) in [
            ("enable-bbr", "true", "--enable-bandwidth-manager"),
            ("wireguard-persistent-keepalive", "5s", "--enable-wireguard"),
            ("wireguard-program", "none", "--enable-wireguard"),
            ("ipsec-key-file", "keys", "--enable-ipsec"),
            ("enable-ipsec-key-watcher", "false", "--enable-ipsec"),
            ("ipsec-key-rotation-duration", "1m", "--enable-ipsec"),
            ("encryption-clear-clusters", "west", "--enable-ipsec"),
            ("encryption-strict-egress-cidr", "10.0.0.0/8", "--enable-wireguard"),
            ("mesh-auth-mutual-listener-port", "4251", "--mesh-auth-mutual-enabled"),
            ("mesh-auth-mutual-connect-timeout", "1s", "--mesh-auth-mutual-enabled"),
            ("mesh-auth-ca-file", "ca.crt", "--mesh-auth-mutual-enabled"),
        ] {
            let word = format!("--{option}={value}");
            assert_eq!(named(&[&word]), [option]);
            assert_eq!(named(&[&word, feature]), [""; 0], "{option}");
        }
    }
}
