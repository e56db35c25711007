//! Turns a [`Listener`] into Envoy's resources. Their names are Cilium's.

mod clusters;
mod routes;
mod size;
mod tls;

use std::collections::BTreeSet;

use model::ServiceRef;
use serde_json::{Value, json};
use xds::{Kind, typed};

use self::clusters::Used;
pub(crate) use self::clusters::cluster;
pub(crate) use self::routes::forward;
pub(crate) use self::size::{Size, memory_of_termination, size, stored_bytes};
use crate::listener::{Accepts, Chain, Listener, Serves, Settings, Weighted};

pub(crate) const LISTENER: &str = "listener";

/// The resources, and the backends that they use.
pub(crate) fn of(listener: &Listener) -> (Vec<Value>, BTreeSet<ServiceRef>) {
    let (settings, mut used) = (&listener.settings, Used::default());
    let chains: Vec<_> = listener.chains.iter().map(|it| chain(it, settings, &mut used)).collect();
    // It waits for the client's first bytes, and in some protocols the server speaks first.
    let inspects = listener.chains.iter().any(|chain| !matches!(chain.accepts, Accepts::All));
    let filters = [
        settings.expects_proxy_protocol.then(|| filter("listener.proxy_protocol", "ProxyProtocol", json!({}))),
        inspects.then(|| filter("listener.tls_inspector", "TlsInspector", json!({}))),
    ];
    let keepalive = [(1, 9, 1), (6, 4, 10), (6, 5, 5), (6, 6, 10)].map(
        |(level, name, value)| json!({"level": level, "name": name, "int_value": value, "state": "STATE_LISTENING"}),
    );
    let mut first = json!({"@type": Kind::Listener.url(), "name": LISTENER, "socket_options": keepalive});
    (first["listener_filters"], first["filter_chains"]) = (filters.into_iter().flatten().collect(), chains.into());
    if let Some(port) = listener.host_port {
        first["address"] = json!({"socket_address": {"address": "0.0.0.0", "port_value": port}});
    }
    let mut resources = vec![first];
    resources.extend(listener.tables.iter().map(|table| routes::table(table, &listener.settings, &mut used)));
    resources.extend(used.resources.into_values());
    (resources, used.backends)
}

/// `package` is below `envoy.extensions.filters.`.
pub(crate) fn filter(package: &str, message: &str, config: Value) -> Value {
    let config = typed(&format!("extensions.filters.{package}.v3.{message}"), config);
    json!({"name": format!("envoy.filters.{package}"), "typed_config": config})
}

/// A manager of HTTP that changes as little as it can. `filters` come before the router.
pub(crate) fn transparent_manager(statistics: &str, table: &str, mut filters: Vec<Value>) -> Value {
    filters.push(filter("http.router", "Router", json!({"suppress_envoy_headers": true})));
    let config = json!({
        "stat_prefix": statistics, "rds": {"route_config_name": table}, "http_filters": filters,
        "upgrade_configs": [{"upgrade_type": "websocket"}], "stream_idle_timeout": "0s", "use_remote_address": true,
        "skip_xff_append": true, "generate_request_id": false, "server_header_transformation": "PASS_THROUGH",
        "http_protocol_options": {"accept_http_10": true, "default_host_for_http_10": "unknown"},
    });
    filter("network.http_connection_manager", "HttpConnectionManager", config)
}

fn chain(chain: &Chain, settings: &Settings, used: &mut Used) -> Value {
    let mut made = match &chain.accepts {
        Accepts::All => json!({}),
        Accepts::Plain => json!({"filter_chain_match": {"transport_protocol": "raw_buffer"}}),
        Accepts::Tls(host) => {
            json!({"filter_chain_match": {"transport_protocol": "tls", "server_names": Vec::from_iter(host)}})
        }
    };
    if let Some(termination) = &chain.tls {
        made["transport_socket"] = tls::terminating(termination, used);
    }
    let is_passed = matches!(chain.accepts, Accepts::Tls(_)) && chain.tls.is_none();
    made["filters"] = match &chain.serves {
        Serves::Requests(table) => json!([manager(settings, table, chain.tls.is_some())]),
        Serves::Connections(backends) => json!([proxy(backends, is_passed, settings, used)]),
        Serves::Nothing => json!([]),
    };
    made
}

fn proxy(backends: &[Weighted], is_passed: bool, settings: &Settings, used: &mut Used) -> Value {
    let mut config = json!({"stat_prefix": if is_passed { "passthrough" } else { "tcp" }});
    if let [only] = backends {
        config["cluster"] = used.cluster(only.cluster.as_ref()).into();
    } else {
        let share = |it: &Weighted| json!({"name": used.cluster(it.cluster.as_ref()), "weight": it.weight});
        config["weighted_clusters"]["clusters"] = backends.iter().map(share).collect();
    }
    add_logs(&mut config, &settings.connection_logs);
    filter("network.tcp_proxy", "TcpProxy", config)
}

fn manager(settings: &Settings, table: &str, is_secure: bool) -> Value {
    let mut filters = Vec::from_iter(settings.has_cors.then(|| filter("http.cors", "Cors", json!({}))));
    if settings.is_transparent {
        return transparent_manager("mesh", table, filters);
    }
    filters.extend(settings.translates_grpc_web.then(|| filter("http.grpc_web", "GrpcWeb", json!({}))));
    filters.extend([
        filter("http.grpc_stats", "FilterConfig", json!({"emit_filter_state": true, "enable_upstream_stats": true})),
        filter("http.router", "Router", json!({})),
    ]);
    let mut config = json!({
        "stat_prefix": if is_secure { "listener-secure" } else { "listener-insecure" },
        "rds": {"route_config_name": table}, "use_remote_address": !settings.ignores_peer,
        "xff_num_trusted_hops": settings.trusted_hops, "upgrade_configs": [{"upgrade_type": "websocket"}], "http_filters": filters,
        // Otherwise /public/../admin would reach a backend of which only /public is published.
        "normalize_path": true,
    });
    if let Some(transformation) = &settings.server_header {
        config["server_header_transformation"] = transformation.as_str().into();
    }
    add_logs(&mut config, &settings.request_logs);
    filter("network.http_connection_manager", "HttpConnectionManager", config)
}

fn add_logs(config: &mut Value, formats: &[Value]) {
    let log = |format: &Value| {
        let fields = if format.is_null() { json!({}) } else { json!({"log_format": format}) };
        let config = typed("extensions.access_loggers.stream.v3.StdoutAccessLog", fields);
        json!({"name": "envoy.access_loggers.stdout", "typed_config": config})
    };
    if !formats.is_empty() {
        config["access_log"] = formats.iter().map(log).collect();
    }
}
