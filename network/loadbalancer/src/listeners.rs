//! Gives frontends a listener of Envoy in place of their backends.

use model::{Backend, BackendState, ClusterId, L3n4Addr, Place, PortProto, Protocol, Service, Source};
use tables::{Frontend, FrontendKind, Outside, ServiceListeners};

/// The backends keep the connections that they have.
pub(crate) fn redirect(frontend: &mut Frontend, service: &Service, listeners: &ServiceListeners) {
    let port = port_of(frontend, service);
    let Some(listener) = port.filter(|port| port.proto == Protocol::Tcp).and_then(|port| listeners.at(port.port))
    else {
        return;
    };
    let ip = listeners.ips.iter().find(|ip| ip.is_ipv4() == frontend.addr.ip.is_ipv4());
    let at = |port| {
        Vec::from_iter(ip.map(|ip| Backend {
            addr: L3n4Addr::new(*ip, port, Protocol::Tcp),
            port_names: Vec::new(),
            state: BackendState::Active,
            place: Place::default().into(),
            cluster_id: ClusterId::NONE,
            source: Source::Local,
        }))
    };
    frontend.draining.append(&mut frontend.backends);
    frontend.draining.sort_by_key(|backend| backend.addr);
    frontend.backends = at(listener.for_pods);
    if let Some(outside) = &mut frontend.outside {
        *outside = Outside { backends: at(listener.for_others), ..Outside::default() };
    }
}

/// The port of the Service that a frontend stands for.
pub(crate) fn port_of(frontend: &Frontend, service: &Service) -> Option<PortProto> {
    let mut node_ports = service.traits.exposure.node_ports.iter();
    match frontend.kind {
        FrontendKind::NodePort => node_ports
            .find(|(port, at)| port.proto == frontend.addr.proto && **at == frontend.addr.port)
            .map(|(port, _)| *port),
        _ => Some(PortProto::new(frontend.addr.port, frontend.addr.proto)),
    }
}
