//! Tables of routes, as Envoy has them.

use std::time::Duration;

use model::PathMatch;
use serde_json::{Value, json};
use xds::{Kind, typed};

use super::clusters::Used;
use crate::listener::{
    Action, Changes, Comparison, Condition, Cors, Handling, Match, NewPath, Redirect, Route, RouteTable, Settings,
    Weighted,
};

const MILLION: u64 = 1_000_000;

pub(super) fn table(table: &RouteTable, settings: &Settings, used: &mut Used) -> Value {
    let domain = |host: &Option<String>| host.clone().unwrap_or("*".to_owned());
    let mut hosts = Vec::new();
    for (host, groups) in &table.hosts {
        let aliases = host.as_ref().and_then(|host| table.aliases.get(host)).into_iter().flatten().cloned();
        let mut domains: Vec<String> = [domain(host)].into_iter().chain(aliases).collect();
        // Envoy could strip the dot, but to turn that on would end the listener's connections.
        if settings.ignores_host_dot && host.is_some() {
            domains.extend(Vec::from_iter(domains.iter().map(|name| format!("{name}."))));
        }
        let mut made = json!({"name": domain(host), "domains": domains});
        made["routes"] = groups.iter().flat_map(|group| group.iter()).flat_map(|it| route(it, used)).collect();
        hosts.push(made);
    }
    if !table.misdirected.is_empty() {
        let routes = json!([{"match": {"prefix": "/"}, "direct_response": {"status": 421}}]);
        let domains: Vec<_> = table.misdirected.iter().map(domain).collect();
        hosts.push(json!({"name": "misdirected", "domains": domains, "routes": routes}));
    }
    let mut made = json!({"@type": Kind::Routes.url(), "name": table.name, "ignore_port_in_host_matching": true});
    made["virtual_hosts"] = hosts.into();
    made
}

/// One route, and before it one for the shares that fail.
pub(super) fn route(route: &Route, used: &mut Used) -> Vec<Value> {
    let (handling, path, mut all) = (&*route.handling, &route.matches.path, Vec::new());
    let mut made = json!({"match": condition(&route.matches)});
    match &route.action {
        Action::ToHttps => made["redirect"] = json!({"https_redirect": true}),
        Action::Respond(status) => made["direct_response"] = json!({"status": status}),
        Action::Redirect(to) => made["redirect"] = redirect(to, path),
        Action::Forward { backends, mirrors, failure } => {
            let (served, failing): (Vec<_>, Vec<_>) = backends.iter().partition(|it| it.cluster.is_some());
            let sum = |all: &[&Weighted]| all.iter().map(|it| u64::from(it.weight)).sum::<u64>();
            if !failing.is_empty() {
                let mut share = json!({"match": made["match"], "direct_response": {"status": failure}});
                share["match"]["runtime_fraction"] = fraction(sum(&failing) * MILLION / (sum(&failing) + sum(&served)));
                all.push(share);
            }
            let mut action = forward(handling.timeout);
            choose(&mut action, &served, used);
            add_retries(&mut action, handling);
            handling.changes.host.iter().for_each(|host| action["host_rewrite_literal"] = host.as_str().into());
            handling.path.iter().for_each(|new| rewrite(&mut action, path, new));
            if !mirrors.is_empty() {
                let mirror = |(cluster, share): &(_, u32)| {
                    let (cluster, share) = (used.cluster(Some(cluster)), fraction((*share).into()));
                    json!({"cluster": cluster, "runtime_fraction": share, "disable_shadow_host_suffix_append": true})
                };
                action["request_mirror_policies"] = mirrors.iter().map(mirror).collect();
            }
            made["route"] = action;
        }
    }
    change_headers(&mut made, &handling.changes);
    handling.cors.iter().for_each(|it| made["typed_per_filter_config"]["envoy.filters.http.cors"] = cors(it));
    all.push(made);
    all
}

/// An action that still lacks its cluster.
pub(crate) fn forward(timeout: Duration) -> Value {
    match timeout.is_zero() {
        // It also turns off Envoy's default of 15 s for an answer.
        true => json!({"max_stream_duration": {"max_stream_duration": "0s"}}),
        false => json!({"timeout": seconds(timeout)}),
    }
}

/// An expression for exactly this text.
fn escape(text: &str) -> String {
    let letter = |it: char| if r"\.+*?()|[]{}^$".contains(it) { format!(r"\{it}") } else { it.to_string() };
    text.chars().map(letter).collect()
}

fn condition(matches: &Match) -> Value {
    let mut made = match &matches.path {
        PathMatch::Exact(path) => json!({"path": path}),
        PathMatch::Expression(pattern) => json!({"safe_regex": {"regex": pattern.as_str()}}),
        PathMatch::Prefix(path) if path.is_empty() => json!({"prefix": "/"}),
        PathMatch::Prefix(path) => json!({"path_separated_prefix": path}),
    };
    let one = |Condition { name, value }: &Condition| {
        let value = match value {
            Comparison::Exact(text) => json!({"exact": text}),
            Comparison::Prefix(text) => json!({"prefix": text}),
            Comparison::Expression(pattern) => json!({"safe_regex": {"regex": pattern.as_str()}}),
        };
        json!({"name": name, "string_match": value})
    };
    for (field, all) in [("headers", &matches.headers), ("query_parameters", &matches.query)] {
        (!all.is_empty()).then(|| made[field] = all.iter().map(one).collect());
    }
    matches.only_grpc.then(|| made["grpc"] = json!({}));
    made
}

