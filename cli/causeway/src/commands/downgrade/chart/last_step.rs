//! How Helm gets to the older chart: by an upgrade. A rollback would bring back all that its revision has found in the cluster,
//! such as authorities, the store's node and the API server's address.

use anyhow::Result;
use cli_support::kubernetes::{Cluster, Release};
use model::Defaults;
use serde_json::Value;

use crate::commands::chart::STORE_LABEL;
use crate::commands::downgrade::losses::Loss;

/// A warning for those who would roll back anyway, if that reopens the mesh.
pub(super) async fn warning(cluster: &Cluster, release: &Release, target: Defaults) -> Result<Option<Loss>> {
    // The chart of 0.2.0 has the version of the release before it.
    let version = if target == Defaults::V0_2 { "0.1.0".to_owned() } else { target.to_string() };
    let Some(older) = release.last_of(cluster, &version).await? else { return Ok(None) };
    let secrets = older.outdated_secrets(cluster).await?.join(", ");
    let revision = older.revision;
    Ok((!secrets.is_empty()).then(|| {
        Loss::of_security(format!(
            "Do not roll back: revision {revision} has a former authority in {secrets}, which would be trusted again"
        ))
    }))
}

/// The lines that tell the user.
pub(super) async fn lines(cluster: &Cluster, release: &Release, target: Defaults) -> Result<Vec<String>> {
    let Cluster { context, namespace, .. } = cluster;
    let mut command =
        format!("  helm upgrade {} CHART_OF_{target} --kube-context {context} -n {namespace}", release.name);
    // Without `defaultsOf`, the next upgrade keeps the defaults of whichever release has run last.
    command += " --reset-then-reuse-values --set defaultsOf=null";
    if target == Defaults::V0_2
        && let Some(node) = unnamed_store_node(cluster, &release.values).await?
    {
        command += &format!(" --set store.nodeName={node}");
    }
    let mut lines =
        vec![format!("When `causeway status --context {context} -n {namespace} --wait` has ended, run:"), command];
    if !release.values["image"].is_null() {
        lines.push(format!("Add the values for the image of {target}."));
    }
    Ok(lines)
}

/// The node with the store's data, unless a value names it. The chart of 0.2.0 would choose anew.
async fn unnamed_store_node(cluster: &Cluster, values: &Value) -> Result<Option<String>> {
    if values["etcd"]["enabled"] == true || values["store"]["nodeName"].as_str().is_some_and(|name| !name.is_empty()) {
        return Ok(None);
    }
    let nodes = cluster.list(&format!("/api/v1/nodes?labelSelector={STORE_LABEL}%3Dtrue")).await?;
    Ok(nodes.first().and_then(|node| node["metadata"]["name"].as_str()).map(str::to_owned))
}
