//! The clusters that pass a connection on to the address that its client has asked for.

use serde_json::{Value, json};

use crate::bootstrap::protocol_options;
use crate::resource::{Kind, Resource};

pub(super) const PLAIN: &str = "destination";
/// Envoy's default is a megabyte for each side of each connection.
pub(super) const BUFFER_BYTES: u32 = 64 << 10;

pub(super) fn plain() -> Resource {
    let protocols = json!({"http_protocol_options": {"enable_trailers": true}, "http2_protocol_options": {}});
    Resource::new(Kind::Cluster, PLAIN, cluster(json!({"use_downstream_protocol_config": protocols})))
}

/// The server decides on the version of HTTP, and its certificate must have the name that the client has asked for.
pub(super) fn with_tls(name: &str, transport: Value) -> Resource {
    let names = json!({"auto_sni": true, "auto_san_validation": true});
    let mut cluster = cluster(json!({"auto_config": {}, "upstream_http_protocol_options": names}));
    cluster["transport_socket"] = transport;
    Resource::new(Kind::Cluster, name, cluster)
}

/// Finds connections whose other end is gone. It also keeps the datapath's entries of idle ones alive.
pub(super) fn keepalive() -> Value {
    json!({"keepalive_time": 60, "keepalive_interval": 15, "keepalive_probes": 8})
}

/// Envoy's own limits are 1,024 connections and requests for a cluster.
pub(super) fn no_limits() -> Value {
    let most = u32::MAX;
    json!({"thresholds": [{"max_connections": most, "max_pending_requests": most, "max_requests": most}]})
}

fn cluster(mut http: Value) -> Value {
    // Envoy does not close a pool when its client has gone (envoyproxy/envoy#37617), so only this ends the server's connection.
    http["common_http_protocol_options"] = json!({"idle_timeout": "4s"});
    json!({
        "type": "ORIGINAL_DST",
        "lb_policy": "CLUSTER_PROVIDED",
        "connect_timeout": "5s",
        // Some servers authenticate a connection, not a request.
        "connection_pool_per_downstream_connection": true,
        "circuit_breakers": no_limits(),
        "per_connection_buffer_limit_bytes": BUFFER_BYTES,
        "upstream_connection_options": {"tcp_keepalive": keepalive()},
        "typed_extension_protocol_options": protocol_options(http),
    })
}
