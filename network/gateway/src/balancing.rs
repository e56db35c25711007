//! The CiliumEnvoyConfig of a Service that is balanced by request: a listener for each port, which changes as little as it can.

use std::collections::BTreeSet;
use std::time::Duration;

use model::{EnvoyConfigName, Protocol as Transport, Service, ServiceName, ServiceRef};
use serde_json::{Value, json};
use xds::Kind;

use crate::listener::{Cluster, Protocol};
use crate::resources::{cluster, forward, transparent_manager};
use crate::{Options, objects};

/// `None` if no port of the Service is balanced so. Those in `routed` have a listener already.
pub(crate) fn config(service: &Service, routed: &BTreeSet<(ServiceName, u16)>, options: &Options) -> Option<Value> {
    let (wishes, name) = (service.traits.requests, &service.name);
    let is_meant = |port: u16| {
        wishes.is_enabled.unwrap_or(options.loadbalancer_l7_ports.contains(&port))
            && !routed.contains(&(name.clone(), port))
    };
    let (mut services, mut resources, mut backends) = (Vec::new(), Vec::new(), BTreeSet::new());
    for port in service.ports.iter().filter(|port| port.proto == Transport::Tcp && is_meant(port.port)) {
        let (backend, listener) =
            (ServiceRef { service: name.clone(), port: port.port.to_string() }, format!("port-{}", port.port));
        let cluster = cluster(
            &Cluster { backend: backend.clone(), protocol: Protocol::OfClient, tls: None },
            wishes.algorithm.unwrap_or(&options.loadbalancer_l7_algorithm),
        );
        let mut route = json!({"match": {"prefix": "/"}, "route": forward(Duration::ZERO)});
        route["route"]["cluster"] = cluster["name"].clone();
        let chain = json!({"filters": [transparent_manager(&name.to_string(), &listener, Vec::new())]});
        resources.extend([
            json!({"@type": Kind::Listener.url(), "name": listener, "filter_chains": [chain]}),
            json!({"@type": Kind::Routes.url(), "name": listener, "virtual_hosts": [{"name": "*", "domains": ["*"], "routes": [route]}]}),
            cluster,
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
