//! Whether a spec selects the subject, and an element the peer.

use std::net::IpAddr;

use serde_json::Value;

use super::party::{CLUSTER_KEY, Label, NAMESPACE, NAMESPACE_LABELS, Party, backends, plain_labels};
use super::selector::{keys, matches, matches_below};
use super::{Element, Question, name, ports};
use crate::case::{CLUSTER, ip, list, text};
use crate::differences::Difference;

pub(super) fn is_subject(subject: &Party<'_>, policy: &Value, spec: &Value) -> bool {
    if let Some(selector) = spec.get("nodeSelector") {
        return subject.is_host && matches(selector, &plain_labels("k8s", subject.object.unwrap()));
    }
    let mut selector = spec.get("endpointSelector").unwrap_or(&spec["podSelector"]).clone();
    let Some(namespace) = policy["metadata"]["namespace"].as_str() else {
        return !subject.is_host && matches(&selector, &subject.labels);
    };
    // This replaces a namespace that is written just so. Written otherwise, both must hold.
    selector["matchLabels"][format!("k8s:{NAMESPACE}")] = namespace.into();
    matches(&selector, &subject.labels)
}

pub(super) fn selects(q: &Question<'_>, element: &Element<'_>) -> bool {
    let namespace = element.policy["metadata"]["namespace"].as_str();
    let side = if q.egress { "to" } else { "from" };
    if element.policy["kind"] == "NetworkPolicy" {
        let peers = list(&element.value[side]);
        return peers.is_empty() || peers.iter().any(|peer| kubernetes_peer(q, namespace, peer));
    }
    let mut fields = element.value.as_object().unwrap().iter().filter(|(field, _)| *field != "toPorts");
    let Some((kind, peers)) = fields.find_map(|(field, peers)| Some((field.strip_prefix(side)?, list(peers)))) else {
        return ports::are_named(element.value);
    };
    let resolves_services = element.section == "egress" || !q.dialect.has(Difference::DenyIgnoresServices);
    let services = || peers.iter().flat_map(|peer| services(q, peer)).filter(|_| resolves_services);
    let is_nobody = match kind {
        "Services" => services().next().is_none(),
        "FQDNs" => peers.is_empty(),
        _ => false,
    };
    if is_nobody {
        let is_ignored = kind == "Services" && !resolves_services && !peers.is_empty();
        return ports::are_named(element.value) && (is_ignored || q.dialect.has(Difference::NobodyIsEverybody));
    }
    match kind {
        "Services" => services().any(|service| is_behind(q, service)),
        _ => peers.iter().any(|peer| match kind {
            "Endpoints" => by_labels(q, |labels| is_endpoint(q, namespace, peer, labels)),
            "Nodes" => q.peer.is("remote-node") && matches(peer, &q.peer.labels) && in_cluster(q, peer, &q.peer.labels),
            "Entities" => is_entity(q.peer, text(peer)),
            "CIDR" => q.peer.is_outside && contains(text(peer), q.peer.address),
            "CIDRSet" => in_cidr_rule(q, peer),
            "FQDNs" => {
                let mut names = q.case.names.iter().filter(|(_, addresses)| addresses.contains(&q.peer.address));
                q.may_use_names() && names.any(|(resolved, _)| name::matches(peer, resolved))
            }
            other => panic!("peers of the kind {other}"),
        }),
    }
}

/// Applies a selector to the peer.
fn by_labels(q: &Question<'_>, selects: impl Fn(&[Label<'_>]) -> bool) -> bool {
    let sees_nodes = q.dialect.has(Difference::EndpointsSeeNodeLabels);
    let is_seen = |label: &&Label<'_>| q.peer.pod().is_some() || sees_nodes || label.0 == "reserved";
    selects(&q.peer.labels.iter().filter(|label| !q.peer_is_blank && is_seen(label)).cloned().collect::<Vec<_>>())
}

fn value<'a>(labels: &[Label<'a>], key: &str) -> Option<&'a str> {
    labels.iter().find(|label| label.0 == "k8s" && label.1 == key).map(|label| label.2)
}

fn is_endpoint(q: &Question<'_>, namespace: Option<&str>, selector: &Value, labels: &[Label<'_>]) -> bool {
    let names = |wanted: &dyn Fn(&str) -> bool| keys(selector).any(|(_, key)| wanted(key));
    let in_namespace = names(&|key| key == NAMESPACE)
        || match namespace {
            None => value(labels, NAMESPACE).is_some(),
            Some(_) => names(&|key| key.starts_with(NAMESPACE_LABELS)) || value(labels, NAMESPACE) == namespace,
        };
    let is_reserved = keys(selector).any(|(source, _)| source == "reserved");
    matches(selector, labels) && (is_reserved || (in_namespace && in_cluster(q, selector, labels)))
}

