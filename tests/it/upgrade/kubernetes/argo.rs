//! Applies the chart as Argo CD does: it renders without a cluster, applies all objects, and deletes those that are gone.

use anyhow::Result;
use serde_json::Value;
use testbed::kubernetes::{CHART, Cluster};

use super::scene::save;

/// The objects that a cluster should have.
#[derive(PartialEq)]
pub(super) struct Rendering(Vec<Value>);

impl Rendering {
    /// What Helm has installed.
    pub(super) fn installed(cluster: &Cluster) -> Result<Self> {
        Self::parse(&cluster.api.helm(&["get", "manifest", "causeway"])?)
    }

    /// Today's chart, with the values of the Helm release and one more.
    pub(super) fn of_today(cluster: &Cluster, value: &str) -> Result<Self> {
        let values = save(cluster, &cluster.api.helm(&["get", "values", "causeway", "-o", "yaml"])?)?;
        let kinds = kinds(cluster)?;
        let options = ["--include-crds", "--api-versions", &kinds, "--values", &values, "--set", value];
        Self::parse(&cluster.api.helm(&[&["template", "causeway", CHART][..], &options].concat())?)
    }

    /// Argo CD runs the hooks for a deletion only when the application is deleted.
    fn parse(text: &str) -> Result<Self> {
        let mut objects: Vec<Value> = serde_saphyr::from_multiple(text)?;
        objects.retain(|object| object.is_object() && annotation(object, "helm.sh/hook") != "post-delete");
        Ok(Self(objects))
    }

    pub(super) fn sync(&self, cluster: &Cluster, former: &Self) -> Result<()> {
        let kubectl = |verb: &str, objects: Vec<&Value>| {
            let documents: Vec<String> = objects.into_iter().map(Value::to_string).collect();
            let file = save(cluster, &documents.join("\n"))?;
            cluster.kubectl(&format!("{verb} -f {file}")).map(drop)
        };
        kubectl("apply --server-side --force-conflicts --field-manager=argocd-controller", self.0.iter().collect())?;
        let is_kept = |old: &Value| {
            annotation(old, "argocd.argoproj.io/sync-options").contains("Prune=false")
                || self
                    .0
                    .iter()
                    .any(|new| new["kind"] == old["kind"] && new["metadata"]["name"] == old["metadata"]["name"])
        };
        let gone: Vec<&Value> = former.0.iter().filter(|old| !is_kept(old)).collect();
        if gone.is_empty() { Ok(()) } else { kubectl("delete --ignore-not-found", gone) }
    }
}

/// Argo CD tells Helm which kinds the cluster has.
fn kinds(cluster: &Cluster) -> Result<String> {
    let mut kinds = Vec::new();
    for line in cluster.kubectl("api-resources --no-headers")?.lines() {
        if let [.., version, _namespaced, kind] = line.split_whitespace().collect::<Vec<_>>()[..] {
            kinds.push(format!("{version},{version}/{kind}"));
        }
    }
    Ok(kinds.join(","))
}

fn annotation<'a>(object: &'a Value, name: &str) -> &'a str {
    object["metadata"]["annotations"][name].as_str().unwrap_or_default()
}
