//! HTTP rules as routes. The first that matches passes the request on, and the last one denies it.

use model::{HeaderMatch, HttpRule, Mismatch, ProxyRules};
use serde_json::{Value, json};
use tables::PolicyListener;

use super::{Translation, chains, joined_headers};
use crate::access_log::{ALLOWED, AUDITED, DENIED};
use crate::resource::{Kind, Resource};

/// Limit of the routes of one listener, in instructions of their expressions; and what a route counts without those. All pods of
/// the node wait while Envoy compiles them.
const MAX_SIZE: usize = 250_000;
const ROUTE_SIZE: usize = 50;
const TOO_LARGE: &str = "they are too large for Envoy, so none applies: use fewer, or smaller expressions";

/// A header of a rule, with the value that it asks for.
type Header<'a> = (&'a HeaderMatch, Option<String>);

/// Routes that deny every request.
pub(crate) fn closed(name: &str) -> Resource {
    resource(name, with_connect(denial()).into())
}

impl Translation<'_> {
    /// Each rule has its cluster. What passes without a rule goes to `others`.
    pub(super) fn add_routes(&mut self, row: &PolicyListener, name: &str, all: &[(&ProxyRules, String)], others: &str) {
        if self.resources.iter().any(|known| known.key.1 == name) {
            return;
        }
        let any = [HttpRule::default()];
        let each = all.iter().flat_map(|of @ (rules, _)| {
            if rules.http.is_empty() { &any[..] } else { &rules.http }.iter().map(move |rule| (rule, of))
        });
        // Only one route changes a request. It should not be hidden by one that merely allows it.
        let mut each: Vec<_> = each.collect();
        let only_allows = |rule: &HttpRule| rule.headers.iter().all(|header| header.mismatch == Mismatch::Fail);
        each.sort_by_key(|(rule, _)| (only_allows(rule), rule.path.is_some()));
        let is_strict = self.settings.normalizes_paths && !row.policy.is_open && !self.settings.audit;
        let mut before_paths = is_strict.then(hidden_dot_segment);
        let (mut routes, mut total) = (Vec::new(), 0_usize);
        for (rule, (rules, cluster)) in each {
            total = total.saturating_add(size(rule));
            if total > MAX_SIZE {
                self.problems.push(TOO_LARGE.to_owned());
                routes.clear();
                break;
            }
            routes.extend(before_paths.take_if(|_| rule.path.is_some()));
            for mut route in self.routes_of(rule, cluster).unwrap_or_default() {
                if !rules.server_names.is_empty() {
                    route["match"]["filter_state"] = json!([chains::server_name_is(&rules.server_names)]);
                }
                // A CONNECT has no path.
                routes.extend(with_connect(route).into_iter().take(if rule.path.is_some() { 1 } else { 2 }));
            }
        }
        routes.extend(with_connect(match (row.policy.is_open, self.settings.audit) {
            (true, _) => forward(ALLOWED, Vec::new(), others),
            (false, true) => forward(AUDITED, Vec::new(), others),
            (false, false) => denial(),
        }));
        self.resources.push(resource(name, routes));
    }

    /// A route for each combination of the headers that have an action; `None` if no request can match.
    fn routes_of(&mut self, rule: &HttpRule, cluster: &str) -> Option<Vec<Value>> {
        let parts = [(":method", &rule.method), (":path", &rule.path), (":authority", &rule.host)];
        let expression = |(name, pattern): &(&str, &Option<model::HttpPattern>)| {
            Some(json!({"name": name, "string_match": {"safe_regex": {"regex": pattern.as_ref()?.as_str()}}}))
        };
        let mut secret_bytes = 0;
        let (mut required, mut actions): (Vec<_>, Vec<Header<'_>>) =
            (parts.iter().filter_map(expression).collect(), Vec::new());
        for header in &rule.headers {
            let value =
                header.secret.as_ref().and_then(|name| self.header_value(name)).or_else(|| header.value.clone());
            let is_text = |text: &str| !text.contains(['\r', '\n', '\0']);
            if (header.secret.is_some() && value.is_none()) || header.name.is_empty() || !is_text(&header.name) {
                return None;
            }
            secret_bytes += header.secret.as_ref().and(value.as_ref()).map_or(0, String::len);
            match header.mismatch {
                Mismatch::Fail => required.push(condition(&(header, value))),
                _ => actions.push((header, value)),
            }
        }
        self.referenced_bytes += (secret_bytes * xds::PER_BYTE_OF_JSON) << actions.len();
        // A request matches the route of the headers that it has, and those of fewer.
        let mut combinations: Vec<usize> = (0..1 << actions.len()).collect();
        combinations.sort_by_key(|differing| differing.count_ones());
        let route = |differing: usize| {
            let of = |differs| {
                actions.iter().enumerate().filter(move |(at, _)| (differing >> at & 1 == 1) == differs).map(|it| it.1)
            };
            let name = of(true).fold(ALLOWED.to_owned(), |name, (header, _)| format!("{name} {}", header.name));
            let mut route = forward(&name, required.iter().cloned().chain(of(false).map(condition)).collect(), cluster);
            let deleted = of(true).filter(|(header, _)| header.mismatch == Mismatch::Delete);
            route["request_headers_to_remove"] = deleted.map(|(header, _)| header.name.as_str()).collect();
            route["request_headers_to_add"] = of(true).filter_map(addition).collect();
            route
        };
        Some(combinations.into_iter().map(route).collect())
    }
}

