//! Writes the smallest policies that allow recorded connections: one for each application, with the peers and ports that it used.
//!
//! A direction in which nothing was recorded stays open, because the recording may have left it out.

mod rules;
mod test_documents;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use model::{ClusterName, Label, Labels, NamePattern, ReservedIdentity, keys};
use serde_json::{Value, json};

use self::rules::{Peer, Rules};
use crate::recording::Key;
use crate::{End, Recording};

/// The sets of labels that name an application, in the order in which they count.
const NAMING: [&[&str]; 3] =
    [&["app.kubernetes.io/name", "app.kubernetes.io/instance", "app.kubernetes.io/component"], &["k8s-app"], &["app"]];

type Selector = BTreeMap<String, String>;

/// Which policies are wanted.
pub struct Scope {
    pub cluster: ClusterName,
    /// Empty for all.
    pub namespaces: Vec<String>,
    /// Whether connections that were denied are allowed too.
    pub includes_denied: bool,
}

pub struct Suggestion {
    pub policies: Vec<Value>,
    /// Pods and a PolicyTest with the connections that the policies allow.
    pub test: Vec<Value>,
    /// Connections that no rule can name.
    pub left_out: Vec<String>,
    /// What the policies may get wrong.
    pub limits: Vec<String>,
}

pub fn suggest(recording: &Recording, scope: &Scope) -> Suggestion {
    let labels: BTreeMap<&End, &Labels> = recording.pods.iter().map(|(labels, pod)| (pod, labels)).collect();
    let subject = |end: &End| {
        let labels = labels.get(end).filter(|labels| labels.cluster() == Some(scope.cluster.as_str()))?;
        let namespace = labels.namespace()?.to_owned();
        (scope.namespaces.is_empty() || scope.namespaces.contains(&namespace)).then(|| (namespace, selector(labels)))
    };
    // Names work only for pods whose queries pass the proxy.
    let asking = recording.connections.iter().filter(|(key, seen)| key.query.is_some() && seen.has_passed());
    let asking: BTreeSet<_> = asking.filter_map(|(key, _)| subject(&key.from)).collect();
    let (mut applications, mut cases, mut left_out) =
        (BTreeMap::<_, [Option<Rules>; 2]>::new(), Vec::new(), Vec::new());
    for (key, seen) in &recording.connections {
        let (mut case, mut is_ours) = (key.clone(), false);
        let mut is_wanted = seen.has_passed() || scope.includes_denied;
        if is_wanted && key.query.as_deref().is_some_and(|name| !is_name(name)) {
            left_out.push(key.flow().to_string());
            is_wanted = false;
        }
        for (side, (own, other)) in [(&key.from, &key.to), (&key.to, &key.from)].into_iter().enumerate() {
            let Some(subject) = subject(own) else { continue };
            let peer = match other {
                End::Pod { .. } => Peer::Pods(peer_selector(labels[other], &subject.0, &scope.cluster)),
                End::Resolved(names, address) => match names.iter().rfind(|name| is_name(name) && name.contains('.')) {
                    Some(name) if asking.contains(&subject) => Peer::Name(name.clone()),
                    _ => Peer::Address(*address),
                },
                End::Address(address) => Peer::Address(*address),
                other => Peer::Entity(other.to_string()),
            };
            match &peer {
                Peer::Name(name) => case.to = End::Name(name.clone()),
                Peer::Address(address) if side == 0 => case.to = End::Address(*address),
                _ => {}
            }
            let rules = applications.entry(subject).or_default()[side].get_or_insert_default();
            // A node always reaches its own pods.
            if is_wanted && (side, other) != (1, &End::Reserved(ReservedIdentity::Host)) {
                rules.allow(peer, key.port, key.query.clone().filter(|_| side == 0));
            }
            is_ours = true;
        }
        cases.extend((is_wanted && is_ours).then_some(case));
    }
    let mut names = BTreeSet::new();
    let policies = applications.into_iter().map(|(subject, sides)| policy(subject, sides, &mut names)).collect();
    let cases: BTreeSet<Key> = cases.into_iter().collect();
    let limits = recording.limits().into_iter().chain(doubtful_selectors(recording)).collect();
    Suggestion { policies, test: test_documents::of(&cases, &labels, &scope.cluster), left_out, limits }
}

