//! What a CiliumEnvoyConfig may not say with any defaults. Envoy runs as root on the node's network, and serves every namespace.
//!
//! With the defaults of 0.4.0, a namespace may use only what [`allowed`](crate::allowed) lists.

use serde_json::Value;

use crate::{Fields, formats};

/// By message. The agent sets these fields, or does not serve what they ask for.
const NEVER: [(&str, &[&str]); 10] = [
    ("Cluster", &["upstream_bind_config", "lrs_server"]),
    ("CommonTlsContext", &["tls_certificate_provider_instance"]),
    ("DownstreamTlsContext", &["session_ticket_keys_sds_secret_config"]),
    ("Filter", &["config_discovery"]),
    ("HttpConnectionManager", &["scoped_routes"]),
    ("HttpFilter", &["config_discovery"]),
    ("Listener", &["additional_addresses", "api_listener", "fcds_config", "internal_listener", "udp_listener_config"]),
    ("Listener", &["bind_to_port", "freebind", "transparent", "use_original_dst"]),
    ("ListenerFilter", &["config_discovery"]),
    ("RouteConfiguration", &["vhds"]),
];

/// They reach the node's files or ports, other objects' clusters, or addresses that are no Service's.
const ONLY_CLUSTERWIDE: [(&str, &[&str]); 14] = [
    ("Address", &["pipe", "envoy_internal_address"]),
    ("Cluster", &["load_assignment", "cluster_type", "original_dst_lb_config", "health_checks", "alt_stat_name"]),
    ("CommonTlsContext", &["key_log"]),
    ("DataSource", &["filename", "environment_variable"]),
    ("GrpcService", &["google_grpc"]),
    ("HttpConnectionManager", &["tracing"]),
    ("Listener", &["address"]),
    ("RouteAction", &["cluster_header", "cluster_specifier_plugin", "inline_cluster_specifier_plugin"]),
    ("RouteAction.RequestMirrorPolicy", &["cluster_header"]),
    ("RouteConfiguration", &["cluster_specifier_plugins"]),
    ("SocketAddress", &["network_namespace_filepath"]),
    ("TcpProxy", &["on_demand"]),
    ("WatchedDirectory", &["path"]),
    ("WeightedCluster.ClusterWeight", &["cluster_header"]),
];

/// Packages below `envoy.extensions.` that run code, write files, or choose sockets and clusters.
const CLUSTERWIDE_PACKAGES: [&str; 8] = [
    "access_loggers.file",
    "access_loggers.grpc",
    "filters.http.ext_proc",
    "filters.http.lua",
    "filters.http.original_src",
    "filters.listener.original_src",
    "filters.network.set_filter_state",
    "http.original_ip_detection.custom_header",
];

/// SO_KEEPALIVE, and TCP's idle time, interval and count for it, each with its level. Another, SO_MARK, says who has sent a packet.
const KEEPALIVE: [(i64, i64); 4] = [(1, 9), (6, 4), (6, 5), (6, 6)];

const ADVICE: &str = "is allowed only in a CiliumClusterwideEnvoyConfig";

pub(crate) fn check(message: &str, package: &str, fields: &Fields, is_clusterwide: bool) -> Result<(), String> {
    let find = |all: &[(&str, &[&'static str])]| {
        let listed = all.iter().filter(|(name, _)| *name == message).flat_map(|(_, listed)| listed.iter());
        listed.copied().find(|field| fields.contains_key(*field))
    };
    if let Some(field) = find(&NEVER) {
        return Err(format!("{field} is not supported: remove it"));
    }
    if is_clusterwide {
        return Ok(());
    }
    if let Some(field) = find(&ONLY_CLUSTERWIDE) {
        return Err(format!("{field} {ADVICE}"));
    }
    let extension = package.strip_prefix("envoy.extensions.").and_then(|rest| rest.strip_suffix(".v3"));
    if extension.is_some_and(|extension| CLUSTERWIDE_PACKAGES.contains(&extension)) {
        return Err(format!("{package} {ADVICE}"));
    }
    let number = |field: &str| fields.get(field).and_then(|it| it.as_i64().or_else(|| it.as_str()?.parse().ok()));
    if message == "SocketOption" && !number("level").zip(number("name")).is_some_and(|it| KEEPALIVE.contains(&it)) {
        return Err(format!("a socket option other than for keepalive {ADVICE}"));
    }
    let is_served = |kind: &Value| kind == "EDS" || kind == "ORIGINAL_DST";
    if message == "Cluster" && !fields.get("type").is_some_and(is_served) {
        return Err(format!("a cluster of another type than EDS or ORIGINAL_DST {ADVICE}"));
    }
    // Bytes could hide what `check_text` looks for.
    let has_bytes = match message {
        "SubstitutionFormatString" => fields.get("text_format_source").is_some_and(|it| !it["inline_bytes"].is_null()),
        "HeaderValue" => fields.contains_key("raw_value"),
        _ => false,
    };
    if has_bytes { Err(format!("a format in bytes {ADVICE}: write it as text")) } else { Ok(()) }
}

/// Checks all resources of an object of a namespace together.
pub(crate) fn check_text(resources: &[Value]) -> Result<(), String> {
    if resources.iter().flat_map(formats::texts_in).any(formats::may_read_environment) {
        return Err(format!("%ENVIRONMENT%, or a command with escapes that could hide it, {ADVICE}"));
    }
    let text: String = resources.iter().map(Value::to_string).collect();
    // The client would choose the destination, also on the node's loopback device.
    if text.contains("ORIGINAL_DST") && text.contains("filters.listener.proxy_protocol") {
        return Err(format!("the PROXY protocol beside a cluster of the type ORIGINAL_DST {ADVICE}"));
    }
    Ok(())
}
