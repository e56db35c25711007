//! Keeps requests from naming statistics, which Envoy never frees. A namespace's filters and clients could send any number of names.

use serde_json::{Value, json};
use xds::Fields;

use super::config::list;
use super::filter;

const NAME: &str = "causeway.statistics";
/// Every router reads it, also that of a mirror or of a call for authorisation.
const FOR_ROUTERS: &str = "x-envoy-upstream-alt-stat-name";
/// The filters that take a name from a header or pass it on, by the end of their type.
const READERS: [(&str, &str); 3] =
    [(".Router", FOR_ROUTERS), (".ExtAuthz", FOR_ROUTERS), (".HTTPFault", "x-envoy-downstream-service-cluster")];
/// Filters that set no header for the router, by the end of their type.
const INERT: [&str; 4] = [".Cors", ".GrpcWeb", ".grpc_stats.v3.FilterConfig", ".Router"];

/// Takes any message of an object.
pub(super) fn remove_naming_headers(message: &str, fields: &mut Fields) {
    // A route could turn the filter off by its name.
    if let Some(Value::Object(by_filter)) = fields.get_mut("typed_per_filter_config") {
        by_filter.remove(NAME);
    }
    let is_harmless = |header: &Value| !header["key"].as_str().is_some_and(|key| key.eq_ignore_ascii_case(FOR_ROUTERS));
    match message {
        "HttpConnectionManager" if can_bring_a_name(fields) => {
            let filters = list(fields, "http_filters");
            *filters = filters.drain(..).flat_map(|it| [removal_before(&it), Some(it)]).flatten().collect();
        }
        "RouteAction.RequestMirrorPolicy" => {
            list(fields, "request_headers_mutations").push(json!({"remove": FOR_ROUTERS}))
        }
        "AuthorizationRequest" => list(fields, "headers_to_add").retain(is_harmless),
        "GrpcService" => list(fields, "initial_metadata").retain(is_harmless),
        _ => {}
    }
}

/// Envoy itself removes the router's header unless the client is internal.
/// A needless filter would end the open connections of Ingresses and Gateways when the defaults change.
fn can_bring_a_name(manager: &mut Fields) -> bool {
    let is_inert = |filter: &Value| {
        let kind = filter["typed_config"]["@type"].as_str().unwrap_or_default();
        INERT.iter().any(|end| kind.ends_with(end))
    };
    manager.contains_key("internal_address_config") || !list(manager, "http_filters").iter().all(is_inert)
}

fn removal_before(reader: &Value) -> Option<Value> {
    let kind = reader["typed_config"]["@type"].as_str()?;
    let (_, header) = READERS.iter().find(|(end, _)| kind.ends_with(end))?;
    let mutations = json!({"mutations": {"request_mutations": [{"remove": header}]}});
    let mut removal = filter("extensions.filters.http.header_mutation.v3.HeaderMutation", mutations);
    removal["name"] = NAME.into();
    Some(removal)
}
