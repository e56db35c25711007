//! Parses Namespaces.

use std::sync::Arc;

use serde_json::Value;
use tables::{Namespace, PoolChoice};

use super::metadata;
use crate::Refused;

/// Whether the namespace is exported to other clusters: `true` in any case; everything else means no.
const GLOBAL: &str = "clustermesh.cilium.io/global";

/// Returns the labels, with the name label that Kubernetes always adds.
pub(super) fn parse(value: &Value, name: Arc<str>) -> Result<Namespace, Refused> {
    let object: metadata::OnlyMetadata = metadata::typed(value)?;
    let mut labels = metadata::labels(object.metadata.labels)?;
    labels.insert("kubernetes.io/metadata.name".to_owned(), name.to_string());
    let annotations = object.metadata.annotations.unwrap_or_default();
    let is_global = annotations.get(GLOBAL).map(|text| text.eq_ignore_ascii_case("true"));
    let pools = PoolChoice::from_annotations(&annotations);
    Ok(Namespace { name, labels, pools, is_global })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// An invalid annotation must not make the labels of the namespace invalid.
    #[test]
    fn a_namespace_is_global_or_not_whatever_it_says() {
        for (annotations, expected) in [
            (json!({}), None),
            (json!({GLOBAL: "TRUE"}), Some(true)),
            (json!({GLOBAL: "false"}), Some(false)),
            (json!({GLOBAL: "yes"}), Some(false)),
        ] {
            let value = json!({"metadata": {"name": "shop", "annotations": annotations}});
            let namespace = parse(&value, "shop".into()).unwrap();
            assert_eq!((namespace.is_global, namespace.labels.len()), (expected, 1));
        }
    }
}
