//! The options of agents and operators for Gateway API. The names are Cilium's.

use crate::options::{labels, name};

/// Gateway API.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "gateway-api")]
pub struct Options {
    /// Serve the Gateways of classes with the controller io.cilium/gateway-controller, and routes whose parent is a Service
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_gateway_api: bool,
    /// Offer HTTP/2 on all listeners for HTTPS, and not only on those that admit GRPCRoutes; it implies the next option
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_gateway_api_alpn: bool,
    /// Backends of HTTPRoutes get HTTP/2 if their port has the appProtocol kubernetes.io/h2c, and otherwise HTTP/1.1
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_gateway_api_app_protocol: bool,
    /// Clients of Gateways must begin with the PROXY protocol, except on listeners for UDP
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_gateway_api_proxy_protocol: bool,
    /// How many proxies before a Gateway add to X-Forwarded-For
    #[arg(long, default_value_t = 0)]
    pub gateway_api_xff_num_trusted_hops: u32,
    /// Add the peer of a connection to X-Forwarded-For. Otherwise that header alone says who the client is
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub gateway_api_use_remote_address: bool,
    /// That of the Services of Gateways, unless their class says otherwise
    #[arg(long, default_value = "Cluster", value_parser = ["Cluster", "Local"])]
    pub gateway_api_service_externaltrafficpolicy: String,
    /// Labels for the Services of all Gateways. Cilium has no such option
    #[arg(long, default_value = "", value_name = "KEY=VALUE,...", value_parser = labels, hide_default_value = true)]
    pub gateway_api_service_labels: Box<[(String, String)]>,
    /// With a Kubernetes API server: the operator copies the certificates of Gateways to --gateway-api-secrets-namespace
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_gateway_api_secrets_sync: bool,
    /// The namespace in which agents read those
    #[arg(long, default_value = "causeway-secrets", value_parser = name)]
    pub gateway_api_secrets_namespace: String,
    /// Gateways listen at their ports on the nodes, and get no load balancer
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub gateway_api_hostnetwork_enabled: bool,
    /// The labels of the nodes that listen there [default: all nodes]
    #[arg(long, default_value = "", value_name = "KEY=VALUE,...", value_parser = labels, hide_default_value = true)]
    pub gateway_api_hostnetwork_nodelabelselector: Box<[(String, String)]>,
    #[arg(skip)]
    pub defaults: model::Defaults,
}

impl Options {
    pub(super) fn follows_app_protocol(&self) -> bool {
        self.enable_gateway_api_app_protocol || self.enable_gateway_api_alpn
    }
}
