//! Turns a row of `policy-listeners`, or a CiliumEnvoyConfig, into Envoy's resources. It does no I/O.

mod chains;
mod clusters;
mod config;
mod contexts;
mod dot_segments;
mod joined_headers;
mod refused_routes;
mod routes;
mod side_calls;
mod statistics;
mod tls;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use model::{Direction, Families, ListenerRef, SecretCopies};
use serde_json::{Value, json};
use statedb::Snapshot;
use tables::{NamespaceLimit, PolicyListener, Secret};

pub(crate) use self::routes::closed as closed_routes;
use crate::Folder;
use crate::assignment::Assignment;
use crate::bootstrap::ADMIN;
use crate::configs::Configs;
use crate::resource::{Key, Kind, Resource, typed};
use crate::unusable::Unusable;

const SOL_SOCKET: i64 = 1;
const SO_MARK: i64 = 36;
const MANAGER: &str = "extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";

/// What all listeners of a node have in common.
#[derive(Debug, Clone)]
pub struct Settings {
    pub families: Families,
    /// The marks by which the datapath knows a listener, and its connections to servers.
    pub marks: fn(Direction, u16) -> [u32; 2],
    /// The marks of the connections of CiliumEnvoyConfigs, and of those that a rule names.
    pub upstream_marks: [u32; 2],
    /// Where Envoy makes its sockets.
    pub folder: Folder,
    pub secret_copies: SecretCopies,
    pub normalizes_paths: bool,
    /// Whether denied requests pass all the same.
    pub audit: bool,
    /// Whether requests are reported to the agent.
    pub logs: bool,
    /// 0 for none.
    pub metrics_port: u16,
    pub namespace_limit: NamespaceLimit,
}

/// The resources of one listener for policy, or of one CiliumEnvoyConfig.
pub(crate) struct Translation<'a> {
    secrets: &'a Snapshot<Secret>,
    settings: &'a Settings,
    unusable: &'a Unusable,
    /// The names of its other resources begin with it.
    name: String,
    /// The clusters whose detours the present object needs.
    diverted: BTreeSet<String>,
    pub(crate) resources: Vec<Resource>,
    /// The clusters that get backends.
    pub(crate) assignments: Vec<Assignment>,
    /// The resources that are left out because Envoy has refused them.
    pub(crate) refused: BTreeSet<Key>,
    /// Why something was left out.
    pub(crate) problems: Vec<String>,
    /// About how much of Envoy's memory the Secrets and the copy of a named listener take.
    pub(crate) referenced_bytes: usize,
    /// The resources of Secrets that have passed their checks, with the memory for each use.
    checked: BTreeMap<String, usize>,
    /// That of the present context of TLS.
    group: Option<contexts::Group>,
}

/// The resources that belong to no listener for policy.
pub(crate) fn common(settings: &Settings) -> Vec<Resource> {
    let mut resources = vec![clusters::plain()];
    if settings.metrics_port != 0 {
        // Nothing else of the admin interface, and no query, with which a client could have any expression evaluated.
        let is_page = json!({"name": ":path", "string_match": {"exact": "/metrics"}});
        let page = json!({
            "match": {"prefix": "/", "headers": [is_page, {"name": ":method", "string_match": {"exact": "GET"}}]},
            "route": {"cluster": ADMIN, "prefix_rewrite": "/stats/prometheus?usedonly&page="},
        });
        let routes = json!({"virtual_hosts": [{"name": "metrics", "domains": ["*"], "routes": [page]}]});
        let manager = json!({"stat_prefix": "metrics", "route_config": routes, "http_filters": [router()]});
        let mut listener = json!({"filter_chains": [{"filters": [filter(MANAGER, manager)]}]});
        bind(&mut listener, settings.families, settings.metrics_port);
        resources.push(Resource::new(Kind::Listener, "metrics", listener));
    }
    resources
}

/// The listener of a CiliumEnvoyConfig that gets the connections of a row.
pub(crate) fn named_listener(row: &PolicyListener) -> Option<&ListenerRef> {
    row.policy.rules.iter().filter_map(|rules| rules.listener.as_ref()).min()
}

