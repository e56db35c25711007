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
    let path_of = |key: &str| match key.strip_prefix("field:spec.") {
        Some(field) => object["spec"].get(field).filter(|_| is_of_cilium(object)).map(|_| format!("spec.{field}")),
        None => object["metadata"]["annotations"].get(key).map(|_| format!("metadata.annotations[{key:?}]")),
    };
    MISSING.iter().filter_map(move |(key, instead)| {
        Some(Remark { path: path_of(key)?, rule: format!("Causeway lacks this, so {instead}"), degrades: false })
    })
}

fn is_of_cilium(object: &Value) -> bool {
    object["apiVersion"] == "cilium.io/v2"
}

#[cfg(test)]
mod tests {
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
}
