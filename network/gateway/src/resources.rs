//! Turns a [`Listener`] into Envoy's resources. Their names are Cilium's.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::{PathMatch, ServiceRef};
use serde_json::{Value, json};
use xds::{Kind, typed};

use crate::listener::{Listener, Route, Tls};

pub(crate) const LISTENER: &str = "listener";
const INSECURE: &str = "listener-insecure";
const SECURE: &str = "listener-secure";

/// What a cluster speaks to its backends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Protocol {
    OfClient,
    /// Browsers choose HTTP/2 wherever TLS offers it, and few backends know it.
    Http1,
}

/// The resources, and the backends that they use.
pub(crate) fn of(listener: &Listener) -> (Vec<Value>, BTreeSet<ServiceRef>) {
    let mut clusters = BTreeSet::new();
    let mut chains = vec![json!({
        "filter_chain_match": {"transport_protocol": "raw_buffer"}, "filters": [manager(listener, INSECURE)],
    })];
    for (host, tls) in &listener.tls {
        let mut chain =
            json!({"filter_chain_match": {"transport_protocol": "tls", "server_names": Vec::from_iter(host)}});
        match tls {
            Tls::Terminated(secret) => {
                let certificates = json!([{"name": secret.to_string()}]);
                let common =
                    json!({"tls_certificate_sds_secret_configs": certificates, "alpn_protocols": ["h2", "http/1.1"]});
                let context = typed(
                    "extensions.transport_sockets.tls.v3.DownstreamTlsContext",
                    json!({"common_tls_context": common}),
                );
                chain["transport_socket"] = json!({"name": "envoy.transport_sockets.tls", "typed_config": context});
                chain["filters"] = json!([manager(listener, SECURE)]);
            }
            Tls::Passed(backend) => {
                clusters.insert((backend, Protocol::OfClient));
                let proxy = json!({"stat_prefix": "passthrough", "cluster": cluster_name(backend, Protocol::OfClient)});
                chain["filters"] = json!([filter("network.tcp_proxy", "TcpProxy", proxy)]);
            }
        }
        chains.push(chain);
    }
    let proxy_protocol =
        listener.expects_proxy_protocol.then(|| filter("listener.proxy_protocol", "ProxyProtocol", json!({})));
    let filters: Vec<_> =
        proxy_protocol.into_iter().chain([filter("listener.tls_inspector", "TlsInspector", json!({}))]).collect();
    let keepalive = [(1, 9, 1), (6, 4, 10), (6, 5, 5), (6, 6, 10)].map(
        |(level, name, value)| json!({"level": level, "name": name, "int_value": value, "state": "STATE_LISTENING"}),
    );
    let mut first = json!({
        "@type": Kind::Listener.url(), "name": LISTENER, "listener_filters": filters, "filter_chains": chains,
        "socket_options": keepalive,
    });
    if let Some(port) = listener.host_port {
        first["address"] = json!({"socket_address": {"address": "0.0.0.0", "port_value": port}});
    }
    let mut resources = vec![first, routes(listener, INSECURE, &mut clusters)];
    resources.extend(listener.terminates_tls().then(|| routes(listener, SECURE, &mut clusters)));
    resources.extend(clusters.iter().map(|(backend, protocol)| cluster(backend, *protocol, "round_robin")));
    (resources, clusters.into_iter().map(|(backend, _)| backend.clone()).collect())
}

/// `package` is below `envoy.extensions.filters.`.
pub(crate) fn filter(package: &str, message: &str, config: Value) -> Value {
    let config = typed(&format!("extensions.filters.{package}.v3.{message}"), config);
    json!({"name": format!("envoy.filters.{package}"), "typed_config": config})
}

pub(crate) fn cluster_name(backend: &ServiceRef, protocol: Protocol) -> String {
    let suffix = if protocol == Protocol::Http1 { ":http1" } else { "" };
    format!("{}:{}:{}{suffix}", backend.service.namespace(), backend.service.name(), backend.port)
}

pub(crate) fn cluster(backend: &ServiceRef, protocol: Protocol, algorithm: &str) -> Value {
    let mut options = match protocol {
        Protocol::OfClient => json!({"use_downstream_protocol_config": {"http2_protocol_options": {}}}),
        Protocol::Http1 => json!({"explicit_http_config": {"http_protocol_options": {}}}),
    };
    options["common_http_protocol_options"] = json!({"idle_timeout": "60s"});
    let extension = "extensions.upstreams.http.v3.HttpProtocolOptions";
    json!({
        "@type": Kind::Cluster.url(), "name": cluster_name(backend, protocol), "type": "EDS",
        "eds_cluster_config": {"service_name": format!("{}:{}", backend.service, backend.port)},
        "connect_timeout": "5s", "lb_policy": algorithm.to_uppercase(),
        "outlier_detection": {"split_external_local_origin_errors": true},
        "typed_extension_protocol_options": {format!("envoy.{extension}"): typed(extension, options)},
    })
}

