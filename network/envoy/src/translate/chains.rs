//! The filter chains of a listener: what becomes of a connection, by its first bytes.
//!
//! The first that fits counts: a rule that ends TLS for its name, one that only names it, then the rules without TLS. A chain is
//! named after its content, and Envoy closes the connections of one that is gone.

use model::{NamePattern, ProxyRules};
use serde_json::{Value, json};
use tables::PolicyListener;

use super::{MANAGER, Translation, clusters, filter, router};
use crate::access_log;
use crate::bootstrap::from_agent;
use crate::resource::digest;

/// Where routes find the name that the client has asked TLS for.
pub(super) const SERVER_NAME: &str = "causeway.server_name";
/// It has no filters, so Envoy closes its connections.
const CLOSED: &str = "closed";

pub(super) struct Chains {
    pub(super) all: Vec<Value>,
    pub(super) matcher: Value,
    pub(super) inspects_tls: bool,
}

impl Translation<'_> {
    pub(super) fn chains(&mut self, row: &PolicyListener) -> Chains {
        let (policy, is_open) = (&row.policy, self.is_open(row));
        let (mut secure, plain): (Vec<&ProxyRules>, Vec<_>) =
            policy.rules.iter().map(|it| &**it).filter(|it| it.listener.is_none()).partition(|it| it.is_for_tls());
        // Where all passes, names matter only for connections that would otherwise be read as HTTP.
        secure.retain(|rules| !is_open || rules.terminating.is_some() || !plain.is_empty());
        secure.sort_by_key(|rules| (rules.terminating.is_none(), rules.server_names.is_empty()));
        let mut all = vec![json!({"name": CLOSED})];
        let mut add = |mut chain: Value, of: &str| {
            let name = digest(format!("{chain}{of}"));
            chain["name"] = name.clone().into();
            all.extend(Some(chain).filter(|chain| !all.contains(chain)));
            name
        };
        // Whoever connects to the listener's own port would make Envoy connect to itself.
        let mut choices = vec![choice("DestinationPortInput", json!({"exact": row.port.to_string()}), CLOSED)];
        for rules in &secure {
            let chain = self.secure_chain(row, rules, &secure);
            let mut name = |of: &str| chain.clone().map_or(CLOSED.to_owned(), |chain| add(chain, of));
            if rules.server_names.is_empty() {
                choices.push(choice("TransportProtocolInput", json!({"exact": "tls"}), &name("")));
            }
            for pattern in &rules.server_names {
                let expression = json!({"safe_regex": {"google_re2": {}, "regex": pattern.expression()}});
                choices.push(choice("ServerNameInput", expression, &name(pattern.as_str())));
            }
        }
        let others = self.plain_chain(row, &plain).map_or(CLOSED.to_owned(), |chain| add(chain, ""));
        let matcher = json!({"matcher_list": {"matchers": choices}, "on_no_match": action(&others)});
        Chains { all, matcher, inspects_tls: !secure.is_empty() }
    }

    /// Whether no connection is closed, and no request denied.
    fn is_open(&self, row: &PolicyListener) -> bool {
        row.policy.is_open || self.settings.audit
    }

    /// `None` if a Secret is missing. All rules for TLS count in it, each for its names.
    fn secure_chain(&mut self, row: &PolicyListener, rules: &ProxyRules, all: &[&ProxyRules]) -> Option<Value> {
        let cluster = self.cluster(rules.originating.as_ref())?;
        let mut state = vec![destination(), state(SERVER_NAME, Some("envoy.string"), "%REQUESTED_SERVER_NAME%")];
        if rules.originating.is_some() && rules.http.is_empty() {
            let keys = ["envoy.network.upstream_server_name", "envoy.network.upstream_subject_alt_names"];
            state.extend(keys.map(|key| self::state(key, None, "%REQUESTED_SERVER_NAME%")));
        }
        // A server without TLS may not speak HTTP/2.
        let offers_http2 = rules.originating.is_some() && !rules.http.is_empty();
        let socket = match &rules.terminating {
            Some(tls) => Some(self.terminating(tls, offers_http2)?),
            None => None,
        };
        let last = match rules.http.is_empty() {
            true => Self::tcp_proxy(row, &cluster),
            false => {
                let name = format!("{}/tls/{}", self.name, digest(&cluster));
                self.add_routes(
                    row,
                    &name,
                    &all.iter().map(|rules| (*rules, cluster.clone())).collect::<Vec<_>>(),
                    &cluster,
                );
                self.http_manager(row, &name)
            }
        };
        Some(json!({"transport_socket": socket, "filters": [set_state(&state), last]}))
    }

    fn plain_chain(&mut self, row: &PolicyListener, all: &[&ProxyRules]) -> Option<Value> {
        let usable: Vec<_> =
            all.iter().filter_map(|rules| Some((*rules, self.cluster(rules.originating.as_ref())?))).collect();
        // What was to get TLS never leaves without it.
        let open = (self.is_open(row) && all.is_empty()).then(|| clusters::PLAIN.to_owned());
        let cluster = usable.first().map(|(_, cluster)| cluster.clone()).or(open)?;
        let last = if usable.iter().all(|(rules, _)| rules.http.is_empty()) {
            Self::tcp_proxy(row, &cluster)
        } else {
            let name = format!("{}/http", self.name);
            self.add_routes(row, &name, &usable, &cluster);
            self.http_manager(row, &name)
        };
        Some(json!({"filters": [set_destination(), last]}))
    }

    fn tcp_proxy(row: &PolicyListener, cluster: &str) -> Value {
        let config = json!({"stat_prefix": row.direction.as_str(), "cluster": cluster, "idle_timeout": "0s"});
        filter("extensions.filters.network.tcp_proxy.v3.TcpProxy", config)
    }

    /// It changes as little as Envoy lets it, and ends nothing that client and server keep open.
    fn http_manager(&self, row: &PolicyListener, routes: &str) -> Value {
        let normalizes = self.settings.normalizes_paths;
        let config = json!({
            "stat_prefix": row.direction.as_str(),
            "rds": {"route_config_name": routes, "config_source": from_agent()},
            "http_filters": [router()],
            "access_log": Vec::from_iter(self.settings.logs.then(|| access_log::config(row.direction))),
            "normalize_path": normalizes,
            "merge_slashes": normalizes,
            "path_with_escaped_slashes_action": if normalizes { "UNESCAPE_AND_REDIRECT" } else { "KEEP_UNCHANGED" },
            "upgrade_configs": [{"upgrade_type": "websocket"}, {"upgrade_type": "CONNECT"}],
            "http_protocol_options": {"accept_http_10": true, "default_host_for_http_10": "unknown", "enable_trailers": true},
            "common_http_protocol_options": {"idle_timeout": "0s"},
            "stream_idle_timeout": "0s",
            "generate_request_id": false,
            "skip_xff_append": true,
            "server_header_transformation": "PASS_THROUGH",
        });
        filter(MANAGER, config)
    }
}

