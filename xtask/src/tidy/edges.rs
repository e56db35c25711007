//! Checks which of our crates may use which. A new edge is a design change, made here and in ARCHITECTURE.md. Edges
//! that no manifest has any more must be removed here.

use serde_json::Value;

use crate::metadata::{members, own_dependencies};

/// Every crate that uses other crates of ours may use this one, too.
const RUNTIME: &str = "runtime";

/// A crate, and the crates that it uses.
type Uses<'a> = (&'a str, &'a [&'a str]);

/// Every crate, lowest first.
#[rustfmt::skip]
const EDGES: [Uses<'_>; 54] = [
    ("model", &[]),
    ("ebpf-abi", &[]),
    ("runtime", &[]),
    ("netlink", &[]),
    ("certificates", &[]),
    ("xtask", &[]),
    ("api", &[]),
    ("atomic-file", &[]),
    ("statedb", &["atomic-file"]),
    ("kvstore", &["atomic-file", "certificates"]),
    ("kvstore-server", &["atomic-file", "certificates"]),
    ("testbed", &["ebpf-abi", "netlink"]),
    ("wire", &["model"]),
    ("tables", &["model", "statedb"]),
    ("xds", &["model"]),
    ("gateway", &["certificates", "model", "tables", "xds"]),
    ("causeway-cni", &["api", "atomic-file", "model", "netlink"]),
    ("identity-allocator", &["kvstore", "model", "statedb", "tables", "wire"]),
    ("reflector", &["kvstore", "model", "statedb", "tables", "wire"]),
    ("endpoint", &["atomic-file", "model", "statedb", "tables"]),
    ("dns", &["model", "statedb", "tables"]),
    ("envoy", &["atomic-file", "certificates", "model", "statedb", "tables", "xds"]),
    ("health", &["model", "netlink", "statedb", "tables"]),
    ("ipcache", &["model", "statedb", "tables"]),
    ("policy", &["model", "statedb", "tables"]),
    ("k8s", &["atomic-file", "gateway", "model", "statedb", "tables", "xds"]),
    ("hubble-flows", &["certificates"]),
    ("policy-check", &["hubble-flows", "identity-allocator", "k8s", "model", "policy", "statedb", "tables"]),
    ("loadbalancer", &["model", "statedb", "tables"]),
    ("ipam", &["atomic-file", "model"]),
    ("datapath", &["ebpf-abi", "model", "netlink", "statedb", "tables"]),
    ("clustermesh", &["api", "atomic-file", "certificates", "kvstore", "model", "reflector", "statedb", "tables",
        "wire"]),
    ("traffic", &["datapath", "health", "kvstore", "model", "netlink", "policy", "statedb", "tables", "wire"]),
    ("authentication", &["certificates", "clustermesh", "datapath", "model", "statedb", "tables"]),
    ("encryption", &["api", "atomic-file", "datapath", "model", "netlink", "statedb", "tables"]),
    ("bgp", &["api", "atomic-file", "datapath", "model", "netlink", "statedb", "tables"]),
    ("hubble-recorder", &["datapath", "hubble-flows", "model", "policy", "statedb", "tables"]),
    ("hubble-web", &["hubble-flows"]),
    ("hubble-relay", &["api", "hubble-flows", "hubble-web"]),
    ("agent", &["api", "atomic-file", "authentication", "bgp", "clustermesh", "datapath", "dns", "encryption", "endpoint", "envoy", "gateway", "health",
        "hubble-recorder", "identity-allocator", "ipam", "ipcache", "k8s", "kvstore", "loadbalancer", "model", "netlink", "policy",
        "reflector", "statedb", "tables", "traffic", "wire"]),
    ("operator", &["clustermesh", "gateway", "health", "ipam", "k8s", "kvstore", "loadbalancer", "model", "reflector",
        "statedb", "tables", "wire"]),
    ("bootstrap", &["atomic-file", "certificates", "clustermesh", "k8s", "kvstore", "model", "netlink", "wire"]),
    ("peering", &["bootstrap", "certificates", "clustermesh", "kvstore", "model", "statedb", "tables", "wire"]),
    ("clustermesh-apiserver", &["api", "clustermesh", "k8s", "kvstore", "kvstore-server", "loadbalancer", "model",
        "peering", "reflector", "statedb", "tables", "wire"]),
    ("chaos", &["ebpf-abi", "netlink", "testbed"]),
    ("chaos-commands", &["api", "atomic-file", "chaos", "cli-support", "datapath", "netlink", "testbed"]),
    ("cli-support", &["api", "k8s", "model", "netlink"]),
    ("diagnostics", &["agent", "api", "certificates", "cli-support", "clustermesh", "datapath", "k8s", "kvstore",
        "model", "netlink", "wire"]),
    ("clustermesh-commands", &["api", "bootstrap", "certificates", "cli-support", "clustermesh", "diagnostics", "k8s",
        "kvstore", "model", "operator", "peering", "wire"]),
    ("connectivity", &["api", "atomic-file", "cli-support", "health", "model", "netlink"]),
    ("kvstore-commands", &["api", "bootstrap", "certificates", "cli-support", "kvstore", "kvstore-server"]),
    ("hubble-commands", &["api", "cli-support", "hubble-flows", "hubble-relay", "model"]),
    ("causeway", &["agent", "api", "bootstrap", "certificates", "chaos-commands", "cli-support", "clustermesh-apiserver",
        "clustermesh-commands", "connectivity", "datapath", "diagnostics", "encryption", "envoy", "health", "hubble-commands", "k8s", "kvstore",
        "kvstore-commands", "kvstore-server", "model", "netlink", "operator", "policy-check", "statedb", "testbed", "wire"]),
    ("tests", &[]),
];

