//! The commands of a mesh on Kubernetes. They read and check everything first, and then change Helm values.
//!
//! Flags, values and the status are those of Cilium's CLI.

mod checks;
mod connect;
mod enable;
mod installation;
mod status;
mod values;

use anyhow::{Context, Result};
use cli_support::kubernetes::{self, Release};
use cli_support::output::print;
use futures_util::{StreamExt, TryStreamExt};
use serde_json::Value;

pub(super) use self::connect::{Connect, Destinations, connect, disconnect};
pub(super) use self::enable::{Enable, disable, enable};
pub(super) use self::installation::Installation;
pub(super) use self::status::run as status;

/// How Helm values are changed
#[derive(clap::Args)]
pub(super) struct Helm {
    /// On Kubernetes: run the checks and print the Helm values, but change nothing
    #[arg(long, alias = "dry-run-helm-values")]
    dry_run: bool,
    /// On Kubernetes: name of the Helm release [default: the one that installed Causeway]
    #[arg(long, value_name = "NAME", value_parser = kubernetes::name)]
    helm_release_name: Option<String>,
}

/// A cluster, and the values that it shall have.
struct Change<'a> {
    installation: &'a Installation,
    /// `None` if Helm has only rendered the chart, as for Argo CD.
    release: Option<Release>,
    values: Value,
}

// === impl Helm ===

impl Helm {
    /// Whether a flag says that the command is about Kubernetes.
    pub(super) fn is_given(&self) -> bool {
        self.dry_run || self.helm_release_name.is_some()
    }

    /// Begins a change with the values that a cluster has.
    async fn begin<'a>(&self, installation: &'a Installation) -> Result<Change<'a>> {
        let name = self.helm_release_name.as_ref().unwrap_or(&installation.release_name);
        let release = Release::read(&installation.cluster, name).await?;
        let values = release.as_ref().map_or_else(|| serde_json::json!({}), |release| release.values.clone());
        Ok(Change { installation, release, values })
    }

    /// Prints the values of each cluster, or upgrades those whose values have changed. Returns whether it upgraded.
    async fn apply(&self, changes: &[Change<'_>], parallel: usize) -> Result<bool> {
        if self.dry_run {
            for Change { installation, values, .. } in changes {
                let text = runtime::yaml::to_string(&values::of_mesh(values))?;
                print(&format!("---\n# Helm values for context {:?}\n{text}", installation.cluster.context))?;
            }
            return Ok(false);
        }
        let mut upgrades = Vec::new();
        for Change { installation: Installation { cluster, .. }, release, values } in changes {
            let release = release.as_ref().with_context(|| {
                format!(
                    "context {} has no Helm release of Causeway in namespace {}, or the chart has been applied without Helm \
                     since: give --helm-release-name, or print the values with --dry-run and add them to yours",
                    cluster.context, cluster.namespace
                )
            })?;
            release.check().await?;
            upgrades.extend((release.values != *values).then(|| release.upgrade(cluster, values)));
        }
        let done = futures_util::stream::iter(upgrades).buffered(parallel).try_collect::<()>().await;
        done.context("not every cluster was changed; the same command completes it").map(|()| true)
    }
}
