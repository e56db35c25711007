//! The labels of a pod's identity, and what else is known of the pod: from its Pod object or, while there is none, from CNI.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use model::{
    ClusterName, FixedIdentities, GivenLabels, Label, LabelFilter, Labels, NamedPort, NumericIdentity, PodFacts, keys,
};
use statedb::Snapshot;
use tables::{Endpoint, Namespace, Pod};

/// What turns a pod's labels into the labels of its identity.
#[derive(Debug, Clone)]
pub struct Labelling {
    /// Our own cluster.
    pub cluster: ClusterName,
    /// Which of a pod's labels count.
    pub filter: LabelFilter,
    /// Numbers that pods may ask for by name.
    pub fixed: FixedIdentities,
    /// Whether every pod has a Pod object, because the objects come from an API server. A pod without one must wait.
    pub requires_objects: bool,
}

/// What an endpoint's row has of its pod, beside the labels of its identity.
pub(crate) struct PodDetails {
    service_account: Arc<str>,
    named_ports: Vec<NamedPort>,
    given_labels: GivenLabels,
}

/// Says that an endpoint has no labels because nobody gave any, and how to give them; `None` when it has.
pub fn without_labels(row: &Endpoint) -> Option<String> {
    let (namespace, name) = (&row.namespace, &row.pod_name);
    (row.identity == Some(NumericIdentity::INIT)).then(|| {
        format!(
            "there is no Pod object {namespace}/{name}, and CNI gave no labels, so policy knows the pod only as \
             reserved:init. Add the object to the directory of --k8s-manifests, or connect the pod again with labels: \
             args.cni.labels in the network configuration, or K8S_POD_LABELS=app:web,tier:db in CNI_ARGS"
        )
    })
}

// === impl Labelling ===

impl Labelling {
    /// The labels of an endpoint's identity, and the rest. `None` leaves the endpoint as it is: nobody describes it, or
    /// its Pod object is gone while the sandbox still runs. `wanted` are the labels that it has asked an identity for.
    pub(crate) fn describe(
        &self,
        row: &Endpoint,
        wanted: Option<&Labels>,
        pods: &Snapshot<Pod>,
        namespaces: &Snapshot<Namespace>,
    ) -> Option<(Labels, PodDetails)> {
        let pod = pods.get(&(row.namespace.clone(), row.pod_name.clone()));
        let pod = pod.filter(|pod| pod.has_uid(row.pod_uid.as_deref()));
        let namespace = namespaces.get(&row.namespace).map(|namespace| Cow::Borrowed(&namespace.labels));
        let (labels, namespace_labels, details) = match pod {
            Some(pod) => {
                let details = PodDetails {
                    service_account: pod.service_account.clone(),
                    named_ports: pod.named_ports.clone(),
                    given_labels: GivenLabels::default(),
                };
                (&pod.labels, namespace.unwrap_or_default(), details)
            }
            None if row.given_labels.is_empty() => return None,
            None => {
                let details = PodDetails {
                    service_account: "default".into(),
                    named_ports: row.named_ports.clone(),
                    given_labels: row.given_labels.clone(),
                };
                // An agent that starts again knows its endpoints before it has read any object.
                let namespace = namespace.unwrap_or_else(|| Cow::Owned(namespace_labels_in_force(row)));
                (row.given_labels.as_map(), namespace, details)
            }
        };
        // Earlier versions had no labels for named ports. As in Cilium, running pods keep their identities at an upgrade.
        let predates_port_labels = row.identity.is_some_and(NumericIdentity::is_allocated)
            && row.named_ports == details.named_ports
            && NamedPort::of_labels(wanted.unwrap_or(&row.labels)).is_empty();
        let facts = PodFacts {
            named_ports: if predates_port_labels { &[] } else { &details.named_ports },
            cluster: &self.cluster,
            namespace: &row.namespace,
            namespace_labels: &namespace_labels,
            service_account: &details.service_account,
            labels,
            filter: &self.filter,
        };
        match facts.identity_labels() {
            Ok(labels) => Some((labels, details)),
            Err(error) => {
                // All labels have been checked; a set that still breaks a rule keeps what is in force.
                let pod = format!("{}/{}", row.namespace, row.pod_name);
                tracing::warn!(
                    %pod, %error,
                    "the labels are not valid for an identity: the endpoint keeps its current one"
                );
                None
            }
        }
    }
}

fn namespace_labels_in_force(row: &Endpoint) -> BTreeMap<String, String> {
    let of_kubernetes = row.labels.iter().filter(|label| label.source() == Label::K8S);
    let of_namespace = of_kubernetes.filter_map(|label| {
        let key = label.key().strip_prefix(keys::NAMESPACE_LABELS)?;
        Some((key.to_owned(), label.value().to_owned()))
    });
    of_namespace.collect()
}

// === impl PodDetails ===

impl PodDetails {
    /// True when the row changes.
    pub(crate) fn write_to(self, row: &mut Endpoint) -> bool {
        let changed = row.service_account != self.service_account
            || row.named_ports != self.named_ports
            || row.given_labels != self.given_labels;
        row.service_account = self.service_account;
        row.named_ports = self.named_ports;
        row.given_labels = self.given_labels;
        changed
    }
}
