//! Routes whose parent is a Service (GAMMA). The requests of pods pass their node's Envoy, and keep their source.

use std::collections::{BTreeMap, BTreeSet};

use model::{EnvoyConfigName, ServiceName};

use super::attach::{Attached, Place};
use super::references::References;
use super::routes::Context;
use crate::listener::{Accepts, Chain, Listener, Protocol, RouteTable, Serves, Settings};
use crate::{Plan, objects};

const TABLE: &str = "http";

pub(super) fn add(plan: &mut Plan, routes: &mut [Attached<'_>], references: &References<'_>) {
    let mut by_port: BTreeMap<(ServiceName, u16), BTreeSet<usize>> = BTreeMap::new();
    // One that can match nothing is not accepted, and must not turn every request for its Service into a 404.
    let can_match = |route: &Attached<'_>| route.spec.rules.iter().any(|rule| !rule.matches.is_empty());
    for (position, route) in routes.iter().enumerate().filter(|(_, route)| can_match(route)) {
        for parent in &route.parents {
            if let (Place::Service(name), Ok(ports)) = (parent.place, &parent.ports)
                && let Ok(service) = ServiceName::try_new(&route.meta.namespace, name)
            {
                ports.iter().for_each(|port| _ = by_port.entry((service.clone(), *port)).or_default().insert(position));
            }
        }
    }
    for ((service, port), attached) in by_port {
        // Pods choose their protocol and their TLS themselves.
        let context = Context {
            references,
            port,
            is_secure: false,
            protocol: Protocol::OfClient,
            follows_app_protocol: false,
            begins_tls: false,
            client_certificate: None,
        };
        let name = format!("cilium-mesh.{}.{}.{port}", service.namespace(), service.name());
        let name = EnvoyConfigName { namespace: "".into(), name: name.into() };
        let build = |routes: &[Attached<'_>], left_out: &BTreeSet<usize>| {
            // The address has chosen the Service, so host names do not count.
            let hosts = context.hosts(attached.difference(left_out).map(|at| (*at, vec![None])), routes);
            Listener {
                chains: vec![Chain {
                    accepts: Accepts::All,
                    tls: None,
                    serves: Serves::Requests(TABLE.to_owned()),
                    owner: None,
                }],
                tables: vec![RouteTable { name: TABLE.to_owned(), hosts, ..RouteTable::default() }],
                settings: Settings { is_transparent: true, has_cors: true, ..Settings::default() },
                ..Listener::default()
            }
        };
        let write = |listener: &Listener| objects::for_listener(&name, listener, (&service, &[port]), &[]);
        plan.add_port(&name, routes, (Place::Service(service.name()), port), build, write);
        plan.routed.insert((service, port));
    }
}
