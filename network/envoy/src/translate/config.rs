//! Makes the resources of a CiliumEnvoyConfig fit for the node: names that no other object has, addresses, and sources.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use model::{Direction, EnvoyConfig};
use serde_json::{Value, json};
use xds::Fields;

use super::side_calls::{self, Detours};
use super::{SO_MARK, SOL_SOCKET, Translation, chains, clusters, dot_segments, filter, statistics};
use crate::access_log;
use crate::assignment::Assignment;
use crate::bootstrap::from_agent;
use crate::resource::{CONFIG, Kind, Resource, digest};

/// Leaves the choice of a source port to `connect`, so that each backend has all ports.
const IP_BIND_ADDRESS_NO_PORT: i64 = 24;

/// One copy of an object's resources.
pub(super) struct Instance<'a> {
    pub(super) config: &'a EnvoyConfig,
    /// The ingress addresses that it uses.
    pub(super) ips: &'a [IpAddr],
    /// Of its connections to backends.
    pub(super) mark: u32,
    pub(super) keeps_source: bool,
    /// The ports at which it does; `None` for all.
    pub(super) ports_of_pods: Option<&'a [u16]>,
}

/// Routes that a listener asks for.
struct UsedRoutes {
    name: String,
    normalises_paths: bool,
}

impl Translation<'_> {
    /// `port_of` has the first of the two ports of a listener that a Service leads to.
    pub(crate) fn add_config(&mut self, config: &EnvoyConfig, ips: &[IpAddr], port_of: impl Fn(&str) -> Option<u16>) {
        let ports_of_pods: Vec<u16> = config.listeners.iter().filter_map(|name| Some(port_of(name)? + 1)).collect();
        // The address of a client is of no use for a backend of the other family, so each family has a copy.
        for ips in ips.chunks(if config.keeps_source { 1 } else { 2 }) {
            let family = if config.keeps_source && ips[0].is_ipv6() { "+ipv6" } else { "" };
            self.name = format!("{CONFIG}{}/{}{family}", config.name.namespace, config.name.name);
            let instance = Instance {
                config,
                ips,
                mark: self.settings.upstream_marks[0],
                keeps_source: config.keeps_source,
                ports_of_pods: Some(&ports_of_pods),
            };
            self.add_instance(&instance, |name, listener| bind(listener, &instance, port_of(name)));
        }
    }

    /// `place` gives a listener its addresses, and returns whether it is wanted.
    pub(super) fn add_instance(&mut self, instance: &Instance<'_>, place: impl Fn(&str, &mut Value) -> bool) {
        let all: Vec<Value> = serde_json::from_str(&instance.config.resources).unwrap_or_default();
        for mut resource in all.iter().cloned() {
            let (Some(kind), Some(name)) = (Kind::of(&resource), resource["name"].as_str().map(str::to_owned)) else {
                continue;
            };
            if kind == Kind::Routes || (kind == Kind::Listener && !place(&name, &mut resource)) {
                continue;
            }
            let own = if self.is_of_rule() && kind == Kind::Listener {
                self.name.clone()
            } else {
                format!("{}/{name}", self.name)
            };
            let routes = self.localise(instance, &all, &own, &mut resource);
            if kind == Kind::Cluster {
                self.complete_cluster(instance, &own, &mut resource);
            }
            self.push(instance, kind, &own, resource);
            // Each listener has routes of its own, so that it is known which ones Envoy will ask for.
            for mut table in all.iter().filter(|resource| Kind::of(resource) == Some(Kind::Routes)).cloned() {
                let name = table["name"].as_str().unwrap_or_default().to_owned();
                let mut uses = routes.iter().filter(|used| used.name == name).peekable();
                if uses.peek().is_none() {
                    continue;
                }
                self.localise(instance, &all, &own, &mut table);
                if uses.any(|used| used.normalises_paths) {
                    dot_segments::refuse_in(&mut table);
                }
                self.push(instance, Kind::Routes, &format!("{own}/{name}"), table);
            }
        }
        self.add_detours(instance, &all);
    }

    fn add_detours(&mut self, instance: &Instance<'_>, all: &[Value]) {
        let detours =
            Detours { folder: &self.settings.folder.0, mark: instance.mark, ports_of_pods: instance.ports_of_pods };
        let diverted = std::mem::take(&mut self.diverted);
        for definition in all.iter().filter(|resource| Kind::of(resource) == Some(Kind::Cluster)) {
            let cluster = format!("{}/{}", self.name, definition["name"].as_str().unwrap_or_default());
            if diverted.contains(&cluster) {
                self.resources.extend(detours.resources(&cluster, definition));
            }
        }
    }

    pub(super) fn is_of_rule(&self) -> bool {
        !self.name.starts_with(CONFIG)
    }

    fn push(&mut self, instance: &Instance<'_>, kind: Kind, name: &str, mut resource: Value) {
        resource.as_object_mut().map(|fields| fields.remove("@type"));
        // In a table that somebody has written, one route may be what guards the next.
        let made = if kind == Kind::Routes && instance.config.is_generated && !self.is_of_rule() {
            self.close_refused_routes(&mut resource);
            Resource::try_shared_table(name, resource)
        } else {
            Resource::try_new(kind, name, resource)
        };
        match made {
            Ok(resource) => self.resources.push(resource),
            Err(invalid) => self.problems.push(format!("the {kind} {name}{}: {}", invalid.path, invalid.rule)),
        }
    }

    /// Changes what a resource refers to. Returns the routes that it names.
    fn localise(&mut self, instance: &Instance<'_>, all: &[Value], own: &str, resource: &mut Value) -> Vec<UsedRoutes> {
        let mut routes: Vec<UsedRoutes> = Vec::new();
        let mut lacks_secret = false;
        // What the filter chains before the present one need.
        let mut earlier_routes = 0;
        let mut earlier_resources = self.resources.len();
        let direction = if instance.keeps_source { Direction::Egress } else { Direction::Ingress };
        let walked = xds::walk(resource, &mut |message, _, fields| {
            if let Some(Value::String(cluster)) = xds::cluster_field(message).and_then(|field| fields.get_mut(field)) {
                *cluster = format!("{}/{cluster}", self.name);
            }
            if instance.keeps_source {
                self.diverted.extend(side_calls::divert(message, fields));
            }
            if self.settings.namespace_limit.is_enforced && !instance.config.name.namespace.is_empty() {
                statistics::remove_naming_headers(message, fields);
            }
            match message {
                "Rds" => {
                    let name = fields.get("route_config_name").and_then(Value::as_str).unwrap_or_default().to_owned();
                    fields.extend(fields_of(
                        json!({"route_config_name": format!("{own}/{name}"), "config_source": from_agent()}),
                    ));
                    routes.push(UsedRoutes { name, normalises_paths: false });
                }
                "HttpConnectionManager" => {
                    if self.settings.logs {
                        list(fields, "access_log").push(access_log::of_config(direction));
                    }
                    if fields.get("normalize_path").is_some_and(|value| value == true) {
                        fields.get_mut("route_config").into_iter().for_each(dot_segments::refuse_in);
                        let named = routes.last_mut().filter(|_| fields.contains_key("rds"));
                        named.into_iter().for_each(|used| used.normalises_paths = true);
                    }
                }
                // Otherwise an Envoy that starts serves no namespace until this one's server of keys has answered.
                "JwksAsyncFetch" if !instance.config.name.namespace.is_empty() => {
                    fields.insert("fast_listener".to_owned(), true.into());
                }
                // Inline routes would be refused if they came before their clusters.
                "RouteConfiguration" => drop(fields.insert("validate_clusters".to_owned(), false.into())),
                "CommonTlsContext" => lacks_secret |= !self.localise_secrets(instance.config, all, fields),
                "FilterChain" => {
                    if std::mem::take(&mut lacks_secret) {
                        // Without its match, its clients would get another chain, which may ask less of them.
                        fields.retain(|field, _| field == "filter_chain_match" || field == "name");
                        // Envoy would never ask for these, and each later change would wait for that.
                        routes.truncate(earlier_routes);
                        self.resources.truncate(earlier_resources);
                    } else if self.is_of_rule() && !list(fields, "filters").is_empty() {
                        list(fields, "filters").insert(0, chains::set_destination());
                    }
                    earlier_routes = routes.len();
                    earlier_resources = self.resources.len();
                }
                _ => {}
            }
            Ok(())
        });
        self.problems.extend(walked.err().map(|invalid| format!("{own}{}: {}", invalid.path, invalid.rule)));
        routes
    }

    fn complete_cluster(&mut self, instance: &Instance<'_>, own: &str, cluster: &mut Value) {
        let options = [(SOL_SOCKET, SO_MARK, instance.mark), (0, IP_BIND_ADDRESS_NO_PORT, 1)].map(
            |(level, name, value)| json!({"level": level, "name": name, "int_value": value, "state": "STATE_PREBIND"}),
        );
        let mut sources = instance.ips.iter().map(|ip| json!({"address": ip, "port_value": 0}));
        cluster["upstream_bind_config"] = json!({
            "source_address": sources.next(), "extra_source_addresses": Vec::from_iter(sources.map(|it| json!({"address": it}))),
            "freebind": true, "socket_options": options,
        });
        if cluster["circuit_breakers"].is_null() {
            cluster["circuit_breakers"] = clusters::no_limits();
        }
        let is_discovered = cluster["type"] == "EDS" || cluster["type"] == 3;
        let named = cluster
            .as_object()
            .filter(|_| is_discovered)
            .and_then(|it| xds::backends_of(it, &instance.config.name.namespace).ok());
        if let Some((service, port)) = named {
            // A changed cluster waits for endpoints, and asks for them only if it does not know their name.
            let name = format!("{own}/{}", digest(cluster.to_string()));
            cluster["eds_cluster_config"] = json!({"service_name": name, "eds_config": from_agent()});
            let listed =
                instance.config.backend_ports.iter().filter(|it| it.service == service).map(|it| it.port.clone());
            let ports = port.map_or_else(|| listed.collect(), |port| vec![port]);
            self.assignments.push(Assignment {
                name,
                service,
                ports,
                ips: instance.ips.to_vec(),
                keeps_source: instance.keeps_source,
            });
        }
    }
}

