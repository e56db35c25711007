//! Estimates what resources take of Envoy's memory.

mod copies;
mod parts;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

pub use self::parts::{PER_HOST, PER_ROUTE, memory_of_parts};
use crate::allowed::number;
use crate::{Checked, Kind};

/// More than it takes, so that the limit for a namespace also leaves ports to others.
pub const PER_LISTENER: usize = 128 << 10;
const CLUSTER: usize = 32 << 10;
/// The counters of a manager or filter. Those with the same prefix share them.
const STATISTICS: usize = 24 << 10;
const ROUTE_OF_DETOUR: usize = 1536;
/// Each statistic of a cluster repeats its name. [`CLUSTER`] covers the usual ones.
const PER_LETTER_OF_NAME: usize = 260;
const USUAL_NAME: usize = 64;
/// Each cluster has its own record of each backend.
pub const PER_BACKEND: usize = 1536;
pub const PER_BYTE_OF_JSON: usize = 10;
/// Each context of TLS parses the authorities that it trusts for itself.
const PER_BYTE_OF_FILE: usize = 4;
/// One that also has a certificate gets its own two copies of their text.
pub const PER_BYTE_OF_AUTHORITIES: usize = PER_BYTE_OF_FILE + 2;
const PER_BYTE_OF_CHAIN: usize = 2;
/// For a certificate within an object, whose names nobody counts.
const PER_BYTE_OF_NAMES: usize = 16;
/// Of a certificate with its chain. Those who plan a listener do not see its Secrets, and reckon with this.
pub const MAX_CHAIN_BYTES: usize = 16 << 10;
/// Each context loads each of its certificates for itself.
const CERTIFICATE: usize = (12 << 10) + MAX_CHAIN_BYTES * PER_BYTE_OF_CHAIN;
const TLS_CONTEXT: usize = 16 << 10;
/// The bytes of the authorities of a system.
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
    let clusters = clusters.chain(of_kind(Kind::Listener).map(|listener| memory_of_tls(listener, &secret)));
    let listeners = of_kind(Kind::Listener).count();
    // Each listener gets a copy of the routes that it names.
    let copied: usize = of_kind(Kind::Routes).filter(|_| listeners > 1).map(|table| table.to_string().len()).sum();
    let text = json_len + copied * listeners.saturating_sub(1);
    let copies = if copied > 0 { listeners } else { 1 };
    let compiled = expressions.saturating_mul(PER_INSTRUCTION * copies);
    let of_tables = of_kind(Kind::Routes).map(|table| memory_of_parts(table).saturating_mul(copies));
    let parts = of_kind(Kind::Listener).map(memory_of_parts).chain(of_tables);
    let mut prefixes = BTreeSet::new();
    resources.iter().for_each(|resource| add_prefixes(resource, &mut prefixes));
    clusters
        .chain(parts)
        .chain([compiled, prefixes.len() * STATISTICS])
        .fold(text * PER_BYTE_OF_JSON, usize::saturating_add)
        .max(listeners * PER_LISTENER)
}

/// What the agent adds to each copy of an object that keeps its clients' addresses: a listener and a cluster for each called cluster.
pub fn memory_of_detours(Checked { called, listeners, .. }: &Checked) -> usize {
    called.len() * (PER_LISTENER + CLUSTER + listeners.len() * ROUTE_OF_DETOUR)
}

fn add_prefixes<'a>(value: &'a Value, all: &mut BTreeSet<&'a str>) {
    all.extend(value["stat_prefix"].as_str());
    let fields = value.as_object().into_iter().flat_map(|fields| fields.values());
    fields.chain(items(value)).for_each(|inner| add_prefixes(inner, all));
}

/// In bytes, without its text. `secret` finds the resource of that kind with a name.
pub fn memory_of_cluster<'a>(cluster: &Value, secret: &impl Fn(&str) -> Option<&'a Value>) -> usize {
    let letters = cluster["name"].as_str().map_or(0, str::len).saturating_sub(USUAL_NAME);
    table(cluster).saturating_add(CLUSTER + letters * PER_LETTER_OF_NAME + memory_of_tls(cluster, secret))
}

/// Of all contexts of TLS at any depth. Authorities in a Secret of Kubernetes are known only on the node, which counts them.
pub fn memory_of_tls<'a>(value: &Value, secret: &impl Fn(&str) -> Option<&'a Value>) -> usize {
    let of_field = |(name, inner): (&String, &Value)| match name.as_str() {
        "common_tls_context" => TLS_CONTEXT + parsed(inner, secret),
        _ => memory_of_tls(inner, secret),
    };
    match value {
        Value::Object(fields) => fields.iter().map(of_field).sum(),
        Value::Array(items) => items.iter().map(|item| memory_of_tls(item, secret)).sum(),
        _ => 0,
    }
}

