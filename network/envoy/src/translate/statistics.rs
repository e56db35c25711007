//! Keeps requests from naming statistics, which Envoy never frees. A namespace's filters and clients could send any number of names.

use serde_json::{Value, json};
use xds::Fields;

use super::config::list;
use super::filter;

const NAME: &str = "causeway.statistics";
/// The filters that take a name from a header, by the end of their type.
const READERS: [(&str, &str); 2] =
    [(".Router", "x-envoy-upstream-alt-stat-name"), (".HTTPFault", "x-envoy-downstream-service-cluster")];

/// Takes any message of an object.
pub(super) fn remove_naming_headers(message: &str, fields: &mut Fields) {
    // A route could turn the filter off by its name.
    if let Some(Value::Object(by_filter)) = fields.get_mut("typed_per_filter_config") {
        by_filter.remove(NAME);
    }
    if message == "HttpConnectionManager" {
        let filters = list(fields, "http_filters");
        *filters = filters.drain(..).flat_map(|it| [removal_before(&it), Some(it)]).flatten().collect();
    }
}

fn removal_before(reader: &Value) -> Option<Value> {
    let kind = reader["typed_config"]["@type"].as_str()?;
    let (_, header) = READERS.iter().find(|(end, _)| kind.ends_with(end))?;
    let mutations = json!({"mutations": {"request_mutations": [{"remove": header}]}});
    let mut removal = filter("extensions.filters.http.header_mutation.v3.HeaderMutation", mutations);
    removal["name"] = NAME.into();
    Some(removal)
}
