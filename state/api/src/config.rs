//! `GET /config`: the settings of the node that the CNI plugin needs.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::FamilyAddress;

/// The part of the agent's configuration on which other programs depend.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// The node's addresses inside the pod network.
    pub addressing: Addressing,
    /// The underlay device's MTU.
    #[serde(rename = "deviceMTU")]
    pub device_mtu: u32,
    /// The MTU of pod routes, which is smaller because of the tunnel.
    #[serde(rename = "routeMTU")]
    pub route_mtu: u32,
    /// How pods are connected: `veth` or `netkit-l2`.
    #[serde(rename = "datapathMode")]
    pub datapath_mode: String,
    /// The name server for pods, if the agent is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns: Option<Dns>,
    /// Whether the node has an Envoy for rules for HTTP and TLS.
    #[serde(default)]
    pub envoy: bool,
    /// Whether the node limits what pods send.
    #[serde(default, rename = "bandwidthManager")]
    pub bandwidth_manager: bool,
    /// Rules with `authentication` are enforced.
    #[serde(default)]
    pub mutual_authentication: bool,
    /// TCP's congestion control for new pods, if the agent chooses it.
    #[serde(default, rename = "congestionControl", skip_serializing_if = "Option::is_none")]
    pub congestion_control: Option<String>,
    /// With BIG TCP, the largest packets of pods; otherwise 0.
    #[serde(default, rename = "GSOIPv4MaxSize")]
    pub gso_ipv4_max_size: u32,
    /// The same for IPv6.
    #[serde(default, rename = "GSOMaxSize")]
    pub gso_ipv6_max_size: u32,
}

/// How pods look up names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dns {
    pub nameserver: IpAddr,
    /// The cluster's domain.
    pub domain: String,
    /// The host's search domains.
    pub search: Vec<String>,
}

impl Dns {
    /// The first line of the files that Causeway writes.
    pub const HEAD: &str = "# Written by Causeway.\n";
    /// As in Kubernetes, so that `NAME.NAMESPACE` is tried as a Service first.
    pub const OPTION: &str = "ndots:5";

    /// The search domains of a pod in this namespace.
    pub fn search_in(&self, namespace: &str) -> Vec<String> {
        let domain = &self.domain;
        [format!("{namespace}.svc.{domain}"), format!("svc.{domain}")].into_iter().chain(self.search.clone()).collect()
    }

    pub fn resolv_conf(&self, namespace: &str) -> String {
        let (search, server) = (self.search_in(namespace).join(" "), self.nameserver);
        format!("{}nameserver {server}\nsearch {search}\noptions {}\n", Self::HEAD, Self::OPTION)
    }
}

/// Router addresses and ranges of both families.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Addressing {
    /// IPv4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipv4: Option<FamilyAddress>,
    /// IPv6.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<FamilyAddress>,
}
