//! The CiliumEnvoyConfig of a Service that is balanced by request: a listener for each port, which changes as little as it can.

use std::collections::BTreeSet;
use std::time::Duration;

use model::{EnvoyConfigName, Protocol as Transport, Service, ServiceRef};
use serde_json::{Value, json};
use xds::Kind;

use crate::resources::{Protocol, cluster, filter, forward};
use crate::{Options, objects};

/// `None` if no port of the Service is balanced so.
pub(crate) fn config(service: &Service, options: &Options) -> Option<Value> {
    let (wishes, name) = (service.traits.requests, &service.name);
    let is_meant = |port: u16| wishes.is_enabled.unwrap_or(options.loadbalancer_l7_ports.contains(&port));
    let (mut services, mut resources, mut backends) = (Vec::new(), Vec::new(), BTreeSet::new());
    for port in service.ports.iter().filter(|port| port.proto == Transport::Tcp && is_meant(port.port)) {
        let (backend, listener) =
            (ServiceRef { service: name.clone(), port: port.port.to_string() }, format!("port-{}", port.port));
        let route = json!({"match": {"prefix": "/"}, "route": forward(&backend, Protocol::OfClient, Duration::ZERO)});
        let manager = json!({
            "stat_prefix": name.to_string(), "rds": {"route_config_name": listener},
            "http_filters": [filter("http.router", "Router", json!({"suppress_envoy_headers": true}))],
            "upgrade_configs": [{"upgrade_type": "websocket"}], "stream_idle_timeout": "0s", "use_remote_address": true,
            "skip_xff_append": true, "generate_request_id": false, "server_header_transformation": "PASS_THROUGH",
            "http_protocol_options": {"accept_http_10": true, "default_host_for_http_10": "unknown"},
        });
        let chain = json!({"filters": [filter("network.http_connection_manager", "HttpConnectionManager", manager)]});
        resources.extend([
            json!({"@type": Kind::Listener.url(), "name": listener, "filter_chains": [chain]}),
            json!({"@type": Kind::Routes.url(), "name": listener, "virtual_hosts": [{"name": "*", "domains": ["*"], "routes": [route]}]}),
            cluster(&backend, Protocol::OfClient, wishes.algorithm.unwrap_or(&options.loadbalancer_l7_algorithm)),
        ]);
        services.push(
            json!({"name": name.name(), "namespace": name.namespace(), "ports": [port.port], "listener": listener}),
        );
        backends.insert(backend);
    }
    let own = || EnvoyConfigName {
        namespace: name.namespace().into(),
        name: format!("cilium-envoy-lb-{}", name.name()).into(),
    };
    (!services.is_empty() && !service.headless).then(|| objects::config(&own(), true, services, (resources, backends)))
}
