//! Turns a row of `policy-listeners` into Envoy's resources. It does no I/O.

mod chains;
mod clusters;
mod routes;
mod tls;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use model::{Direction, Families};
use serde_json::{Value, json};
use statedb::Snapshot;
use tables::{PolicyListener, Secret};

pub(crate) use self::routes::closed as closed_routes;
use crate::bootstrap::ADMIN;
use crate::resource::{Kind, Resource, typed};

const SOL_SOCKET: i64 = 1;
const SO_MARK: i64 = 36;
const MANAGER: &str = "extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";

/// What all listeners of a node have in common.
#[derive(Debug, Clone)]
pub struct Settings {
    pub families: Families,
    /// The marks by which the datapath knows a listener, and its connections to servers.
    pub marks: fn(Direction, u16) -> [u32; 2],
    pub normalizes_paths: bool,
    /// Whether denied requests pass all the same.
    pub audit: bool,
    /// Whether requests are reported to the agent.
    pub logs: bool,
    /// 0 for none.
    pub metrics_port: u16,
}

/// The resources of one listener.
pub(crate) struct Translation<'a> {
    row: &'a PolicyListener,
    secrets: &'a Snapshot<Secret>,
    settings: &'a Settings,
    /// The names of its other resources begin with it.
    name: String,
    pub(crate) resources: Vec<Resource>,
    /// Why rules were left out.
    pub(crate) problems: Vec<String>,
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

pub(crate) fn listener<'a>(
    row: &'a PolicyListener,
    secrets: &'a Snapshot<Secret>,
    settings: &'a Settings,
) -> Translation<'a> {
    let name = format!("policy/{}", row.port);
    let mut made =
        Translation { row, secrets, settings, name: name.clone(), resources: Vec::new(), problems: Vec::new() };
    let chains = made.chains();
    let [own_mark, mark] = (settings.marks)(row.direction, row.port);
    let mut filters = vec![filter("extensions.filters.listener.original_src.v3.OriginalSrc", json!({"mark": mark}))];
    filters.extend(
        chains.inspects_tls.then(|| filter("extensions.filters.listener.tls_inspector.v3.TlsInspector", json!({}))),
    );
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
        "listener_filters": filters,
        // In some protocols the server speaks first.
        "listener_filters_timeout": "2s",
        "continue_on_listener_filters_timeout": true,
        "filter_chains": chains.all,
        "filter_chain_matcher": chains.matcher,
    });
    // Only on an unspecified address does Envoy take a connection's own address for its destination. Otherwise it asks
    // netfilter, which names the address from before kube-proxy's translation.
    bind(&mut listener, settings.families, row.port);
    made.resources.push(Resource::new(Kind::Listener, &name, listener));
    made.problems.dedup();
    made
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