fn size(rule: &HttpRule) -> usize {
    let expressions = [&rule.method, &rule.path, &rule.host].into_iter().flatten().map(model::HttpPattern::size);
    let actions = rule.headers.iter().filter(|header| header.mismatch != Mismatch::Fail).count();
    expressions.fold(ROUTE_SIZE, usize::saturating_add).saturating_mul(1 << actions)
}

fn condition((header, value): &Header<'_>) -> Value {
    let name = if header.name.eq_ignore_ascii_case("host") { ":authority" } else { &header.name };
    match value {
        Some(value) => json!({"name": name, "string_match": {"exact": value}}),
        None => json!({"name": name, "present_match": true}),
    }
}

fn addition((header, value): &Header<'_>) -> Option<Value> {
    let action = match header.mismatch {
        Mismatch::Add => "APPEND_IF_EXISTS_OR_ADD",
        Mismatch::Replace => "OVERWRITE_IF_EXISTS_OR_ADD",
        _ => return None,
    };
    let value = xds::literal_format(value.as_deref().unwrap_or_default());
    Some(json!({"header": {"key": header.name, "value": value}, "append_action": action, "keep_empty_value": true}))
}

fn forward(name: &str, headers: Vec<Value>, cluster: &str) -> Value {
    json!({"name": name, "match": {"prefix": "/", "headers": headers}, "route": {"cluster": cluster, "timeout": "0s"}})
}

fn denial() -> Value {
    json!({"name": DENIED, "match": {"prefix": "/"}, "direct_response": {"status": 403, "body": {"inline_string": "Access denied\r\n"}}})
}

/// Envoy resolves `..;` before it decodes, so it makes one of `%2e%2e;`, which some servers then resolve.
fn hidden_dot_segment() -> Value {
    let mut route = denial();
    route["match"]["headers"] =
        json!([{"name": ":path", "string_match": {"safe_regex": {"regex": r"[^?]*/\.\.?;\C*"}}}]);
    route
}

/// A route, and the same for the method CONNECT.
fn with_connect(route: Value) -> [Value; 2] {
    let mut connect = route.clone();
    if let Some(fields) = connect["match"].as_object_mut() {
        fields.remove("prefix");
        fields.insert("connect_matcher".to_owned(), json!({}));
    }
    [route, connect]
}

fn resource(name: &str, routes: Vec<Value>) -> Resource {
    Resource::new(Kind::Routes, name, json!({"virtual_hosts": [joined_headers::virtual_host(routes)]}))
}