fn choose(action: &mut Value, backends: &[&Weighted], used: &mut Used) {
    match backends {
        [only] if only.changes == Changes::default() => action["cluster"] = used.cluster(only.cluster.as_ref()).into(),
        _ => {
            let share = |it: &&Weighted| {
                let mut share = json!({"name": used.cluster(it.cluster.as_ref()), "weight": it.weight});
                change_headers(&mut share, &it.changes);
                it.changes.host.iter().for_each(|host| share["host_rewrite_literal"] = host.as_str().into());
                share
            };
            action["weighted_clusters"]["clusters"] = backends.iter().map(share).collect();
        }
    }
}

fn add_retries(action: &mut Value, handling: &Handling) {
    if let Some(retry) = &handling.retry {
        let extension = |name: &str, message: &str, fields| {
            let config = typed(&format!("extensions.retry.{name}.v3.{message}"), fields);
            json!({"name": format!("envoy.retry.{name}"), "typed_config": config})
        };
        action["retry_policy"] = json!({
            "retry_on": "connect-failure,refused-stream,reset,retriable-status-codes",
            "num_retries": retry.count, "retriable_status_codes": retry.statuses,
            "retry_host_predicate": [extension("host.previous_hosts", "PreviousHostsPredicate", json!({}))],
            "host_selection_retry_max_attempts": 5,
            // The second priority has the backends that a global Service does not prefer.
            "retry_priority": extension("priority.previous_priorities", "PreviousPrioritiesConfig", json!({"update_frequency": 1})),
        });
        if !retry.backoff.is_zero() {
            action["retry_policy"]["retry_back_off"] = json!({"base_interval": seconds(retry.backoff)});
        }
    }
    if !handling.attempt_timeout.is_zero() {
        action["retry_policy"]["per_try_timeout"] = seconds(handling.attempt_timeout).into();
    }
}

fn redirect(to: &Redirect, matched: &PathMatch) -> Value {
    let mut made = json!({"response_code": to.status});
    to.scheme.iter().for_each(|scheme| made["scheme_redirect"] = scheme.as_str().into());
    to.host.iter().for_each(|host| made["host_redirect"] = host.as_str().into());
    to.port.iter().for_each(|port| made["port_redirect"] = (*port).into());
    match &to.path {
        Some(NewPath::Whole(path)) => made["path_redirect"] = path.as_str().into(),
        Some(new) => rewrite(&mut made, matched, new),
        None => {}
    }
    made
}

fn rewrite(action: &mut Value, matched: &PathMatch, new: &NewPath) {
    let prefix = if let PathMatch::Prefix(prefix) = matched { prefix.as_str() } else { "" };
    let replace = |regex: String, by: &str| json!({"pattern": {"regex": regex}, "substitution": by});
    match new {
        NewPath::Whole(path) => action["regex_rewrite"] = replace("^.*$".to_owned(), path),
        NewPath::Prefix(new) if new.is_empty() => {
            action["regex_rewrite"] = replace(format!("^{}/*", escape(prefix)), "/");
        }
        NewPath::Prefix(new) if prefix.is_empty() => action["prefix_rewrite"] = format!("{new}/").into(),
        NewPath::Prefix(new) => action["prefix_rewrite"] = new.as_str().into(),
    }
}

fn change_headers(holder: &mut Value, changes: &Changes) {
    for (side, headers) in [("request", &changes.request), ("response", &changes.response)] {
        let option = |action: &'static str| move |(name, value): &(String, String)| json!({"header": {"key": name, "value": xds::literal_format(value)}, "append_action": action, "keep_empty_value": true});
        let set = headers.set.iter().map(option("OVERWRITE_IF_EXISTS_OR_ADD"));
        let added: Vec<_> = set.chain(headers.add.iter().map(option("APPEND_IF_EXISTS_OR_ADD"))).collect();
        (!added.is_empty()).then(|| holder[format!("{side}_headers_to_add")] = added.into());
        (!headers.remove.is_empty()).then(|| holder[format!("{side}_headers_to_remove")] = json!(headers.remove));
    }
}

fn cors(cors: &Cors) -> Value {
    let origin = |origin: &String| match origin != "*" && origin.contains('*') {
        true => json!({"safe_regex": {"regex": Vec::from_iter(origin.split('*').map(escape)).join("[^/:]+")}}),
        false => json!({"exact": origin}),
    };
    let policy = json!({
        "allow_origin_string_match": Vec::from_iter(cors.origins.iter().map(origin)),
        "allow_methods": cors.methods.join(", "), "allow_headers": cors.headers.join(", "), "expose_headers": cors.exposed.join(", "),
        "max_age": cors.max_age.to_string(), "allow_credentials": cors.allows_credentials, "forward_not_matching_preflights": false,
    });
    typed("extensions.filters.http.cors.v3.CorsPolicy", policy)
}

fn fraction(millionths: u64) -> Value {
    json!({"default_value": {"numerator": millionths, "denominator": "MILLION"}})
}

fn seconds(time: Duration) -> String {
    format!("{}.{:09}s", time.as_secs(), time.subsec_nanos())
}