pub(crate) fn forward(backend: &ServiceRef, protocol: Protocol, timeout: Duration) -> Value {
    let cluster = cluster_name(backend, protocol);
    match timeout.is_zero() {
        // It also turns off Envoy's default of 15 s for an answer.
        true => json!({"cluster": cluster, "max_stream_duration": {"max_stream_duration": "0s"}}),
        false => {
            json!({"cluster": cluster, "timeout": format!("{}.{:09}s", timeout.as_secs(), timeout.subsec_nanos())})
        }
    }
}

fn manager(listener: &Listener, routes: &str) -> Value {
    let filters = [
        filter("http.grpc_web", "GrpcWeb", json!({})),
        filter("http.grpc_stats", "FilterConfig", json!({"emit_filter_state": true, "enable_upstream_stats": true})),
        filter("http.router", "Router", json!({})),
    ];
    let config = json!({
        "stat_prefix": routes, "rds": {"route_config_name": routes}, "use_remote_address": true,
        "xff_num_trusted_hops": listener.trusted_hops, "upgrade_configs": [{"upgrade_type": "websocket"}], "http_filters": filters,
        // Otherwise /public/../admin would reach a backend of which only /public is published.
        "normalize_path": true,
    });
    filter("network.http_connection_manager", "HttpConnectionManager", config)
}

fn routes<'a>(listener: &'a Listener, name: &str, clusters: &mut BTreeSet<(&'a ServiceRef, Protocol)>) -> Value {
    let mut by_host = BTreeMap::new();
    for (host, routes) in &listener.routes {
        let mut sorted: Vec<&Route> = routes.iter().collect();
        sorted.sort_by_key(|route| route.precedence());
        by_host.insert(
            host.as_deref(),
            sorted.into_iter().flat_map(|it| route(it, name == SECURE, clusters)).collect::<Vec<_>>(),
        );
    }
    let virtual_host = |(host, own): (&Option<&str>, &Vec<Value>)| {
        let routes: Vec<Value> = match host.and_then(|host| host.strip_prefix("*.")) {
            None => own.clone(),
            // For Envoy the star is any number of labels. Hosts with more than one get the routes of all others.
            Some(domain) => {
                let regex = format!("(?i)[^.]+[.]{}(:[0-9]+)?", domain.replace('.', "[.]"));
                let with_host = |is_other: bool| {
                    let header = json!([{"name": ":authority", "string_match": {"safe_regex": {"regex": regex}}, "invert_match": is_other}]);
                    move |route: &Value| {
                        let mut route = route.clone();
                        route["match"]["headers"] = header.clone();
                        route
                    }
                };
                own.iter()
                    .map(with_host(false))
                    .chain(by_host.get(&None).into_iter().flatten().map(with_host(true)))
                    .collect()
            }
        };
        json!({"name": host.unwrap_or("*"), "domains": [host.unwrap_or("*")], "routes": routes})
    };
    let hosts: Vec<_> = by_host.iter().map(virtual_host).collect();
    json!({"@type": Kind::Routes.url(), "name": name, "virtual_hosts": hosts, "ignore_port_in_host_matching": true})
}

fn route<'a>(route: &'a Route, is_secure: bool, clusters: &mut BTreeSet<(&'a ServiceRef, Protocol)>) -> Vec<Value> {
    let condition = match &route.path {
        Some(PathMatch::Exact(path)) => json!({"path": path}),
        Some(PathMatch::Expression(pattern)) => json!({"safe_regex": {"regex": pattern.as_str()}}),
        Some(PathMatch::Prefix(path)) if !path.is_empty() => json!({"path_separated_prefix": path}),
        _ => json!({"prefix": "/"}),
    };
    let mut to = |condition: &Value, protocol| {
        clusters.insert((&route.backend, protocol));
        json!({"match": condition, "route": forward(&route.backend, protocol, route.timeout)})
    };
    match (is_secure, route.needs_tls) {
        (false, true) => vec![json!({"match": condition, "redirect": {"https_redirect": true}})],
        (false, false) => vec![to(&condition, Protocol::OfClient)],
        (true, _) => {
            let mut grpc = condition.clone();
            grpc["grpc"] = json!({});
            vec![to(&grpc, Protocol::OfClient), to(&condition, Protocol::Http1)]
        }
    }
}
