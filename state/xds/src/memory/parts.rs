//! What the parts of a listener or of a route table take of Envoy's memory beyond their text, as measured with Envoy 1.40.

use serde_json::Value;

use super::{copies, items};

pub const PER_ROUTE: usize = 1536;
/// With the route that the agent adds for hidden dot segments.
pub const PER_HOST: usize = 6 << 10;
const CHAIN: usize = 1024;
const MANAGER: usize = 5 << 10;
const EXTENSION: usize = 2560;
/// A weighted cluster or a mirror.
const SHARE: usize = 300;
/// Any other entry of a list.
const ENTRY: usize = 64;
/// Each sign of a format's command.
const PERCENT_SIGN: usize = 64;
/// Each host and route has its own list of the mirrors that it inherits.
const INHERITED_MIRROR: usize = 18;
/// Envoy builds a tree with a leaf for each combination of these lists.
const MATCHED: [&str; 5] =
    ["prefix_ranges", "server_names", "application_protocols", "direct_source_prefix_ranges", "source_prefix_ranges"];
const COMBINATION: usize = 1400;

/// In bytes.
pub fn memory_of_parts(value: &Value) -> usize {
    match value {
        Value::String(text) => PERCENT_SIGN * text.matches('%').count(),
        Value::Array(entries) => sum(entries.iter().map(memory_of_parts)),
        Value::Object(fields) => {
            let of_field = |(name, inner): (&String, &Value)| price(name, inner).saturating_add(memory_of_parts(inner));
            sum(fields.iter().map(of_field).chain([inherited_mirrors(value), copies::of_verifiers(value)]))
        }
        _ => 0,
    }
}

fn price(field: &str, value: &Value) -> usize {
    let each = match field {
        "filter_chain_match" => return combinations(value),
        "typed_config" => return EXTENSION,
        "rds" | "route_config" => return MANAGER,
        "routes" => PER_ROUTE,
        "virtual_hosts" => PER_HOST,
        "filter_chains" => CHAIN,
        "clusters" | "request_mirror_policies" => SHARE,
        _ => ENTRY,
    };
    each * items(value).count()
}

fn combinations(matched: &Value) -> usize {
    let each = COMBINATION + ENTRY * items(&matched["source_ports"]).count();
    MATCHED.iter().map(|list| items(&matched[list]).count().max(1)).fold(each, usize::saturating_mul)
}

/// Of a table or of a host.
fn inherited_mirrors(holder: &Value) -> usize {
    let mirrors = items(&holder["request_mirror_policies"]).count();
    let routes = |host: &Value| items(&host["routes"]).count();
    let heirs = routes(holder) + items(&holder["virtual_hosts"]).map(|host| 1 + routes(host)).sum::<usize>();
    INHERITED_MIRROR * mirrors * heirs
}

fn sum(all: impl Iterator<Item = usize>) -> usize {
    all.fold(0, usize::saturating_add)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::PER_BYTE_OF_JSON;

    #[test]
    fn each_shape_costs_about_what_envoy_has_taken_for_it() {
        let many = |count: usize, one: &dyn Fn(usize) -> Value| Value::from_iter((0..count).map(one));
        let routes = many(2000, &|at| json!({"match": {"prefix": format!("/{at}")}, "route": {"cluster": "c"}}));
        let mirrors = many(1000, &|_| json!({"cluster": "c"}));
        let names = |count| many(count, &|at| at.to_string().into());
        let ranges = many(100, &|at| json!({"address_prefix": format!("10.0.0.{at}"), "prefix_len": 32}));
        let hosts = many(2000, &|at| json!({"name": "a", "domains": [at.to_string()]}));
        let commands = many(100, &|_| json!({"header": {"key": "a", "value": "%PROTOCOL%a".repeat(500)}}));
        for (kibibytes, shape) in [
            (3649, json!({"routes": routes})),
            (12_500, json!({"virtual_hosts": hosts})),
            (36_002, json!({"routes": routes, "request_mirror_policies": mirrors})),
            (7233, json!({"filter_chain_match": {"server_names": names(5000)}})),
            (6632, json!({"filter_chain_match": {"server_names": names(50), "prefix_ranges": ranges}})),
            (11_775, json!({"request_headers_to_add": commands})),
        ] {
            let estimate = (memory_of_parts(&shape) + PER_BYTE_OF_JSON * shape.to_string().len()) >> 10;
            assert!((kibibytes * 9 / 10..kibibytes * 3 / 2).contains(&estimate), "{estimate} for {kibibytes}");
        }
    }
}