/// Returns whether the listener has an address.
fn bind(listener: &mut Value, instance: &Instance<'_>, port: Option<u16>) -> bool {
    let at = |ip: IpAddr, port: Value| json!({"socket_address": {"address": ip, "port_value": port}});
    let (own, mut all) = (listener["address"].take(), Vec::new());
    let given = own["socket_address"]["address"].as_str().and_then(|ip| ip.parse::<IpAddr>().ok());
    for ip in instance.ips {
        let any: IpAddr = if ip.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        match given {
            // Who writes the object does not know the node's families.
            Some(given) if given.is_unspecified() => all.push(at(any, own["socket_address"]["port_value"].clone())),
            Some(given) if given.is_ipv4() == ip.is_ipv4() => all.push(own.clone()),
            None if !own.is_null() && ip.is_ipv4() => all.push(own.clone()),
            _ => {}
        }
        let ports = port.into_iter().flat_map(|first| first..=first + u16::from(instance.keeps_source));
        all.extend(ports.map(|port| at(*ip, port.into())));
    }
    if let Some(port) = port.filter(|_| instance.keeps_source).map(u32::from) {
        let mut source =
            filter("extensions.filters.listener.original_src.v3.OriginalSrc", json!({"mark": instance.mark}));
        source["filter_disabled"] =
            json!({"not_match": {"destination_port_range": {"start": port + 1, "end": port + 2}}});
        // It comes before the PROXY protocol, with which a client could name any source.
        listener
            .as_object_mut()
            .into_iter()
            .for_each(|fields| list(fields, "listener_filters").insert(0, source.take()));
    }
    let mut all = all.into_iter();
    listener["address"] = all.next().into();
    listener["additional_addresses"] = all.map(|address| json!({"address": address})).collect();
    // The kernel has only a route for the ingress address.
    listener["freebind"] = true.into();
    !listener["address"].is_null()
}

pub(super) fn list<'a>(fields: &'a mut Fields, field: &str) -> &'a mut Vec<Value> {
    let value = fields.entry(field).or_insert(Value::Null);
    if !value.is_array() {
        *value = json!([]);
    }
    value.as_array_mut().expect("it has just become one")
}

pub(super) fn fields_of(object: Value) -> Fields {
    if let Value::Object(fields) = object { fields } else { Fields::new() }
}
