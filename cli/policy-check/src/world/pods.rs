//! The pods of a cluster with their identities: its Pods, and one for each Deployment and the like.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use k8s::{Document, Object, ObjectKey, Objects, ParseOptions, Verdict};
use model::{ClusterName, LabelFilter, NumericIdentity, PodFacts};
use policy::explain::Party;
use serde_json::{Value, json};

#[derive(Debug, Clone)]
pub struct Pod {
    pub cluster: ClusterName,
    pub namespace: String,
    pub name: String,
    /// `spec.nodeName`.
    pub node: Option<String>,
    /// With `hostNetwork`, policy sees it as its node.
    pub is_on_host: bool,
    /// Those of its status.
    pub addresses: Vec<IpAddr>,
    pub party: Party,
}

pub(super) fn read(
    documents: &[&Document],
    cluster: &ClusterName,
    mut numbers: RangeInclusive<u32>,
    namespaces: [&Objects; 2],
) -> Result<Vec<Pod>, String> {
    let of_workloads: Vec<Document> = documents.iter().filter_map(|document| of_workload(document)).collect();
    let pods = documents.iter().copied().filter(|document| document.value["kind"] == "Pod");
    let (options, filter) = (ParseOptions::new(cluster.as_str()), LabelFilter::default());
    let (mut found, mut identities) = (BTreeMap::new(), BTreeMap::new());
    for document in of_workloads.iter().chain(pods) {
        let (Some(key), Verdict::Taken(object, _)) = k8s::parse(document, &options) else { continue };
        let Object::Pod(pod) = *object else { continue };
        let of_namespace = ObjectKey { kind: "Namespace", namespace: "".into(), name: pod.namespace.clone() };
        let namespace_labels = match namespaces.iter().find_map(|objects| objects.get(&of_namespace)).map(|one| &**one)
        {
            Some(Object::Namespace(namespace)) => &namespace.labels,
            _ => &BTreeMap::new(),
        };
        let facts = PodFacts {
            cluster,
            namespace: &pod.namespace,
            namespace_labels,
            service_account: &pod.service_account,
            labels: &pod.labels,
            named_ports: &pod.named_ports,
            filter: &filter,
        };
        let failed = |why: &str| format!("{}:{}: {key}: {why}", document.file, document.line);
        let labels = facts.identity_labels().map_err(|error| failed(&error.to_string()))?;
        let number = *identities.entry(labels.clone()).or_insert_with(|| numbers.next());
        let identity = NumericIdentity::new(number.ok_or_else(|| failed("its cluster has no identity left"))?);
        let (spec, status) = (&document.value["spec"], &document.value["status"]);
        let listed = status["podIPs"].as_array().into_iter().flatten().map(|address| &address["ip"]);
        let pod = Pod {
            cluster: cluster.clone(),
            namespace: pod.namespace.to_string(),
            name: pod.name.to_string(),
            node: spec["nodeName"].as_str().map(str::to_owned),
            is_on_host: spec["hostNetwork"] == true,
            addresses: listed.chain([&status["podIP"]]).filter_map(|address| address.as_str()?.parse().ok()).collect(),
            party: Party::new(identity, labels),
        };
        found.insert(key, pod);
    }
    Ok(found.into_values().collect())
}

/// The Pod that the template of a workload describes, with the workload's name.
fn of_workload(document: &Document) -> Option<Document> {
    let path = match document.value["kind"].as_str()? {
        "Deployment" | "StatefulSet" | "DaemonSet" | "ReplicaSet" | "Job" => "/spec/template",
        "CronJob" => "/spec/jobTemplate/spec/template",
        _ => return None,
    };
    let (template, own): (&Value, _) = (document.value.pointer(path)?, &document.value["metadata"]);
    let metadata =
        json!({"name": own["name"], "namespace": own["namespace"], "labels": template["metadata"]["labels"]});
    let mut pod = document.clone();
    pod.value = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template.get("spec").unwrap_or(&json!({}))});
    Some(pod)
}