impl<'a> Translation<'a> {
    pub(crate) fn new(secrets: &'a Snapshot<Secret>, settings: &'a Settings, unusable: &'a Unusable) -> Self {
        let (name, diverted, resources, assignments, refused, problems) = Default::default();
        Self {
            secrets,
            settings,
            unusable,
            name,
            diverted,
            resources,
            assignments,
            refused,
            problems,
            referenced_bytes: 0,
            checked: BTreeMap::new(),
            group: None,
        }
    }

    pub(crate) fn add_listener(&mut self, row: &PolicyListener, configs: &Configs) {
        self.name = format!("policy/{}", row.port);
        let [own_mark, mark] = (self.settings.marks)(row.direction, row.port);
        let source = filter("extensions.filters.listener.original_src.v3.OriginalSrc", json!({"mark": mark}));
        let mut listener = json!({
            // The statistics of all listeners of a direction add up, so they do not grow with the rules.
            "stat_prefix": row.direction.as_str(),
            "transparent": true,
            "socket_options": [{"level": SOL_SOCKET, "name": SO_MARK, "int_value": own_mark, "state": "STATE_PREBIND"}],
            "tcp_keepalive": clusters::keepalive(),
            // Before Linux 6.6 the datapath cannot hand a packet to a socket that shares its port.
            "enable_reuse_port": false,
            "connection_balance_config": {"exact_balance": {}},
            "per_connection_buffer_limit_bytes": clusters::BUFFER_BYTES,
        });
        // Only on an unspecified address does Envoy take a connection's own address for its destination. Otherwise it asks
        // netfilter, which names the address from before kube-proxy's translation.
        bind(&mut listener, self.settings.families, row.port);
        if named_listener(row).is_some_and(|named| self.add_named(named, configs, &listener)) {
            return;
        }
        let chains = self.chains(row);
        let inspector =
            chains.inspects_tls.then(|| filter("extensions.filters.listener.tls_inspector.v3.TlsInspector", json!({})));
        listener["listener_filters"] = [source].into_iter().chain(inspector).collect();
        // In some protocols the server speaks first.
        (listener["listener_filters_timeout"], listener["continue_on_listener_filters_timeout"]) =
            ("2s".into(), true.into());
        (listener["filter_chains"], listener["filter_chain_matcher"]) = (chains.all.into(), chains.matcher);
        self.resources.push(Resource::new(Kind::Listener, &self.name, listener));
    }

    /// Adds a copy of the listener that a rule names, with the fields of `socket`. Returns whether there is such a listener.
    fn add_named(&mut self, named: &ListenerRef, configs: &Configs, socket: &Value) -> bool {
        let Some(config) = configs.by_name.get(&named.config).filter(|it| it.listeners.contains(&named.name)) else {
            self.problems.push(format!("this node has no {} with a listener {}", named.config, named.name));
            return false;
        };
        let mark = self.settings.upstream_marks[1];
        self.referenced_bytes += config.memory;
        self.add_instance(
            &config::Instance { config, ips: &configs.ips, mark, keeps_source: true, ports_of_pods: None },
            |name, listener| {
                let Some(fields) = listener.as_object_mut().filter(|_| name == named.name) else { return false };
                fields.extend(config::fields_of(socket.clone()));
                let source = filter("extensions.filters.listener.original_src.v3.OriginalSrc", json!({"mark": mark}));
                config::list(fields, "listener_filters").insert(0, source);
                true
            },
        );
        true
    }
}

fn bind(listener: &mut Value, families: Families, port: u16) {
    let all = [
        families.ipv4.then_some(IpAddr::from(Ipv4Addr::UNSPECIFIED)),
        families.ipv6.then_some(Ipv6Addr::UNSPECIFIED.into()),
    ];
    let mut all = all.into_iter().flatten().map(|ip| json!({"socket_address": {"address": ip, "port_value": port}}));
    listener["address"] = all.next().into();
    listener["additional_addresses"] = all.map(|address| json!({"address": address})).collect();
}

/// Envoy finds an extension by its type. The name is for people.
fn filter(message: &str, config: Value) -> Value {
    json!({"name": message.rsplit('.').next(), "typed_config": typed(message, config)})
}

fn router() -> Value {
    filter("extensions.filters.http.router.v3.Router", json!({"suppress_envoy_headers": true}))
}
