//! Two sets of options and objects that together have what a release offers on this kernel.

use anyhow::Result;

use crate::hosts::Host;
use crate::upgrade::release::{Release, V0_2};

/// Both have IPv4 and IPv6, Services of all types, announcements, and policies by label and by DNS name.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Features {
    /// Masquerading, an egress gateway and the host firewall. Since 0.3.0 also WireGuard, three servers, mutual authentication,
    /// an HTTP rule and an Ingress.
    Tunnel,
    /// DSR, Maglev and XDP. Since 0.3.0 also BGP with BFD, a Gateway, a local redirect, host routing and balancing at sockets.
    Native,
}

impl Features {
    /// Writes the files of a host that has the package and is in no cluster yet.
    pub(super) fn configure(self, release: Release, host: &Host) -> Result<()> {
        let both = if release == V0_2 { &[] } else { self.options_of_agent_and_operator() };
        let mut agent =
            [&["kube-proxy-replacement: true", "enable-l2-announcements: true"], self.options(), both].concat();
        if release != V0_2 {
            agent.extend(self.options_since_0_3());
            host.give_envoy()?;
        }
        let pool = format!("cluster-pool-ipv6-cidr: fd00:{}::/104", &host.name[..1]);
        for (process, options) in [("agent", agent), ("operator", [&[pool.as_str()], both].concat())] {
            host.run(&format!("echo '{}' >>/etc/causeway/{process}.yaml", options.join("\n")))?;
        }
        let is_of_alpha = host.name.starts_with('a');
        let own = if self == Self::Tunnel && is_of_alpha { include_str!("objects/tunnel.yaml") } else { "" };
        host.run("mkdir -p /etc/causeway/manifests")?;
        let of_alpha = if is_of_alpha { include_str!("objects/alpha.yaml") } else { "" };
        let objects = [include_str!("objects/all.yaml"), own, of_alpha].join("---\n");
        Ok(std::fs::write(host.path("/etc/causeway/manifests/objects.yaml"), objects)?)
    }

    /// What `causeway apply` gets in a cluster of 0.3.0.
    pub(super) fn applied_objects(self) -> &'static str {
        match self {
            Self::Tunnel => include_str!("objects/tunnel-0.3.yaml"),
            Self::Native => include_str!("objects/native-0.3.yaml"),
        }
    }

    fn options(self) -> &'static [&'static str] {
        match self {
            Self::Tunnel => &[
                "enable-ipv4-masquerade: true",
                "enable-ipv6-masquerade: true",
                "ipv4-native-routing-cidr: 198.18.0.0/16",
                "enable-egress-gateway: true",
                "enable-host-firewall: true",
            ],
            Self::Native => &[
                "enable-ipv4-masquerade: false",
                "enable-ipv6-masquerade: false",
                "routing-mode: native",
                "auto-direct-node-routes: true",
                "bpf-lb-mode: dsr",
                "bpf-lb-algorithm: maglev",
                "bpf-lb-acceleration: native",
            ],
        }
    }

    fn options_since_0_3(self) -> &'static [&'static str] {
        match self {
            Self::Tunnel => &["enable-wireguard: true", "mesh-auth-mutual-enabled: true"],
            Self::Native => &[
                "enable-bgp-control-plane: true",
                "enable-local-redirect-policy: true",
                "enable-host-legacy-routing: false",
                "bpf-lb-sock: true",
            ],
        }
    }

    fn options_of_agent_and_operator(self) -> &'static [&'static str] {
        match self {
            Self::Tunnel => &["enable-ingress-controller: true"],
            Self::Native => &["enable-gateway-api: true"],
        }
    }
}
