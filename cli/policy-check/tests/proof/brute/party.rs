//! Who is behind an address.

use std::net::IpAddr;

use serde_json::Value;

use crate::case::{CLUSTER, Case, NODE, RESERVED, addresses, cluster_of, entries, ip, list, text};

pub(super) const NAMESPACE: &str = "io.kubernetes.pod.namespace";
pub(super) const NAMESPACE_LABELS: &str = "io.cilium.k8s.namespace.labels.";
pub(super) const CLUSTER_KEY: &str = "io.cilium.k8s.policy.cluster";

/// Source, key and value.
pub(super) type Label<'a> = (&'static str, String, &'a str);

pub(super) struct Party<'a> {
    pub(super) address: IpAddr,
    /// Its Pod or Node.
    pub(super) object: Option<&'a Value>,
    /// This node, or one of its pods.
    pub(super) is_local: bool,
    pub(super) is_host: bool,
    pub(super) is_outside: bool,
    pub(super) labels: Vec<Label<'a>>,
}

impl<'a> Party<'a> {
    pub(super) fn at(case: &'a Case, address: IpAddr) -> Self {
        let object = case.objects.iter().find(|object| addresses(object).contains(&address));
        let mut party =
            Self { address, object, is_local: false, is_host: false, is_outside: false, labels: Vec::new() };
        let reserved = match (object, RESERVED.iter().find(|(other, ..)| ip(other) == address)) {
            (Some(pod), _) if pod["kind"] == "Pod" => {
                party.is_local = cluster_of(pod) == CLUSTER;
                party.labels = pod_labels(case, pod);
                return party;
            }
            (Some(node), _) => {
                party.is_host = node["metadata"]["name"] == NODE;
                party.is_local = party.is_host;
                party.labels = plain_labels("node", node);
                party.labels.push(("k8s", CLUSTER_KEY.into(), cluster_of(node)));
                if party.is_host { "host" } else { "remote-node" }
            }
            (None, Some((_, _, name))) => name,
            (None, None) => {
                party.is_outside = true;
                if address.is_ipv4() { "world-ipv4" } else { "world-ipv6" }
            }
        };
        party.labels.push(("reserved", reserved.into(), ""));
        // The node is one party with all its addresses. Of another node, each address stands alone.
        let own = if party.is_host { addresses(object.unwrap()) } else { vec![address] };
        if backends(case, "default", "kubernetes").any(|backend| own.contains(&backend)) {
            party.labels.push(("reserved", "kube-apiserver".into(), ""));
        }
        party
    }

    pub(super) fn label(&self, source: &str, key: &str) -> Option<&str> {
        self.labels.iter().find(|label| label.0 == source && label.1 == key).map(|label| label.2)
    }

    pub(super) fn is(&self, reserved: &str) -> bool {
        self.label("reserved", reserved).is_some()
    }

    pub(super) fn pod(&self) -> Option<&'a Value> {
        self.object.filter(|object| object["kind"] == "Pod")
    }
}

pub(super) fn plain_labels<'a>(source: &'static str, object: &'a Value) -> Vec<Label<'a>> {
    entries(&object["metadata"]["labels"]).map(|(key, value)| (source, key.to_owned(), value)).collect()
}

fn pod_labels<'a>(case: &'a Case, pod: &'a Value) -> Vec<Label<'a>> {
    let name = &pod["metadata"]["namespace"];
    let namespace = case.of_kind("Namespace").find(|namespace| namespace["metadata"]["name"] == *name).unwrap();
    let inherited = entries(&namespace["metadata"]["labels"]);
    let mut labels = plain_labels("k8s", pod);
    labels.extend(inherited.map(|(key, value)| ("k8s", format!("{NAMESPACE_LABELS}{key}"), value)));
    labels.push(("k8s", NAMESPACE.into(), text(name)));
    labels.push(("k8s", CLUSTER_KEY.into(), cluster_of(pod)));
    labels.push(("k8s", "io.cilium.k8s.policy.serviceaccount".into(), text(&pod["spec"]["serviceAccountName"])));
    labels
}

/// The addresses in the EndpointSlices of a Service.
pub(super) fn backends<'a>(case: &'a Case, namespace: &'a str, name: &'a str) -> impl Iterator<Item = IpAddr> {
    let slices = case.of_kind("EndpointSlice").filter(move |slice| {
        slice["metadata"]["namespace"] == namespace && slice["metadata"]["labels"]["kubernetes.io/service-name"] == name
    });
    let endpoints = slices.flat_map(|slice| list(&slice["endpoints"]));
    endpoints.flat_map(|endpoint| list(&endpoint["addresses"])).map(|address| ip(text(address)))
}
