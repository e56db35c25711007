//! Adds to policies the peers that they name through other objects: `toServices` and CiliumCIDRGroups.
//!
//! So the rules in the table are complete, and a change of a Service or a group is a change of the rules that use it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{
    Labels, Peer, Prefix, Reference, Requirement, Rule, Selector, SelectorKey, Service, ServiceName, Which, keys,
};

use crate::kinds::CIDR_GROUP;
use crate::objects::{cidr_peer, limit_to_cluster};
use crate::{Object, ObjectKey, ParseOptions};

/// Valid objects.
pub type Objects = BTreeMap<ObjectKey, Arc<Object>>;

/// Returns a rule with the peers of its references.
pub(crate) fn resolve_references(rule: &Arc<Rule>, objects: &Objects, options: &ParseOptions) -> Arc<Rule> {
    if references(rule).next().is_none() {
        return Arc::clone(rule);
    }
    let mut rule = Rule::clone(rule);
    for peers in rule.ingress.iter_mut().chain(&mut rule.egress).filter_map(|entry| entry.peers.as_mut()) {
        let found: BTreeSet<Peer> =
            peers.iter().filter_map(reference).flat_map(|one| peers_of(one, objects, options)).collect();
        peers.extend(found);
    }
    Arc::new(rule)
}

/// About how many peers the references of some rules stand for, without making them. Counting stops beyond `limit`.
pub(crate) fn count_peers(rules: &[Arc<Rule>], objects: &Objects, limit: usize) -> usize {
    let mut count = 0;
    for reference in rules.iter().flat_map(|rule| references(rule)) {
        for object in meant(reference, objects) {
            count += match object {
                Object::CidrGroup(group) => group.cidrs.len() + except(reference).len(),
                Object::Service(service) if service.selector.is_empty() => backends(&service.name, objects).len(),
                Object::Service(service) => service.selector.len(),
                _ => 0,
            };
            if count > limit {
                return count;
            }
        }
    }
    count
}

/// The references of some rules that mean none of the objects, each once.
pub fn dangling_references(rules: &[Arc<Rule>], objects: &Objects) -> Vec<Peer> {
    let all: BTreeSet<&Reference> = rules.iter().flat_map(|rule| references(rule)).collect();
    all.into_iter().filter(|one| meant(one, objects).next().is_none()).cloned().map(Peer::Reference).collect()
}

/// Whether an object is a policy with references.
pub(crate) fn has_references(object: &Object) -> bool {
    matches!(object, Object::Policy(rules) if rules.iter().any(|rule| references(rule).next().is_some()))
}

/// The policies among `candidates` whose peers depend on an object.
pub(crate) fn users<'a>(
    key: &ObjectKey,
    object: &Object,
    objects: &Objects,
    candidates: impl Iterator<Item = &'a ObjectKey>,
) -> Vec<ObjectKey> {
    let (key, object) = match object {
        Object::Service(_) | Object::CidrGroup(_) => (key, object),
        Object::Slice(set, _) => match objects.get_key_value(&ObjectKey::of("Service", &set.service)) {
            Some((key, of)) if matches!(&**of, Object::Service(service) if service.selector.is_empty()) => (key, &**of),
            _ => return Vec::new(),
        },
        _ => return Vec::new(),
    };
    let uses = |policy: &&ObjectKey| match objects.get(policy).map(|policy| &**policy) {
        Some(Object::Policy(rules)) => {
            rules.iter().flat_map(|rule| references(rule)).any(|one| means(one, key, object))
        }
        _ => false,
    };
    candidates.filter(uses).cloned().collect()
}

fn reference(peer: &Peer) -> Option<&Reference> {
    if let Peer::Reference(reference) = peer { Some(reference) } else { None }
}

fn references(rule: &Rule) -> impl Iterator<Item = &Reference> {
    rule.peers().filter_map(reference)
}

fn means(reference: &Reference, key: &ObjectKey, object: &Object) -> bool {
    let is = |which: &Which, labels: &dyn Fn() -> Labels| match which {
        Which::Named(name) => *name == key.name,
        Which::Labelled(selector) => selector.matches(&labels()),
    };
    match (reference, object) {
        (Reference::CidrGroups { which, .. }, Object::CidrGroup(group)) => is(which, &|| group.labels.clone()),
        (Reference::Services { namespace, which }, Object::Service(service)) => {
            namespace.as_ref().is_none_or(|namespace| *namespace == key.namespace)
                && is(which, &|| Labels::of_object(&service.labels))
        }
        _ => false,
    }
}

/// The objects that a reference means.
fn meant<'a>(reference: &'a Reference, objects: &'a Objects) -> impl Iterator<Item = &'a Object> {
    let (kind, namespace, which) = match reference {
        Reference::Services { namespace, which } => ("Service", namespace.as_deref(), which),
        Reference::CidrGroups { which, .. } => (CIDR_GROUP, Some(""), which),
    };
    let named = match (namespace, which) {
        (Some(namespace), Which::Named(name)) => {
            Some(ObjectKey { kind, namespace: namespace.into(), name: name.clone() })
        }
        _ => None,
    };
    let searched = named.is_none().then(|| of_kind(objects, kind, namespace)).into_iter().flatten();
    let candidates = named.and_then(|key| objects.get_key_value(&key)).into_iter().chain(searched);
    candidates.filter(|(key, object)| means(reference, key, object)).map(|(_, object)| &**object)
}

fn except(reference: &Reference) -> &[Prefix] {
    if let Reference::CidrGroups { except, .. } = reference { except } else { &[] }
}

fn peers_of(reference: &Reference, objects: &Objects, options: &ParseOptions) -> Vec<Peer> {
    let mut peers = Vec::new();
    let range = |cidr| cidr_peer(cidr, except(reference), options);
    for object in meant(reference, objects) {
        match object {
            Object::CidrGroup(group) => peers.extend(group.cidrs.iter().copied().map(range)),
            Object::Service(service) if service.selector.is_empty() => {
                peers.extend(backends(&service.name, objects).into_iter().map(range))
            }
            Object::Service(service) => peers.extend(pods(service, options).map(Peer::Endpoints)),
            _ => {}
        }
    }
    peers
}

fn pods(service: &Service, options: &ParseOptions) -> Option<Selector> {
    let labels = service.selector.iter().map(|(key, value)| (key.as_str(), value.as_str()));
    let labels = labels.chain([(keys::POD_NAMESPACE, service.name.namespace())]);
    let mut requirements = labels.map(|(key, value)| Requirement::is(SelectorKey::k8s(key), value)).collect();
    limit_to_cluster(&mut requirements, options);
    Selector::try_new(requirements).ok()
}

fn backends(service: &ServiceName, objects: &Objects) -> BTreeSet<Prefix> {
    let sets =
        of_kind(objects, "EndpointSlice", Some(service.namespace())).filter_map(move |(_, object)| match &**object {
            Object::Slice(set, _) if set.service == *service => Some(set),
            _ => None,
        });
    sets.flat_map(|set| &set.backends).map(|backend| Prefix::host(backend.addr.ip)).collect()
}

fn of_kind<'a>(
    objects: &'a Objects,
    kind: &'static str,
    namespace: Option<&'a str>,
) -> impl Iterator<Item = (&'a ObjectKey, &'a Arc<Object>)> {
    let first = ObjectKey { kind, namespace: namespace.unwrap_or_default().into(), name: "".into() };
    objects
        .range(first..)
        .take_while(move |(key, _)| key.kind == kind && namespace.is_none_or(|one| *key.namespace == *one))
}
