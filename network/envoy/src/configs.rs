//! Which CiliumEnvoyConfigs this node uses, the ports of their listeners, and the Services that lead to them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use model::{EnvoyConfig, EnvoyConfigName, ServiceName};
use statedb::disk;
use tables::{ServiceListener, ServiceListeners};

const TABLE: &str = "envoy-ports";
/// Names the ports at which nothing listens.
const CLOSED: &str = "closed";

/// The first of the two ports of each listener, by `NAMESPACE/OBJECT/LISTENER`. They are saved, because open connections and the
/// kernel's backends have them.
pub struct Ports {
    range: Range<u16>,
    /// Whether no other program listens at a port.
    is_free: fn(u16) -> bool,
    file: PathBuf,
    by_name: BTreeMap<String, u16>,
    /// Ports are taken in turn, so that the clients of a listener are long gone when another gets its port.
    last: u16,
}

/// The objects in use.
#[derive(Default)]
pub(crate) struct Configs {
    pub(crate) by_name: BTreeMap<EnvoyConfigName, Arc<EnvoyConfig>>,
    /// Those that Envoy does not get. Their Services lead nowhere, because a listener may be what guards them.
    pub(crate) closed: Vec<Arc<EnvoyConfig>>,
    /// The node's ingress addresses.
    pub(crate) ips: Vec<IpAddr>,
}

// === impl Ports ===

impl Ports {
    pub fn open(range: Range<u16>, is_free: fn(u16) -> bool, file: PathBuf) -> Self {
        let records =
            disk::load(&file, TABLE).inspect_err(|error| tracing::warn!(%error, "Envoy's listeners get other ports"));
        let parse = |record: Vec<u8>| {
            let (port, name) = std::str::from_utf8(&record).ok()?.split_once(' ')?;
            Some((name.to_owned(), port.parse().ok().filter(|port| range.contains(port) && port % 2 == 0)?))
        };
        let by_name: BTreeMap<_, u16> = records.into_iter().flatten().filter_map(parse).collect();
        Self { last: by_name.values().copied().max().unwrap_or(range.end - 2), range, is_free, file, by_name }
    }

    pub(crate) fn get(&self, config: &EnvoyConfigName, listener: &str) -> Option<u16> {
        self.by_name.get(&name(config, listener)).copied()
    }

    pub(crate) fn has(&self, port: u16) -> bool {
        self.by_name.values().any(|first| (*first..=first + 1).contains(&port))
    }

    /// Gives ports to the listeners that Services lead to, and takes those of all others.
    pub(crate) fn assign(&mut self, configs: &Configs) {
        let all = configs
            .by_name
            .values()
            .flat_map(|config| config.services.iter().map(|it| name(&config.name, &it.listener)));
        let all = all.chain((!configs.closed.is_empty()).then(|| CLOSED.to_owned()));
        let (wanted, before): (BTreeSet<String>, _) = (all.collect(), self.by_name.clone());
        let mut taken: BTreeSet<u16> = before.values().copied().collect();
        self.by_name.retain(|name, _| wanted.contains(name));
        for name in wanted.into_iter().filter(|name| !before.contains_key(name)) {
            let mut in_turn = (self.last + 2..self.range.end).chain(self.range.start..=self.last).step_by(2);
            let Some(port) =
                in_turn.find(|port| !taken.contains(port) && (self.is_free)(*port) && (self.is_free)(port + 1))
            else {
                break;
            };
            taken.insert(port);
            self.by_name.insert(name, port);
            self.last = port;
        }
        let records =
            || self.by_name.iter().map(|(name, port)| format!("{port} {name}").into_bytes()).collect::<Vec<_>>();
        if self.by_name != before
            && let Err(error) = disk::save(&self.file, TABLE, records())
        {
            tracing::warn!(%error, "Envoy's listeners may get other ports at the next start");
        }
    }
}

fn name(config: &EnvoyConfigName, listener: &str) -> String {
    format!("{}/{}/{listener}", config.namespace, config.name)
}

// === impl Configs ===