/// Complaints about edges and crates that are only in the manifests, or only in the list.
pub(super) fn check(metadata: &Value) -> Vec<String> {
    compare(&EDGES, metadata)
}

fn compare(edges: &[Uses<'_>], metadata: &Value) -> Vec<String> {
    let mut complaints = Vec::new();
    let mut found = Vec::new();
    for package in members(metadata) {
        let name = package["name"].as_str().unwrap_or_default();
        let Some((_, listed)) = edges.iter().find(|(known, _)| *known == name) else {
            complaints.push(format!("{name}: not in the list of crates (xtask/src/tidy/edges.rs)"));
            continue;
        };
        found.push(name);
        let used = own_dependencies(package);
        for used in &used {
            let runtime = *used == RUNTIME && !listed.is_empty();
            if !listed.contains(used) && !runtime {
                complaints.push(format!("{name} may not use {used}: dependencies point down, see ARCHITECTURE.md"));
            }
        }
        for unused in listed.iter().filter(|listed| !used.contains(listed)) {
            complaints.push(format!("{name} does not use {unused}: remove that edge from xtask/src/tidy/edges.rs"));
        }
    }
    for (gone, _) in edges.iter().filter(|(name, _)| !found.contains(name)) {
        complaints.push(format!("{gone}: no such crate, remove it from xtask/src/tidy/edges.rs"));
    }
    complaints
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The complaints about the fixture with this list. Its `policy` uses model, runtime and
    /// kvstore, and it has a crate `utils`.
    fn complaints(edges: &[Uses<'_>]) -> Vec<String> {
        let fixture = include_str!("../../fixtures/edges.json");
        compare(edges, &serde_json::from_str(fixture).unwrap())
    }

    #[test]
    fn fixture_with_a_wrong_edge_and_an_unknown_crate_is_rejected() {
        let complaints = complaints(&[("policy", &["model"])]);
        assert_eq!(complaints.len(), 2, "{complaints:?}");
        assert!(complaints[0].starts_with("policy may not use kvstore"), "{complaints:?}");
        assert!(complaints[1].starts_with("utils: not in the list"), "{complaints:?}");
    }

    #[test]
    fn listed_edges_and_crates_that_do_not_exist_are_rejected() {
        let listed: [Uses<'_>; 3] = [("policy", &["model", "kvstore", "statedb"]), ("utils", &[]), ("gone", &[])];
        let complaints = complaints(&listed);
        assert_eq!(complaints.len(), 2, "{complaints:?}");
        assert!(complaints[0].starts_with("policy does not use statedb"), "{complaints:?}");
        assert!(complaints[1].starts_with("gone: no such crate"), "{complaints:?}");
    }

    #[test]
    fn the_list_is_that_of_the_manifests() {
        assert_eq!(check(&crate::metadata::read().unwrap()), Vec::<String>::new());
    }
}
