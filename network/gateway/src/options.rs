//! The options of agents and operators for Ingress and CiliumEnvoyConfig. The names are Cilium's.

use std::time::Duration;

use clap::FromArgMatches;
use model::{IngressSettings, RequestBalancing, SecretCopies, SecretName};

use crate::{RANGES_POLICY, SOURCE_RANGES};

/// Ingress and CiliumEnvoyConfig.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "gateway")]
pub struct Options {
    /// Give CiliumEnvoyConfigs to Envoy; Ingress, Gateway API and --loadbalancer-l7 imply it
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_envoy_config: bool,
    /// The Secrets of other namespaces that the policies of a namespace may use for TLS: NAMESPACE/NAME, NAMESPACE, or `none`
    /// [default: all but the operator's copies]
    #[arg(long, value_name = "SECRET,...", value_parser = secrets)]
    pub envoy_shared_secrets: Option<Box<[String]>>,
    /// Serve Ingresses of the class cilium
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_ingress_controller: bool,
    /// envoy: Services with the annotation service.cilium.io/lb-l7=enabled are balanced by request
    #[arg(long, default_value = "disabled", value_parser = ["disabled", "envoy", ""], hide_possible_values = true)]
    pub loadbalancer_l7: String,
    /// Services with one of these ports need no annotation for that
    #[arg(long, default_value = "", value_name = "PORT,...", value_parser = ports)]
    pub loadbalancer_l7_ports: Box<[u16]>,
    /// How requests are balanced, unless service.cilium.io/lb-l7-algorithm says otherwise
    #[arg(long, default_value = "round_robin", value_parser = RequestBalancing::ALGORITHMS)]
    pub loadbalancer_l7_algorithm: String,
    /// Whether an Ingress has a Service of its own, unless ingress.cilium.io/loadbalancer-mode says otherwise
    #[arg(long, default_value = "dedicated", value_parser = ["dedicated", "shared"])]
    pub ingress_default_lb_mode: String,
    /// The Service of the shared Ingresses
    #[arg(long, default_value = "cilium-ingress", value_parser = name)]
    pub ingress_shared_lb_service_name: String,
    /// Annotations and labels of an Ingress that begin so are copied to its Service
    #[arg(long, value_name = "PREFIX,...")]
    #[arg(
        default_value = "lbipam.cilium.io,nodeipam.cilium.io,service.beta.kubernetes.io,service.kubernetes.io,cloud.google.com"
    )]
    pub ingress_lb_annotation_prefixes: String,
    /// Redirect HTTP to HTTPS for hosts with a certificate, unless ingress.cilium.io/force-https says otherwise
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enforce_ingress_https: bool,
    /// Clients of Ingresses must begin with the PROXY protocol
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_ingress_proxy_protocol: bool,
    /// How many proxies before an Ingress add to X-Forwarded-For
    #[arg(long, default_value_t = 0)]
    pub ingress_default_xff_num_trusted_hops: u32,
    /// Longest wait for a backend's answer, unless ingress.cilium.io/request-timeout says otherwise; 0: none
    #[arg(long, default_value = "0s", value_parser = time)]
    pub ingress_default_request_timeout: Duration,
    /// The Secret for TLS of Ingresses that name none
    #[arg(long, requires = "ingress_default_secret_namespace", value_parser = name)]
    pub ingress_default_secret_name: Option<String>,
    /// Its namespace
    #[arg(long, value_parser = name)]
    pub ingress_default_secret_namespace: Option<String>,
    /// With a Kubernetes API server: the operator copies the Secrets that Envoy needs to --ingress-secrets-namespace
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_ingress_secrets_sync: bool,
    /// The namespace in which agents read those
    #[arg(long, default_value = "causeway-secrets", value_parser = name)]
    pub ingress_secrets_namespace: String,
    /// Ingresses listen at a port of the nodes, and get no load balancer
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub ingress_hostnetwork_enabled: bool,
    /// That port for the shared ones. The others name theirs in ingress.cilium.io/host-listener-port
    #[arg(long, default_value_t = 8080, value_parser = clap::value_parser!(u16).range(1..))]
    pub ingress_hostnetwork_shared_listener_port: u16,
    /// The labels of the nodes that listen there [default: all nodes]
    #[arg(long, default_value = "", value_name = "KEY=VALUE,...", value_parser = labels, hide_default_value = true)]
    pub ingress_hostnetwork_nodelabelselector: Box<[(String, String)]>,
    #[command(flatten)]
    pub api: crate::api::Options,
}

