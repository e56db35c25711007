//! The fields of a CiliumGatewayClassConfig.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Parameters {
    pub description: Option<String>,
    pub service: ServiceParameters,
    pub http_options: HttpOptions,
    pub telemetry: Telemetry,
    pub envoy: EnvoyParameters,
}

/// All but the last are fields of a Service.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ServiceParameters {
    pub r#type: Option<String>,
    pub external_traffic_policy: Option<String>,
    pub load_balancer_class: Option<String>,
    pub ip_families: Option<Vec<String>>,
    pub ip_family_policy: Option<String>,
    pub allocate_load_balancer_node_ports: Option<bool>,
    pub load_balancer_source_ranges: Option<Vec<String>>,
    pub traffic_distribution: Option<String>,
    #[serde(skip_serializing)]
    pub load_balancer_source_ranges_policy: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct HttpOptions {
    pub grpc_web_translation: Switch,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Switch {
    pub enabled: Option<bool>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Telemetry {
    pub access_logs: Vec<AccessLog>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AccessLog {
    pub format: String,
    pub json: BTreeMap<String, String>,
    pub text: String,
    pub targets: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct EnvoyParameters {
    pub server_header_transformation: Option<String>,
}