/// What a context parses for itself.
fn parsed<'a>(value: &Value, secret: &impl Fn(&str) -> Option<&'a Value>) -> usize {
    let whole = |found| parsed(found, &no_secret) + copies::one_copy(found);
    let named = |config: &Value| config["name"].as_str().and_then(secret).map_or(0, whole);
    let of_field = |(name, inner): (&String, &Value)| match name.as_str() {
        "trusted_ca" if inner["filename"].is_string() => SYSTEM_AUTHORITIES * PER_BYTE_OF_FILE,
        "trusted_ca" | "crl" => inline_bytes(inner) * PER_BYTE_OF_AUTHORITIES,
        "certificate_chain" => inline_bytes(inner) * PER_BYTE_OF_NAMES,
        "private_key" => inline_bytes(inner) * PER_BYTE_OF_CHAIN,
        "validation_context_sds_secret_config" => named(inner),
        "tls_certificate_sds_secret_configs" => items(inner).map(|config| CERTIFICATE + named(config)).sum(),
        "tls_certificates" => items(inner).map(|inline| CERTIFICATE + parsed(inline, secret)).sum(),
        _ => parsed(inner, secret),
    };
    match value {
        Value::Object(fields) => fields.iter().map(of_field).sum(),
        Value::Array(items) => items.iter().map(|item| parsed(item, secret)).sum(),
        _ => 0,
    }
}

/// A Secret names no further one.
fn no_secret(_: &str) -> Option<&'static Value> {
    None
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn inline_bytes(source: &Value) -> usize {
    source["inline_string"].as_str().or(source["inline_bytes"].as_str()).map_or(0, str::len)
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

    #[test]
    fn a_context_pays_wherever_it_stands_for_all_that_it_parses() {
        let large = json!({"inline_string": "x".repeat(100_000)});
        let secret = json!({"tls_certificate": {"certificate_chain": large}});
        for context in [
            json!({"validation_context": {"trusted_ca": large}}),
            json!({"tls_certificates": [{"private_key": large}]}),
            json!({"combined_validation_context": {"default_validation_context": {"crl": large}}}),
            json!({"tls_certificate_sds_secret_configs": [{"name": "own"}]}),
            json!({"tls_certificate_sds_secret_configs": vec![json!({"name": "demo/unseen"}); 5]}),
        ] {
            let socket = json!({"typed_config": {"common_tls_context": context}});
            let listener = json!({"default_filter_chain": {"transport_socket": socket}});
            assert!(memory_of_tls(&listener, &|name| (name == "own").then_some(&secret)) > 200_000);
        }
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

    /// Envoy grew by 170 MiB for the two copies of 4,000 chains.
    #[test]
    fn each_prefix_of_statistics_counts_once() {
        let bytes = |prefixes: usize| {
            let chains = Vec::from_iter((0..4000).map(|at| json!({"stat_prefix": format!("s{}", at % prefixes)})));
            let resources = vec![json!({"@type": Kind::Listener.url(), "filter_chains": chains})];
            memory_of(&Checked { resources, ..Checked::default() }, 0)
        };
        assert!(bytes(4000) > 85 << 20);
        assert_eq!(bytes(2) - bytes(1), STATISTICS);
    }

    /// Envoy grew by 290 MiB for the two copies of 640 mirrored clusters and 64 listeners.
    #[test]
    fn each_mirrored_cluster_pays_for_its_detour() {
        let mirror = |at| json!({"cluster": format!("c{at}")});
        let action = json!({"cluster": "c0", "request_mirror_policies": Vec::from_iter((0..640).map(mirror))});
        let host = json!({"name": "all", "domains": ["*"], "routes": [{"match": {"prefix": "/"}, "route": action}]});
        let mut resources = vec![json!({"@type": Kind::Routes.url(), "name": "a", "virtual_hosts": [host]})];
        resources
            .extend((0..640).map(|at| json!({"@type": Kind::Cluster.url(), "name": format!("c{at}"), "type": "EDS"})));
        let checked = Checked { listeners: vec![String::new(); 64], ..crate::check(&resources, "demo").unwrap() };
        assert!((145 << 20..180 << 20).contains(&memory_of_detours(&checked)));
    }
}