/// Names the selectors that cover pods with different labels, or that will miss the next pod of a Job.
fn doubtful_selectors(recording: &Recording) -> Vec<String> {
    let mut counts: BTreeMap<_, usize> = BTreeMap::new();
    for labels in recording.pods.keys() {
        *counts.entry((labels.cluster(), labels.namespace().unwrap_or_default(), selector(labels))).or_default() += 1;
    }
    let doubt = |((_, namespace, selector), count): ((_, &str, Selector), usize)| {
        let text = selector.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",");
        if selector.keys().any(|key| key.ends_with("job-name")) {
            return Some(format!(
                "{text} in {namespace} selects one run of a Job, and not the next: give its pods a label app"
            ));
        }
        (count > 1)
            .then(|| format!("{text} in {namespace} selects {count} kinds of pods, and gives each the rights of all"))
    };
    counts.into_iter().filter_map(doubt).collect()
}

fn policy(
    (namespace, selector): (String, Selector),
    sides: [Option<Rules>; 2],
    taken: &mut BTreeSet<(String, String)>,
) -> Value {
    let words = selector.values().flat_map(|value| value.split(|letter: char| !letter.is_ascii_alphanumeric()));
    let mut words: Vec<_> = words.filter(|word| !word.is_empty()).take(8).collect();
    words.dedup();
    let stem =
        Some(words.join("-").to_lowercase()).filter(|stem| (1..60).contains(&stem.len())).unwrap_or("pods".to_owned());
    let mut names = (1..).map(|count| if count == 1 { stem.clone() } else { format!("{stem}-{count}") });
    let name = names.find(|name| taken.insert((namespace.clone(), name.clone())));
    let mut spec = json!({"endpointSelector": {"matchLabels": selector}});
    for (rules, (field, prefix)) in sides.into_iter().zip([("egress", "to"), ("ingress", "from")]) {
        if let Some(rules) = rules {
            spec[field] = rules.list(prefix).into();
        }
    }
    json!({"apiVersion": "cilium.io/v2", "kind": "CiliumNetworkPolicy", "metadata": {"name": name, "namespace": namespace}, "spec": spec})
}

/// The labels that name a pod's application; or else all its own, or its service account.
fn selector(labels: &Labels) -> Selector {
    let with = |is_wanted: &dyn Fn(&Label) -> bool| -> Option<Selector> {
        let wanted = labels.iter().filter(|label| is_wanted(label));
        Some(wanted.map(|label| (label.key().to_owned(), label.value().to_owned())).collect::<Selector>())
            .filter(|it| !it.is_empty())
    };
    let naming = NAMING.iter().find(|keys| labels.get(None, keys[0]).is_some());
    let of_application = naming.and_then(|keys| with(&|label| keys.contains(&label.key())));
    let of_account = || with(&|label| label.key() == keys::POLICY_SERVICE_ACCOUNT);
    of_application.or_else(|| with(&is_own)).or_else(of_account).unwrap_or_default()
}

fn peer_selector(labels: &Labels, namespace: &str, cluster: &ClusterName) -> Selector {
    let places = [
        (keys::POD_NAMESPACE, labels.namespace(), namespace),
        (keys::POLICY_CLUSTER, labels.cluster(), cluster.as_str()),
    ];
    let others = places
        .into_iter()
        .filter_map(|(key, its, own)| Some((key.to_owned(), its.filter(|its| *its != own)?.to_owned())));
    selector(labels).into_iter().chain(others).collect()
}

/// Whether a label stands in the Pod object.
fn is_own(label: &Label) -> bool {
    label.source() == "k8s" && label.key() != keys::POD_NAMESPACE && !label.key().starts_with("io.cilium.")
}

/// A pod chooses the names that it asks for. One with `*` must not become a pattern.
fn is_name(name: &str) -> bool {
    !name.is_empty() && !name.contains('*') && name.parse::<NamePattern>().is_ok()
}