/// Whether the peer is in the cluster that a selector implies.
fn in_cluster(q: &Question<'_>, selector: &Value, labels: &[Label<'_>]) -> bool {
    !q.case.default_local_cluster
        || keys(selector).any(|(_, key)| key == CLUSTER_KEY)
        || value(labels, CLUSTER_KEY) == Some(CLUSTER)
}

fn kubernetes_peer(q: &Question<'_>, namespace: Option<&str>, peer: &Value) -> bool {
    if let Some(block) = peer.get("ipBlock") {
        return in_cidr_rule(q, block);
    }
    by_labels(q, |labels| {
        let in_namespace = match peer.get("namespaceSelector") {
            None => value(labels, NAMESPACE) == namespace,
            Some(selector) => {
                let reaches_others =
                    keys(selector).next().is_some() && q.dialect.has(Difference::NamespacesHaveMoreThanPods);
                matches_below(NAMESPACE_LABELS, selector, labels)
                    && (reaches_others || value(labels, NAMESPACE).is_some())
            }
        };
        in_namespace && matches(&peer["podSelector"], labels) && in_cluster(q, &peer["podSelector"], labels)
    })
}

fn is_entity(peer: &Party<'_>, entity: &str) -> bool {
    let belongs = ["host", "remote-node", "init", "ingress", "health", "unmanaged", "kube-apiserver"];
    let cluster = peer.label("k8s", CLUSTER_KEY);
    match entity {
        "all" => true,
        "world" => peer.is_outside,
        "cluster" => belongs.iter().any(|name| peer.is(name)) || cluster == Some(CLUSTER),
        "cluster-mesh" => belongs.iter().any(|name| peer.is(name)) || cluster.is_some(),
        name => peer.is(name),
    }
}

fn in_cidr_rule(q: &Question<'_>, rule: &Value) -> bool {
    let covers = |cidrs: &Value| list(cidrs).iter().any(|cidr| contains(text(cidr), q.peer.address));
    let mut groups = q.case.of_kind("CiliumCIDRGroup").filter(|group| covers(&group["spec"]["externalCIDRs"]));
    let is_inside = match (rule.get("cidrGroupRef"), rule.get("cidrGroupSelector")) {
        (Some(name), _) => groups.any(|group| group["metadata"]["name"] == *name),
        (_, Some(selector)) if q.dialect.has(Difference::GroupLabelsBelongToAddresses) => {
            matches(selector, &groups.flat_map(|group| plain_labels("cidrgroup", group)).collect::<Vec<_>>())
        }
        (_, Some(selector)) => groups.any(|group| matches(selector, &plain_labels("cidrgroup", group))),
        _ => contains(text(&rule["cidr"]), q.peer.address),
    };
    q.peer.is_outside && is_inside && !covers(&rule["except"])
}

fn contains(cidr: &str, address: IpAddr) -> bool {
    let bits = |address| match address {
        IpAddr::V4(address) => u128::from(address.to_bits()) << 96,
        IpAddr::V6(address) => address.to_bits(),
    };
    let (first, length) = cidr.split_once('/').unwrap_or((cidr, "128"));
    ip(first).is_ipv4() == address.is_ipv4()
        && (bits(ip(first)) ^ bits(address)).leading_zeros() >= length.parse().unwrap()
}

/// The Services that an element of `toServices` names. Without a namespace it means every one.
fn services<'a>(q: &Question<'a>, peer: &'a Value) -> impl Iterator<Item = &'a Value> {
    let wanted = peer.get("k8sService").unwrap_or(&peer["k8sServiceSelector"]);
    q.case.of_kind("Service").filter(move |service| {
        wanted.get("namespace").is_none_or(|namespace| service["metadata"]["namespace"] == *namespace)
            && wanted.get("serviceName").is_none_or(|name| service["metadata"]["name"] == *name)
            && matches(&wanted["selector"], &plain_labels("k8s", service))
    })
}

fn is_behind(q: &Question<'_>, service: &Value) -> bool {
    let (namespace, name) = (text(&service["metadata"]["namespace"]), text(&service["metadata"]["name"]));
    match service["spec"].get("selector") {
        Some(labels) => is_endpoint(q, Some(namespace), &serde_json::json!({"matchLabels": labels}), &q.peer.labels),
        None => q.peer.is_outside && backends(q.case, namespace, name).any(|backend| backend == q.peer.address),
    }
}