impl Configs {
    /// Also returns what objects do not get. Of two that want one port, a clusterwide one gets it, and otherwise the first by name.
    pub(crate) fn redirects(&self, ports: &Ports) -> (Vec<ServiceListeners>, Vec<(EnvoyConfigName, String)>) {
        let (mut rows, mut problems) = (BTreeMap::<&ServiceName, ServiceListeners>::new(), Vec::new());
        let empty = |service: &ServiceName| ServiceListeners {
            service: service.clone(),
            ips: self.ips.clone(),
            by_port: BTreeMap::new(),
            udp: Vec::new(),
        };
        for config in self.by_name.values().chain(&self.closed) {
            config.udp.iter().for_each(|route| {
                rows.entry(&route.service).or_insert_with(|| empty(&route.service)).udp.push(route.clone())
            });
            let mut problem = |text: String| problems.push((config.name.clone(), text));
            if self.ips.is_empty() {
                problem("this node has no ingress address, since its pod range has no room for one".to_owned());
                continue;
            }
            for redirect in &config.services {
                let closed = || ports.by_name.get(CLOSED).copied();
                let Some(first) = ports.get(&config.name, &redirect.listener).or_else(closed) else {
                    problem(format!("no port is free for its listener {}", redirect.listener));
                    continue;
                };
                let service = &redirect.service;
                let row = rows.entry(service).or_insert_with(|| empty(service));
                for port in redirect.ports.iter().copied().map(Some).chain(redirect.ports.is_empty().then_some(None)) {
                    let of_all = row.by_port.get(&None).filter(|it| it.config != config.name);
                    if let Some(holder) = row.by_port.get(&port).or(of_all) {
                        problem(format!("the Service {service} already leads to a listener of {}", holder.config));
                        continue;
                    }
                    let for_pods = first + u16::from(config.keeps_source);
                    row.by_port
                        .insert(port, ServiceListener { config: config.name.clone(), for_pods, for_others: first });
                }
            }
        }
        (rows.into_values().collect(), problems)
    }
}

#[cfg(test)]
mod tests {
    use model::{Selector, ServiceRedirect};

    use super::*;

    /// Each object has a namespace, a name, and ports of one Service.
    fn configs(all: &[(&str, &str, &[u16])]) -> Configs {
        let config = |&(namespace, name, ports): &(&str, &str, &[u16])| {
            let name = EnvoyConfigName { namespace: namespace.into(), name: name.into() };
            let services = vec![ServiceRedirect {
                service: "shop/web".parse().unwrap(),
                ports: ports.into(),
                listener: "a".into(),
            }];
            let (uid, backend_ports, listeners, backends, secrets) = Default::default();
            let (nodes, resources) = (Selector::all(), "[]".into());
            let config = EnvoyConfig {
                name,
                uid,
                nodes,
                keeps_source: true,
                services,
                backend_ports,
                resources,
                tenant: namespace.into(),
                is_generated: false,
                memory: 0,
                tenants_memory: 0,
                host_ports: Vec::new(),
                listeners,
                backends,
                secrets,
                udp: None,
            };
            (config.name.clone(), Arc::new(config))
        };
        Configs {
            by_name: all.iter().map(config).collect(),
            closed: Vec::new(),
            ips: vec!["10.0.0.253".parse().unwrap()],
        }
    }

    #[test]
    fn a_listener_keeps_its_ports_over_a_restart_and_a_clusterwide_object_wins() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Ports::open(20_000..20_008, |port| port != 20_003, folder.path().join("ports"));
        let seen = |all: &Configs| {
            let mut ports = open();
            ports.assign(all);
            let (rows, problems) = all.redirects(&ports);
            ([80, 81].map(|port| rows[0].at(port).map_or(0, |it| it.for_pods)), problems.len())
        };
        assert_eq!(seen(&configs(&[("shop", "b", &[80]), ("shop", "c", &[81])])), ([20_001, 20_005], 0));
        assert_eq!(seen(&configs(&[("shop", "c", &[81])])), ([0, 20_005], 0));
        assert_eq!(seen(&configs(&[("shop", "c", &[81]), ("", "z", &[])])), ([20_007, 20_007], 1));
    }
}
