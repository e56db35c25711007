//! Parses Pods.

use std::net::IpAddr;
use std::sync::Arc;

use k8s_openapi::api::core::v1::{self, Container, ContainerPort, PodSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use model::NamedPort;
use serde::Deserialize;
use serde_json::Value;
use tables::{Pod, PodDetails, PoolChoice};

use super::metadata;
use crate::spelling::unknown;
use crate::{Refused, Remark, label};

/// The fields of a Pod that are used. Errors elsewhere, for example in its volumes, must not make its labels invalid.
#[derive(Deserialize, Default)]
#[serde(default)]
struct UsedFields {
    metadata: ObjectMeta,
    spec: Spec,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    service_account_name: Option<String>,
    containers: Option<Vec<Ports>>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Ports {
    ports: Option<Vec<ContainerPort>>,
}

/// Parses labels, service account and named ports.
pub(super) fn parse(value: &Value, namespace: Arc<str>, name: Arc<str>) -> Result<(Pod, Vec<Remark>), Refused> {
    let UsedFields { metadata: meta, spec } = metadata::typed(value)?;
    let mut remarks = misspelt(value);
    let labels = metadata::labels(meta.labels)?;
    for (key, value) in &labels {
        // Without an API server nobody has checked the label. The pod keeps it, but no selector can match it.
        if let Err(rule) = label::check(key, value) {
            remarks.push(Remark { path: format!("metadata.labels[{key:?}]"), rule, degrades: true });
        }
    }
    let annotations = meta.annotations.unwrap_or_default();
    let mut ports = spec.containers.iter().flatten().flat_map(|container| container.ports.iter().flatten());
    let is_running = value["status"]["phase"] == "Running" && meta.deletion_timestamp.is_none();
    let has_ended = value["status"]["phase"] == "Succeeded" || value["status"]["phase"] == "Failed";
    let details = PodDetails {
        object_uid: meta.uid.as_deref().unwrap_or_default().into(),
        is_on_pod_network: is_running && value["status"]["podIP"].is_string() && value["spec"]["hostNetwork"] != true,
        was_connected: (value["status"]["podIP"].is_string() || has_ended) && value["spec"]["hostNetwork"] != true,
        is_unready: meta.deletion_timestamp.is_some() || is_unready(&value["status"]),
        host_ips: host_ips(value),
        has_host_port: ports.any(|port| port.host_port.is_some_and(|port| port > 0)),
        workload: workload(value),
    };
    // A static pod has another UID at the API server than at the kubelet, which writes its own into this annotation.
    let uid = annotations.get("kubernetes.io/config.mirror").cloned().or(meta.uid).map(Into::into);
    let pools = PoolChoice::from_annotations(&annotations);
    let mut named_ports = Vec::new();
    for (container, ports) in spec.containers.into_iter().flatten().enumerate() {
        for (index, port) in ports.ports.into_iter().flatten().enumerate() {
            let Some(name) = port.name.filter(|name| !name.is_empty()) else { continue };
            let path = |field| format!("spec.containers[{container}].ports[{index}].{field}");
            let number = u16::try_from(port.container_port).ok().filter(|number| *number > 0);
            let number = number.ok_or_else(|| {
                Refused::at(path("containerPort"), format!("{} is not 1 to 65535", port.container_port))
            })?;
            let proto = port.protocol.as_deref().unwrap_or("TCP");
            let proto = proto
                .parse()
                .map_err(|_| Refused::at(path("protocol"), format!("{proto:?} is not TCP, UDP or SCTP")))?;
            named_ports.push(NamedPort { name: name.into(), port: number, proto });
        }
    }
    named_ports.sort_by(|a, b| a.name.cmp(&b.name));
    let account = spec.service_account_name.filter(|account| !account.is_empty());
    let service_account = account.as_deref().unwrap_or("default").into();
    Ok((Pod { namespace, name, uid, labels, service_account, named_ports, pools, details }, remarks))
}

/// A Pod in a file usually has no status, and counts as ready.
fn is_unready(status: &Value) -> bool {
    let ready = status["conditions"].as_array().into_iter().flatten().find(|condition| condition["type"] == "Ready");
    ready.map_or(status["phase"].is_string(), |ready| ready["status"] != "True")
}

fn host_ips(pod: &Value) -> Vec<IpAddr> {
    let listed = pod["status"]["podIPs"].as_array().filter(|_| pod["spec"]["hostNetwork"] == true);
    listed.into_iter().flatten().filter_map(|entry| entry["ip"].as_str()?.parse().ok()).collect()
}

/// The pod's controller. The ReplicaSets of a Deployment and the Jobs of a CronJob are known by their names, so that nobody has to
/// watch them.
fn workload(pod: &Value) -> Option<(Arc<str>, Arc<str>)> {
    let metadata = &pod["metadata"];
    let owner = metadata["ownerReferences"].as_array()?.iter().find(|owner| owner["controller"] == true)?;
    let (kind, name) = (owner["kind"].as_str()?, owner["name"].as_str()?);
    let label = |key: &str| metadata["labels"][key].as_str();
    let is_time = |text: &str| (8..=10).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    let (kind, name) = match (kind, name.rsplit_once('-'), label("deploymentconfig")) {
        ("ReplicaSet", Some((stem, hash)), _) if label("pod-template-hash") == Some(hash) => ("Deployment", stem),
        ("Job", Some((stem, time)), _) if is_time(time) => ("CronJob", stem),
        ("ReplicationController", _, Some(config)) => ("DeploymentConfig", config),
        // The kubelet makes its node the owner of a static pod.
        ("Node", ..) => return None,
        _ => (kind, name),
    };
    Some((kind.into(), name.into()))
}

/// Finds unknown fields in the sections that are used.
fn misspelt(value: &Value) -> Vec<Remark> {
    let mut remarks = metadata::misspelt::<v1::Pod>(value);
    remarks.extend(unknown::<PodSpec>(&value["spec"], "spec"));
    for (container, one) in value["spec"]["containers"].as_array().into_iter().flatten().enumerate() {
        let path = format!("spec.containers[{container}]");
        remarks.extend(unknown::<Container>(one, &path));
        for (port, one) in one["ports"].as_array().into_iter().flatten().enumerate() {
            remarks.extend(unknown::<ContainerPort>(one, &format!("{path}.ports[{port}]")));
        }
    }
    remarks
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(value: Value) -> (Pod, String) {
        let (pod, remarks) = parse(&value, "shop".into(), "web".into()).unwrap();
        (pod, remarks.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))
    }

    #[test]
    fn what_a_pod_mounts_and_needs_costs_it_no_label() {
        let containers = json!([{
            "name": "main",
            "resources": {"limits": {"cpu": 1, "memory": "1Gi"}},
            "ports": [{"name": "http", "containerPort": 80}, {"containerPort": 81}],
        }]);
        let (pod, remarks) =
            pod(json!({"metadata": {"name": "web", "labels": {"app": "web"}}, "spec": {"containers": containers}}));
        assert_eq!((pod.labels["app"].as_str(), pod.named_ports.len(), remarks.as_str()), ("web", 1, ""));
    }

    #[test]
    fn misspelt_fields_and_labels_are_named() {
        let (pod, remarks) =
            pod(json!({"metadata": {"name": "kiosk", "label": {"app": "web"}, "labels": {"tier": "front end"}}}));
        assert_eq!(pod.labels.len(), 1);
        assert!(remarks.contains("metadata.label: ") && remarks.contains("is labels meant?"), "{remarks}");
        assert!(remarks.contains("no label has the value \"front end\""), "{remarks}");
    }

    #[test]
    fn the_workload_is_the_object_that_people_write() {
        let check = |kind: &str, name: &str, expected: Option<&str>| {
            let owners =
                serde_json::json!([{"kind": "Other", "name": "x"}, {"kind": kind, "name": name, "controller": true}]);
            let pod =
                serde_json::json!({"metadata": {"labels": {"pod-template-hash": "5d9f"}, "ownerReferences": owners}});
            assert_eq!(workload(&pod).map(|(kind, name)| format!("{kind}/{name}")).as_deref(), expected);
        };
        check("ReplicaSet", "my-web-5d9f", Some("Deployment/my-web"));
        check("ReplicaSet", "my-web", Some("ReplicaSet/my-web"));
        check("Job", "backup-29012345", Some("CronJob/backup"));
        check("Job", "backup-1", Some("Job/backup-1"));
        check("StatefulSet", "db", Some("StatefulSet/db"));
        check("Node", "one", None);
    }
}