impl Options {
    /// The same options, in an installation with these defaults.
    #[must_use]
    pub fn with_defaults(&self, defaults: model::Defaults) -> Self {
        let mut options = self.clone();
        options.api.defaults = defaults;
        options
    }

    pub(crate) fn shares(&self, ingress: &IngressSettings) -> bool {
        ingress.is_shared.unwrap_or(self.ingress_default_lb_mode == "shared")
    }

    /// Whether an Ingress's annotation or label goes to its Service.
    pub(crate) fn copies(&self, key: &str) -> bool {
        // Without their policy, the ranges would admit the clients that they are to keep out.
        let key = if key == RANGES_POLICY { SOURCE_RANGES } else { key };
        words(&self.ingress_lb_annotation_prefixes).any(|prefix| key.starts_with(prefix))
    }

    /// Whether an Ingress gets a load balancer of its own, with its [`SOURCE_RANGES`].
    pub fn applies_source_ranges(&self, ingress: &IngressSettings) -> bool {
        let has_balancer = !self.shares(ingress) && !ingress.is_node_port && !self.ingress_hostnetwork_enabled;
        has_balancer && self.copies(SOURCE_RANGES)
    }

    /// Whether agents give CiliumEnvoyConfigs to Envoy.
    pub fn uses_configs(&self) -> bool {
        self.enable_envoy_config
            || self.enable_ingress_controller
            || self.api.enable_gateway_api
            || self.balances_requests()
    }

    /// For a node without Envoy.
    pub fn turn_off(&mut self) {
        (self.enable_envoy_config, self.enable_ingress_controller) = (false, false);
        self.api.enable_gateway_api = false;
        self.loadbalancer_l7.clear();
    }

    pub fn balances_requests(&self) -> bool {
        self.loadbalancer_l7 == "envoy"
    }

    /// For an API server.
    pub fn secret_copies(&self) -> SecretCopies {
        let is_on = self.enable_ingress_controller && self.enable_ingress_secrets_sync;
        let of_gateways = self.api.enable_gateway_api && self.api.enable_gateway_api_secrets_sync;
        SecretCopies {
            of_gateways: of_gateways.then(|| self.api.gateway_api_secrets_namespace.clone()),
            of_others: is_on.then(|| self.ingress_secrets_namespace.clone()),
        }
    }

    /// Whether the policies of all namespaces may use a Secret for TLS. Agents can read more than these.
    pub fn is_shared(&self, secret: &SecretName) -> bool {
        let is_in = |namespace: &String| **namespace == *secret.namespace;
        match &self.envoy_shared_secrets {
            Some(listed) => listed.iter().any(|entry| is_in(entry) || *entry == secret.to_string()),
            None => !is_in(&self.ingress_secrets_namespace) && !is_in(&self.api.gateway_api_secrets_namespace),
        }
    }

    pub(crate) fn default_secret(&self) -> Option<SecretName> {
        SecretName::try_new(self.ingress_default_secret_namespace.as_ref()?, self.ingress_default_secret_name.as_ref()?)
            .ok()
    }
}

impl Default for Options {
    fn default() -> Self {
        let matches = <Self as clap::Args>::augment_args(clap::Command::new("")).get_matches_from([""]);
        Self::from_arg_matches(&matches).expect("every option has a default")
    }
}

/// Cilium's chart separates by blanks.
pub(crate) fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ' ']).filter(|word| !word.is_empty())
}

fn ports(list: &str) -> Result<Box<[u16]>, String> {
    words(list).map(|word| word.parse().map_err(|_| format!("{word:?} is no port"))).collect()
}

fn secrets(list: &str) -> Result<Box<[String]>, String> {
    let entry = |word: &str| {
        let (namespace, name) = word.split_once('/').unwrap_or((word, word));
        SecretName::try_new(namespace, name).map(|_| word.to_owned())
    };
    words(list).filter(|_| list != "none").map(entry).collect()
}

pub(crate) fn labels(list: &str) -> Result<Box<[(String, String)]>, String> {
    let label = |word: &str| word.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
    words(list).map(|word| label(word).ok_or_else(|| format!("{word:?} is not KEY=VALUE"))).collect()
}

pub(crate) fn name(text: &str) -> Result<String, String> {
    SecretName::try_new(text, text)
        .map(|_| text.to_owned())
        .map_err(|_| "a name has up to 63 of a-z, 0-9, - and .".to_owned())
}

fn time(text: &str) -> Result<Duration, String> {
    runtime::duration(text).ok_or_else(|| "expected a time such as 30s".to_owned())
}
