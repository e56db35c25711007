//! Decides which card of the map an end of a flow belongs to.

use hubble_flows::EndpointFields;
use hubble_flows::pb::Flow;
use serde::Serialize;

use crate::name;

const NAMESPACE_LABEL: &str = "k8s:io.kubernetes.pod.namespace=";

/// A card of the map.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Service {
    pub(crate) id: usize,
    kind: Kind,
    cluster: String,
    namespace: String,
    name: String,
    /// The value of `from` or `to` that finds its flows.
    filter: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Pods,
    /// The address of a Service that has no backend.
    Service,
    /// Nodes, the API server and other reserved identities.
    System,
    Dns,
    World,
}

/// One end of a flow.
#[derive(Clone, Copy)]
pub(crate) struct End<'a> {
    pub(crate) key: Key<'a>,
    fields: &'a EndpointFields,
}

/// Equal for all ends of one card, whichever node saw them. So it has no workload: only a pod's own node knows that.
#[derive(Clone, Copy, Hash)]
pub(crate) struct Key<'a> {
    kind: Kind,
    cluster: &'a str,
    namespace: &'a str,
    /// Empty for pods without a label that names their application.
    name: &'a str,
    /// The identity of such pods. For the world 1 if it is the client, so that links run from left to right.
    number: u32,
}

impl<'a> End<'a> {
    /// The source and the destination.
    pub(crate) fn both(flow: &'a Flow) -> [Self; 2] {
        let observer = flow.node_name.split_once('/').map_or("", |(cluster, _)| cluster);
        let source = (flow.sender(), &flow.source_service, &flow.source_names, 1);
        let destination = (flow.receiver(), &flow.destination_service, &flow.destination_names, 0);
        [source, destination].map(|(fields, service, names, side)| {
            let (cluster, namespace) = (fields.cluster_name.as_str(), fields.namespace.as_str());
            let key = |kind, cluster, namespace, name, number| Key { kind, cluster, namespace, name, number };
            let reserved = fields.reserved_label().and_then(|label| label.strip_prefix("reserved:"));
            let is_outside = fields.is_world() && reserved != Some("kube-apiserver") || fields.labels.is_empty();
            let key = match (reserved, service, names.iter().min()) {
                _ if !namespace.is_empty() || reserved.is_none() && !fields.pod_name.is_empty() => match fields.app() {
                    Some(app) => key(Kind::Pods, cluster, namespace, app, 0),
                    None => key(Kind::Pods, cluster, namespace, "", fields.identity),
                },
                (_, Some(service), _) if is_outside => {
                    key(Kind::Service, observer, &service.namespace, &service.name, 0)
                }
                (_, _, Some(name)) if is_outside => key(Kind::Dns, "", "", name, 0),
                _ if is_outside && fields.is_world() => key(Kind::World, "", "", "world", side),
                (Some("host"), ..) => key(Kind::System, observer, "", "host", 0),
                (Some(reserved), ..) => key(Kind::System, cluster, "", reserved, 0),
                (None, ..) => match fields.app() {
                    Some(app) => key(Kind::Pods, cluster, "", app, 0),
                    None => key(Kind::Pods, cluster, "", "", fields.identity),
                },
            };
            Self { key, fields }
        })
    }

    /// Whether it has a better name than other ends of its card may have.
    pub(crate) fn knows_workload(&self) -> bool {
        self.key.name.is_empty() && !self.fields.workloads.is_empty()
    }

    pub(crate) fn name(&self) -> String {
        let workload = self.fields.workloads.first().map_or("", |workload| &workload.name);
        let known = [self.key.name, workload, &self.fields.pod_name].into_iter().find(|name| !name.is_empty());
        known.map_or_else(|| format!("identity {}", self.fields.identity), name)
    }

    pub(crate) fn service(&self, id: usize) -> Service {
        let Key { kind, cluster, namespace, name: known, number } = self.key;
        let filter = match kind {
            Kind::Pods if known.is_empty() => number.to_string(),
            Kind::Pods => {
                let labels = || self.fields.labels.iter().map(String::as_str);
                let app = labels().find(|label| label.contains("app") && label.ends_with(&format!("={known}")));
                Vec::from_iter(app.into_iter().chain(labels().find(|label| label.starts_with(NAMESPACE_LABEL))))
                    .join(",")
            }
            Kind::Service => format!("service:{namespace}/{known}"),
            Kind::System => format!("reserved:{known}"),
            Kind::Dns => known.to_owned(),
            Kind::World => self.fields.reserved_label().unwrap_or_default().to_owned(),
        };
        Service {
            id,
            kind,
            cluster: name(cluster),
            namespace: name(namespace),
            name: self.name(),
            filter: name(&filter),
        }
    }
}
