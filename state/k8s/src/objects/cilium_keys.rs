//! Names the annotations and fields of Cilium that an object has, and that have no effect here.

use std::sync::LazyLock;

use serde_json::Value;

use crate::Remark;

/// Each key, with what happens instead.
static MISSING: LazyLock<Vec<(&str, &str)>> = LazyLock::new(|| {
    let rows = include_str!("cilium_keys.txt").lines().filter(|line| !line.starts_with('#'));
    rows.filter_map(|row| row.split_once(" missing ")).collect()
});

pub(super) fn missing(object: &Value) -> impl Iterator<Item = Remark> {
    MISSING.iter().filter_map(move |(key, instead)| {
        let path = place_of(key, object)?;
        Some(Remark { path, rule: format!("Causeway lacks this, so {instead}"), degrades: false })
    })
}

/// Where the object first has a key of the list.
fn place_of(key: &str, object: &Value) -> Option<String> {
    let in_metadata =
        |part: &str, key: &str| object["metadata"][part].get(key).map(|_| format!("metadata.{part}[{key:?}]"));
    match key.split_once(':') {
        None => in_metadata("annotations", key),
        Some(("label", label)) => in_metadata("labels", label),
        Some(("field", field)) if is_of_cilium(object) => {
            let field = field.strip_prefix("spec.")?;
            let in_list = || items(&object["specs"]).position(|spec| spec.get(field).is_some());
            let in_spec = object["spec"].get(field).map(|_| format!("spec.{field}"));
            in_spec.or_else(|| Some(format!("specs[{}].{field}", in_list()?)))
        }
        // The kubelet tells the runtime only the host ports of `containers`.
        Some(("core", "PodSpec.initContainers")) if object["spec"]["hostNetwork"] != true => {
            let has_host_port = |it: &Value| items(&it["ports"]).any(|port| port["hostPort"].as_u64() > Some(0));
            let position = items(&object["spec"]["initContainers"]).position(has_host_port)?;
            Some(format!("spec.initContainers[{position}].ports"))
        }
        Some(_) => None,
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn is_of_cilium(object: &Value) -> bool {
    object["apiVersion"] == "cilium.io/v2"
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{ParseOptions, Verdict};

    #[test]
    fn an_object_is_told_of_each_annotation_without_effect() {
        let annotations = "{cni.cilium.io/mac-address: '02:00:00:00:00:01', ipam.cilium.io/ip-pool: default}";
        let text = format!("{{apiVersion: v1, kind: Pod, metadata: {{name: a, annotations: {annotations}}}}}");
        let reading = crate::read(&"pod.yaml".into(), &crate::Text { text, is_whole: true });
        let (_, Verdict::Taken(_, remarks)) = crate::parse(&reading.documents[0], &ParseOptions::test()) else {
            panic!("the pod is refused");
        };
        assert!(matches!(&remarks[..], [only] if only.rule.ends_with("another MAC address")), "{remarks:?}");
    }

    #[test]
    fn labels_and_fields_without_effect_are_found() {
        for (object, path) in [
            (
                json!({"metadata": {"labels": {"io.cilium/mtls-enabled": "true"}}}),
                r#"metadata.labels["io.cilium/mtls-enabled"]"#,
            ),
            (json!({"apiVersion": "cilium.io/v2", "specs": [{}, {"log": {"value": "a"}}]}), "specs[1].log"),
            (
                json!({"spec": {"initContainers": [{"ports": [{}]}, {"ports": [{"hostPort": 80}]}]}}),
                "spec.initContainers[1].ports",
            ),
        ] {
            assert_eq!(Vec::from_iter(super::missing(&object).map(|remark| remark.path)), [path]);
        }
    }
}
