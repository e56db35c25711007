//! The objects of a revision of Helm's release, and whether the cluster still has them.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;

/// What tells renderings apart in the agents' DaemonSet. Other fields may be changed by the API server or a webhook.
const MARKS: [&str; 2] =
    ["/metadata/annotations/causeway~1rendered", "/spec/template/metadata/annotations/causeway~1config-checksum"];

/// The objects, without hooks, in YAML.
#[derive(Default, Deserialize)]
pub(super) struct Manifest(String);

impl Manifest {
    pub(super) fn objects(&self, kind: &str) -> impl Iterator<Item = Result<Value>> {
        let line = format!("kind: {kind}");
        let documents = self.0.split("\n---\n").filter(move |document| document.lines().any(|other| other == line));
        documents.map(move |document| {
            runtime::yaml::from_str(document).with_context(|| format!("understand a {kind} of Helm's release"))
        })
    }

    /// Whether the cluster's DaemonSet of `agents` may be of this rendering.
    pub(super) fn has_made(&self, agents: &Value) -> bool {
        let rendered = self.object("DaemonSet", "causeway").unwrap_or_default();
        // An older chart lacks a mark, and leaves in place the one that somebody else has set.
        MARKS.iter().all(|mark| rendered.pointer(mark).is_none_or(|value| agents.pointer(mark) == Some(value)))
    }

    /// The names of the options in which the cluster's `config` differs, sorted.
    pub(super) fn edited_options(&self, config: &Value) -> Vec<String> {
        let rendered = self.object("ConfigMap", "causeway-config").unwrap_or_default();
        let (rendered, present) = (&rendered["data"], &config["data"]);
        let options = [rendered, present].into_iter().filter_map(Value::as_object);
        let names: BTreeSet<&String> = options.flat_map(|options| options.keys()).collect();
        names.into_iter().filter(|name| rendered[*name] != present[*name]).cloned().collect()
    }

    /// A chart that includes ours may have documents that we cannot read.
    fn object(&self, kind: &str, name: &str) -> Option<Value> {
        self.objects(kind).flatten().find(|object| object["metadata"]["name"] == name)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn agents(rendered: Option<&str>, checksum: &str) -> Value {
        let annotations = rendered.map_or(json!({}), |how| json!({"causeway/rendered": how}));
        let template = json!({"metadata": {"annotations": {"causeway/config-checksum": checksum}}});
        let metadata = json!({"name": "causeway", "annotations": annotations});
        json!({"kind": "DaemonSet", "metadata": metadata, "spec": {"template": template}})
    }

    fn manifest(object: &Value) -> Manifest {
        Manifest(format!("---\nkind: DaemonSet\n{{\n---\n{}", runtime::yaml::to_string(object).unwrap()))
    }

    #[test]
    fn another_rendering_is_told_by_the_marks_that_the_revision_has() {
        let today = manifest(&agents(Some("online"), "a"));
        assert!(today.has_made(&agents(Some("online"), "a")));
        assert!(!today.has_made(&agents(Some("offline"), "a")));
        assert!(!today.has_made(&agents(Some("online"), "b")));
        let older = manifest(&agents(None, "a"));
        assert!(older.has_made(&agents(Some("offline"), "a")));
        assert!(!older.has_made(&agents(Some("offline"), "b")));
    }

    #[test]
    fn an_option_is_edited_if_it_was_changed_added_or_removed() {
        let config = |data| json!({"kind": "ConfigMap", "metadata": {"name": "causeway-config"}, "data": data});
        let rendered = manifest(&config(json!({"changed": "1", "kept": "1", "removed": "1"})));
        let present = config(json!({"added": "1", "changed": "2", "kept": "1"}));
        assert_eq!(rendered.edited_options(&present), ["added", "changed", "removed"]);
    }
}
