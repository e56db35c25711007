//! How Helm gets to the older chart. A rollback also brings back the values and the Secrets of its revision.

use anyhow::Result;
use cli_support::kubernetes::{Cluster, Release};
use model::Defaults;
use serde_json::Value;

use super::values;

pub(super) enum LastStep {
    Rollback {
        revision: u64,
    },
    /// An upgrade to the older chart, because Helm has no revision with it.
    NoRevision,
    /// The same, because its revision differs in these values and Secrets.
    Outdated {
        revision: u64,
        values: Vec<String>,
        secrets: Vec<String>,
    },
}

impl LastStep {
    pub(super) async fn read(cluster: &Cluster, release: &Release, target: Defaults, values: &Value) -> Result<Self> {
        // The chart of 0.2.0 has the version of the release before it.
        let version = if target == Defaults::V0_2 { "0.1.0".to_owned() } else { target.to_string() };
        let Some(older) = release.last_of(cluster, &version).await? else { return Ok(Self::NoRevision) };
        let revision = older.revision;
        let values = values::differences(&older.values, values);
        let secrets = older.outdated_secrets(cluster).await?;
        if values.is_empty() && secrets.is_empty() {
            return Ok(Self::Rollback { revision });
        }
        Ok(Self::Outdated { revision, values, secrets })
    }

    /// What must not be overlooked.
    pub(super) fn warning(&self) -> Option<String> {
        let Self::Outdated { revision, secrets, .. } = self else { return None };
        let secrets = Some(secrets.join(", ")).filter(|names| !names.is_empty())?;
        Some(format!(
            "DO NOT ROLL BACK: revision {revision} has a former authority in {secrets}, which would be trusted again"
        ))
    }

    pub(super) fn text(&self, cluster: &Cluster, release: &Release, target: Defaults) -> String {
        let Cluster { context, namespace, .. } = cluster;
        let name = &release.name;
        let place = format!("--kube-context {context} -n {namespace}");
        let mut text = format!("When `causeway status --context {context} -n {namespace} --wait` has ended, run:\n");
        if let Self::Rollback { revision } = self {
            return text + &format!("  helm rollback {name} {revision} {place}\n");
        }
        // Without the value, the next upgrade keeps the defaults of whichever release has run last.
        text += &format!(
            "  helm upgrade {name} CHART_OF_{target} {place} --reset-then-reuse-values --set defaultsOf=null\n"
        );
        if !release.values["image"].is_null() {
            text += &format!("Add the values for the image of {target}.\n");
        }
        if let Self::Outdated { revision, values, secrets } = self {
            let changes = [&values[..], secrets].concat().join(", ");
            text += &format!("A rollback to revision {revision} would also undo the changes of {changes}.\n");
        }
        text
    }
}
