//! Extracts the part of a manifest that may be in a bug report: objects that the agent uses, with their network
//! settings.
//!
//! The same file may have Secrets and ConfigMaps, and pods may have passwords in their environment. So only fields that
//! are known to be harmless are kept. Unknown annotations are removed, because they may contain a copy of the object.

use serde_json::{Map, Value, json};

use crate::{ParseOptions, Text, Verdict, document, parse};

/// The part of a file that may be published.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Excerpt {
    /// The objects, with their harmless fields.
    pub objects: Vec<Value>,
    /// Number of documents that are left out: of other kinds, or refused.
    pub left_out: usize,
}

/// Sections of an object that contain only names, addresses and ports.
const SECTIONS: [&str; 8] =
    ["spec", "specs", "status", "addressType", "endpoints", "ports", "namespace", "security-labels"];

/// Reads a manifest; `None` if it is not valid YAML.
pub fn excerpt(file: &str, text: &str) -> Option<Excerpt> {
    // The name of the cluster does not affect whether an object is valid.
    let options = ParseOptions::new("");
    let mut excerpt = Excerpt::default();
    let reading = document::read(&file.into(), &Text { text: text.to_owned(), is_whole: true });
    if !reading.unreadable.is_empty() {
        return None;
    }
    for document in reading.documents {
        match parse(&document, &options) {
            (Some(key), Verdict::Taken(..)) => excerpt.objects.push(harmless(key.kind, &document.value)),
            _ => excerpt.left_out += 1,
        }
    }
    Some(excerpt)
}

pub(crate) fn harmless(kind: &str, object: &Value) -> Value {
    let mut shown = pick(object, &["apiVersion", "kind"]);
    let mut metadata = pick(&object["metadata"], &["name", "namespace", "labels", "creationTimestamp"]);
    let annotations = object["metadata"]["annotations"].as_object().into_iter().flatten();
    let annotations: Map<_, _> =
        annotations.filter(|(key, _)| is_read(key)).map(|(key, value)| (key.clone(), value.clone())).collect();
    if !annotations.is_empty() {
        metadata.insert("annotations".to_owned(), Value::Object(annotations));
    }
    shown.insert("metadata".to_owned(), Value::Object(metadata));
    match kind {
        "Namespace" => {}
        // Envoy's resources may have keys and passwords.
        _ if kind.ends_with("EnvoyConfig") => {
            shown.insert(
                "spec".to_owned(),
                Value::Object(pick(&object["spec"], &["services", "backendServices", "nodeSelector"])),
            );
        }
        "Node" => {
            shown.insert("spec".to_owned(), Value::Object(pick(&object["spec"], &["podCIDR", "podCIDRs"])));
            shown.insert("status".to_owned(), Value::Object(pick(&object["status"], &["addresses"])));
        }
        "Pod" => {
            let mut spec = pick(&object["spec"], &["serviceAccountName", "nodeName", "hostNetwork"]);
            let containers = object["spec"]["containers"].as_array().into_iter().flatten();
            let containers: Vec<_> = containers.map(|container| pick(container, &["name", "ports"])).collect();
            spec.insert("containers".to_owned(), json!(containers));
            shown.insert("spec".to_owned(), Value::Object(spec));
            shown.insert("status".to_owned(), Value::Object(pick(&object["status"], &["podIP", "podIPs", "hostIP"])));
        }
        _ => shown.extend(pick(object, &SECTIONS)),
    }
    Value::Object(shown)
}

fn pick(value: &Value, fields: &[&str]) -> Map<String, Value> {
    let field = |name: &&str| Some(((*name).to_owned(), value.get(*name)?.clone()));
    fields.iter().filter_map(field).collect()
}

/// Whether Cilium uses this annotation, or Kubernetes on a Service.
fn is_read(annotation: &str) -> bool {
    let prefix = annotation.split_once('/').map_or("", |(prefix, _)| prefix);
    ["cilium.io", "io.cilium", "service.kubernetes.io"].contains(&prefix) || prefix.ends_with(".cilium.io")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Manifests with secrets. Each secret is `hunter`.
    const FILE: &str = r#"
apiVersion: v1
kind: Service
metadata:
  name: web
  annotations:
    service.cilium.io/global: "true"
    kubectl.kubernetes.io/last-applied-configuration: |
      {"kind":"Secret","data":{"a":"hunter"}}
spec: {ports: [{port: 80}]}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  serviceAccountName: shop
  containers:
  - name: web
    image: registry.example/web
    command: [run, --token, hunter]
    env: [{name: DB, value: hunter}]
    ports: [{name: http, containerPort: 80}]
--- # as text
"apiVersion": "v1"
"kind": !!str "Secret"
metadata: {name: plain}
stringData:
  note: |
    hunter
---
{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"x": "hunter"}}
---
apiVersion: v1
kind: List
items: [{apiVersion: v1, kind: Secret, metadata: {name: s}, data: {x: hunter}}]
"#;

    #[test]
    fn objects_that_we_use_are_shown_without_what_we_do_not_read() {
        let found = excerpt("all.yaml", FILE).unwrap();
        let text = serde_json::to_string(&found.objects).unwrap();
        assert!(!text.contains("hunter") && !text.contains("registry"), "{text}");
        assert_eq!((found.objects.len(), found.left_out), (2, 3));
        for part in
            [r#""service.cilium.io/global":"true""#, r#""ports":[{"port":80}]"#, r#""app":"web""#, "shop", "http"]
        {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn a_file_that_is_not_understood_stays_out() {
        for text in ["apiVersion: v1\nkind: Service\n---\nkind: [Secret\nhunter", "a: 1\n\tb: hunter: x"] {
            assert_eq!(excerpt("odd.yaml", text), None, "{text}");
        }
        let refused = "apiVersion: cilium.io/v2\nkind: CiliumNetworkPolicy\nmetadata: {name: p}\nspec: {hunter: 1}";
        assert_eq!(excerpt("p.yaml", refused), Some(Excerpt { objects: Vec::new(), left_out: 1 }));
    }
}
