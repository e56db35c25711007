//! Estimates what resources take of Envoy's memory.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::allowed::number;
use crate::{Checked, Kind};

/// More than it takes, so that the limit for a namespace also leaves ports to others.
const LISTENER: usize = 128 << 10;
const CLUSTER: usize = 32 << 10;
pub const PER_BYTE_OF_JSON: usize = 10;
/// Each context of TLS parses the authorities that it trusts for itself.
pub const PER_BYTE_OF_AUTHORITIES: usize = 4;
/// The bytes of those of a system.
const SYSTEM_AUTHORITIES: usize = 220 << 10;
const PER_INSTRUCTION: usize = 18;
const RING_ENTRY: usize = 40;
const MAGLEV_ENTRY: usize = 16;
/// Envoy's defaults.
const RING_SIZE: f64 = 1024.0;
const MAGLEV_SIZE: f64 = 65_537.0;

/// In bytes. `json_len` is the length of the resources' text.
pub fn memory_of(Checked { resources, expressions, .. }: &Checked, json_len: usize) -> usize {
    let of_kind = |kind| resources.iter().filter(move |resource| Kind::of(resource) == Some(kind));
    let secrets: BTreeMap<_, _> = of_kind(Kind::Secret).filter_map(|it| Some((it["name"].as_str()?, it))).collect();
    let secret = |name: &str| secrets.get(name).copied();
    let clusters = of_kind(Kind::Cluster).map(|cluster| memory_of_cluster(cluster, &secret));
    let chains = of_kind(Kind::Listener).flat_map(|listener| listener["filter_chains"].as_array()).flatten();
    let clusters = clusters.chain(chains.map(|chain| authorities(chain, &secret)));
    let listeners = of_kind(Kind::Listener).count();
    // Each listener gets a copy of the routes that it names.
    let copied: usize = of_kind(Kind::Routes).filter(|_| listeners > 1).map(|table| table.to_string().len()).sum();
    let text = json_len + copied * listeners.saturating_sub(1);
    let copies = if copied > 0 { listeners } else { 1 };
    let compiled = expressions.saturating_mul(PER_INSTRUCTION * copies);
    clusters.chain([compiled]).fold(text * PER_BYTE_OF_JSON, usize::saturating_add).max(listeners * LISTENER)
}

/// In bytes, without its text. `secret` finds the resource of that kind with a name.
pub fn memory_of_cluster<'a>(cluster: &Value, secret: &impl Fn(&str) -> Option<&'a Value>) -> usize {
    table(cluster).saturating_add(CLUSTER + authorities(cluster, secret))
}

/// For a cluster or a chain. Those in a Secret of Kubernetes are known only on the node, which counts them.
fn authorities<'a>(owner: &Value, secret: &impl Fn(&str) -> Option<&'a Value>) -> usize {
    let common = &owner["transport_socket"]["typed_config"]["common_tls_context"];
    let combined = &common["combined_validation_context"];
    let named =
        [common, combined].map(|it| it["validation_context_sds_secret_config"]["name"].as_str().and_then(secret));
    let contexts = named.into_iter().flatten().chain([common]).map(|it| &it["validation_context"]);
    let bytes = |context: &Value| match &context["trusted_ca"] {
        source if source["filename"].is_string() => SYSTEM_AUTHORITIES,
        source => source["inline_string"].as_str().or(source["inline_bytes"].as_str()).map_or(0, str::len),
    };
    contexts.chain([&combined["default_validation_context"]]).map(bytes).sum::<usize>() * PER_BYTE_OF_AUTHORITIES
}

fn table(cluster: &Value) -> usize {
    let is = |name: &str, number: u8| cluster["lb_policy"] == name || cluster["lb_policy"] == number;
    let (entries, entry) = if is("RING_HASH", 2) {
        (number(&cluster["ring_hash_lb_config"]["minimum_ring_size"]).unwrap_or(RING_SIZE), RING_ENTRY)
    } else if is("MAGLEV", 5) {
        (number(&cluster["maglev_lb_config"]["table_size"]).unwrap_or(MAGLEV_SIZE), MAGLEV_ENTRY)
    } else {
        return 0;
    };
    (entries as usize).saturating_mul(entry)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Envoy grew by 124 MiB for 150 such clusters.
    #[test]
    fn each_cluster_pays_for_the_authorities_of_the_system() {
        let trusted = json!({"validation_context": {"trusted_ca": {"filename": "/etc/ssl/certs/ca-certificates.crt"}}});
        let cluster = json!({"transport_socket": {"typed_config": {"common_tls_context": trusted}}});
        let bytes = memory_of_cluster(&cluster, &|_| None);
        assert!((800_000..1_000_000).contains(&bytes), "{bytes}");
    }

    /// Envoy grew by 2.8 MiB for the two copies of such an object.
    #[test]
    fn expressions_count_by_what_they_compile_to() {
        let route = |number| json!({"match": {"safe_regex": {"regex": format!("/{number}/[^/]{{1,255}}/[^/]{{1,255}}")}}, "direct_response": {"status": 200}});
        let host = json!({"name": "all", "domains": ["*"], "routes": Vec::from_iter((0..40).map(route))});
        let table = json!({"@type": Kind::Routes.url(), "name": "a", "virtual_hosts": [host]});
        let length = table.to_string().len();
        let bytes = memory_of(&crate::check(&[table], "demo").unwrap(), length);
        assert!((1_400_000..3_000_000).contains(&bytes), "{bytes}");
    }
}
