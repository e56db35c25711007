//! The agent's options for BGP, with Cilium's names.

use std::time::Duration;

use clap::ArgAction::Set;

/// Options for BGP.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "bgp")]
pub struct Options {
    /// Peer with routers as CiliumBGPClusterConfigs say
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_bgp_control_plane: bool,
    /// Namespace of the Secrets with the passwords of BGP sessions
    #[arg(long, default_value = "kube-system", value_name = "NAMESPACE")]
    pub bgp_secrets_namespace: String,
    /// With a Kubernetes API server: write the state of BGP into the status of its objects
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_bgp_control_plane_status_report: bool,
    /// Give addresses of load balancers the origin INCOMPLETE, as MetalLB does, instead of IGP
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_bgp_legacy_origin_attribute: bool,
    /// Advertise Services that have no ready backend; a global Service and the policy Local always need one
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_no_service_endpoints_routable: bool,
}

impl Options {
    /// How long the datapath must serve an address after its withdrawal.
    pub fn linger(&self) -> Duration {
        Duration::from_secs(self.enable_bgp_control_plane.into())
    }
}