/// A condition for the routes of a rule with server names.
pub(super) fn server_name_is(patterns: &[NamePattern]) -> Value {
    let expressions: Vec<_> = patterns.iter().map(|pattern| format!("(?:{})", pattern.expression())).collect();
    json!({"key": SERVER_NAME, "string_match": {"safe_regex": {"regex": expressions.join("|")}}})
}

fn choice(input: &str, value: Value, chain: &str) -> Value {
    let input = filter(&format!("extensions.matching.common_inputs.network.v3.{input}"), json!({}));
    json!({"predicate": {"single_predicate": {"input": input, "value_match": value}}, "on_match": action(chain)})
}

fn action(chain: &str) -> Value {
    json!({"action": {"name": chain, "typed_config": {"@type": "type.googleapis.com/google.protobuf.StringValue", "value": chain}}})
}

/// Makes clusters of the type ORIGINAL_DST connect to the address that the client has asked for.
pub(super) fn set_destination() -> Value {
    set_state(&[destination()])
}

fn destination() -> Value {
    state("envoy.network.transport_socket.original_dst_address", None, "%DOWNSTREAM_LOCAL_ADDRESS%")
}

fn state(key: &str, factory: Option<&str>, format: &str) -> Value {
    let text = json!({"text_format_source": {"inline_string": format}, "omit_empty_values": true});
    json!({"object_key": key, "factory_key": factory, "format_string": text, "skip_if_empty": true})
}

fn set_state(values: &[Value]) -> Value {
    filter("extensions.filters.network.set_filter_state.v3.Config", json!({"on_new_connection": values}))
}
