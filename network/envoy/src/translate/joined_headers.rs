//! Makes routes judge a repeated header by all its values, joined by commas.
//!
//! In a list of routes, one line of a header is enough to match, and the server may read another. Envoy's matchers get the joined
//! value, so the conditions move there.

use serde_json::{Value, json};

use super::filter;
use crate::resource::typed;

/// Matches any bytes.
const ANYTHING: &str = r"\C*";

/// A virtual host with these routes, of which the first that matches counts.
pub(super) fn virtual_host(routes: Vec<Value>) -> Value {
    let mut host = json!({"name": "all", "domains": ["*"]});
    if !routes.iter().any(compares_a_value) {
        host["routes"] = routes.into();
        return host;
    }
    let mut matchers: Vec<Value> = Vec::new();
    let mut unconditional = Vec::new();
    for mut route in routes {
        let Some(predicate) = take_conditions(&mut route) else {
            unconditional.push(route);
            continue;
        };
        if !unconditional.is_empty() {
            break;
        }
        // The same for the method CONNECT, which only the route itself can tell.
        match matchers.last_mut().filter(|last| last["predicate"] == predicate) {
            Some(last) => routes_of(&mut last["on_match"]).push(route),
            None => matchers.push(json!({"predicate": predicate, "on_match": action(vec![route])})),
        }
    }
    host["matcher"] = json!({"on_no_match": action(unconditional)});
    if !matchers.is_empty() {
        host["matcher"]["matcher_list"] = json!({"matchers": matchers});
    }
    host
}

fn compares_a_value(route: &Value) -> bool {
    let mut headers = route["match"]["headers"].as_array().into_iter().flatten();
    headers.any(|header| header["string_match"]["exact"].is_string())
}

/// `None` if the route has none.
fn take_conditions(route: &mut Value) -> Option<Value> {
    let conditions = route["match"].as_object_mut()?;
    let mut take =
        |field| conditions.remove(field).and_then(|list| serde_json::from_value(list).ok()).unwrap_or_default();
    let (headers, states): (Vec<Value>, Vec<Value>) = (take("headers"), take("filter_state"));
    let of_header = |header: Value| {
        let input = filter("type.matcher.v3.HttpRequestHeaderMatchInput", json!({"header_name": header["name"]}));
        predicate(input, &header["string_match"])
    };
    let of_state = |state: Value| {
        let input =
            filter("extensions.matching.common_inputs.network.v3.FilterStateInput", json!({"key": state["key"]}));
        predicate(input, &state["string_match"])
    };
    let mut all: Vec<Value> = headers.into_iter().map(of_header).chain(states.into_iter().map(of_state)).collect();
    if all.len() > 1 { Some(json!({"and_matcher": {"predicate": all}})) } else { all.pop() }
}

/// Without a comparison, the input must only be there.
fn predicate(input: Value, comparison: &Value) -> Value {
    let value_match = match comparison["exact"].as_str() {
        Some(text) => json!({"exact": text}),
        None => {
            let expression = comparison["safe_regex"]["regex"].as_str().unwrap_or(ANYTHING);
            json!({"safe_regex": {"google_re2": {}, "regex": expression}})
        }
    };
    json!({"single_predicate": {"input": input, "value_match": value_match}})
}

fn action(routes: Vec<Value>) -> Value {
    json!({"action": {"name": "routes", "typed_config": typed("config.route.v3.RouteList", json!({"routes": routes}))}})
}

fn routes_of(on_match: &mut Value) -> &mut Vec<Value> {
    on_match["action"]["typed_config"]["routes"].as_array_mut().expect("`action` has made it")
}
