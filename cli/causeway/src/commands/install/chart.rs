//! The chart that is installed: the one that is built in, or a directory.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use cli_support::kubernetes::{Cluster, helm};
use model::{Defaults, Release};
use serde_json::Value;
use tempfile::TempDir;

/// The files of `deploy/helm/causeway`, by their names in it.
const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/chart.rs"));

/// The label that Cilium gives its definitions.
const CILIUMS_VERSION: &str = "io.cilium.k8s.crd.schema.version";

/// Which chart
#[derive(clap::Args)]
#[group(id = "chart")]
pub(super) struct Options {
    /// Directory of a chart, in place of the one that is built in
    #[arg(long, value_name = "DIRECTORY")]
    chart_directory: Option<PathBuf>,
    /// Version that the chart must have. Needed to go back to an older one
    #[arg(long = "version", id = "chart_version", value_name = "VERSION")]
    version: Option<String>,
}

pub(super) struct Chart {
    given: Option<PathBuf>,
    unpacked: TempDir,
    version: String,
}

// === impl Chart ===

impl Chart {
    pub(super) fn open(options: &Options) -> Result<Self> {
        let given = options.chart_directory.as_deref().map(std::path::absolute).transpose()?;
        let mut chart = Self { given, unpacked: helm::folder()?, version: String::new() };
        FILES.iter().try_for_each(|(name, content)| helm::write(chart.unpacked.path(), name, content))?;
        let about = documents(&chart.path().join("Chart.yaml")).context("--chart-directory names no chart")?;
        chart.version = about.first().and_then(|about| about["version"].as_str()).unwrap_or_default().to_owned();
        if let Some(wanted) = options.version.as_deref().map(|version| version.trim_start_matches('v')) {
            ensure!(
                wanted == chart.version,
                "--version is {wanted}, but the chart is {}: use the `causeway` of that version, or --chart-directory",
                chart.version
            );
        }
        Ok(chart)
    }

    pub(super) fn path(&self) -> &Path {
        self.given.as_deref().unwrap_or(self.unpacked.path())
    }

    /// The defaults for a new installation; `None` for the charts that have only their own.
    pub(super) fn newest_defaults(&self) -> Option<Defaults> {
        self.version.parse().ok().filter(|release| *release >= Release::V0_4).map(Defaults::nearest)
    }

    /// An old program on somebody's laptop must not take a cluster back by accident.
    pub(super) fn check_step_from(&self, installed: &str, options: &Options) -> Result<()> {
        let numbers = |text: &str| text.split(['.', '-']).map_while(|it| it.parse().ok()).collect::<Vec<u64>>();
        let ours = &self.version;
        ensure!(
            numbers(ours) >= numbers(installed) || options.version.is_some(),
            "nothing was changed: version {installed} is installed, and this chart is {ours}; use a newer `causeway`, or \
             give --version {ours} to go back"
        );
        Ok(())
    }

    /// The CustomResourceDefinitions of the folder `crds`.
    pub(super) fn definitions(&self) -> Result<Vec<Value>> {
        let files = fs::read_dir(self.path().join("crds")).into_iter().flatten();
        let mut all = files.map(|file| documents(&file?.path())).collect::<Result<Vec<_>>>()?.concat();
        all.sort_by_key(|definition| definition["metadata"]["name"].to_string());
        Ok(all)
    }

    /// Helm installs them, but never upgrades them. Definitions that Cilium has installed stay as they are.
    pub(super) async fn renew_definitions(&self, cluster: &Cluster) -> Result<()> {
        for definition in self.definitions()? {
            let name = definition["metadata"]["name"].as_str().unwrap_or_default();
            let path = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{name}");
            let installed = cluster.get(&path).await?.unwrap_or_default();
            let version = &installed["metadata"]["labels"][CILIUMS_VERSION];
            if version.is_null() || *version == definition["metadata"]["labels"][CILIUMS_VERSION] {
                let path = format!("{path}?fieldManager=causeway&force=true");
                cluster.request("PATCH", &path, Some(("application/apply-patch+yaml", &definition))).await?;
            }
        }
        Ok(())
    }
}

fn documents(path: &Path) -> Result<Vec<Value>> {
    let text = fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
    let reading = k8s::read(&"".into(), &k8s::Text { text, is_whole: true });
    if let Some(error) = reading.unreadable.first() {
        anyhow::bail!("{}:{}: {}", path.display(), error.line, error.why);
    }
    Ok(reading.documents.into_iter().map(|document| document.value).collect())
}
