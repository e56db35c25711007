//! Changes the values of Causeway's Helm release. Helm keeps the chart in the release's Secret, so the version that is
//! installed stays, and nobody needs a copy of it.

mod manifest;

use std::cmp::Reverse;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;
use serde_json::Value;

use self::manifest::Manifest;
use super::{Cluster, helm, secret_text};

/// The size limit of a release after it is unpacked. Ours has less than a megabyte.
const MAX_BYTES: u64 = 64 << 20;

/// A revision of a release.
#[derive(Deserialize)]
pub struct Release {
    pub name: String,
    #[serde(rename = "version")]
    pub revision: u64,
    chart: Chart,
    #[serde(default)]
    info: Value,
    #[serde(default)]
    manifest: Manifest,
    /// The values that the user has given.
    #[serde(default, rename = "config")]
    pub values: Value,
}

#[derive(Deserialize)]
struct Chart {
    metadata: Value,
    values: Value,
    /// In base64, as the data of files.
    schema: Option<String>,
    templates: Vec<File>,
    files: Option<Vec<File>>,
}

#[derive(Deserialize)]
struct File {
    name: String,
    data: Option<String>,
}

// === impl Release ===

impl Release {
    /// Reads the latest revision of the release of this name.
    ///
    /// `None` also if the chart has been applied without Helm since, as by Argo CD. Helm keeps its records then, and an upgrade
    /// with their chart and values would undo every later change.
    pub async fn read(cluster: &Cluster, name: &str) -> Result<Option<Self>> {
        let mut revisions = Self::newest_first(cluster, name, "").await?;
        let Some(latest) = revisions.next().transpose()? else { return Ok(None) };
        let Some(agents) = cluster.agent_daemon_set().await? else { return Ok(Some(latest)) };
        let mut is_in_force = latest.manifest.has_made(&agents);
        // A revision that has not succeeded may have left the agents of the one before.
        let mut may_be_earlier = !latest.is_deployed();
        while !is_in_force && may_be_earlier {
            let Some(earlier) = revisions.next().transpose()? else { break };
            is_in_force = earlier.manifest.has_made(&agents);
            may_be_earlier = !earlier.is_deployed();
        }
        Ok(is_in_force.then_some(latest))
    }

    /// The latest revision that has succeeded with this version of the chart.
    pub async fn last_of(&self, cluster: &Cluster, version: &str) -> Result<Option<Self>> {
        for revision in Self::newest_first(cluster, &self.name, ",status!%3Dfailed").await? {
            let revision = revision?;
            if revision.version() == version {
                return Ok(Some(revision));
            }
        }
        Ok(None)
    }

    async fn newest_first(cluster: &Cluster, name: &str, labels: &str) -> Result<impl Iterator<Item = Result<Self>>> {
        let path = format!("{}?labelSelector=owner%3Dhelm,name%3D{name}{labels}", cluster.path("secrets"));
        let mut secrets = cluster.list(&path).await?;
        let revision = |secret: &Value| secret["metadata"]["labels"]["version"].as_str()?.parse::<u64>().ok();
        secrets.sort_by_key(|secret| Reverse(revision(secret)));
        Ok(secrets.into_iter().map(move |secret| {
            let release = Self::decode(secret["data"]["release"].as_str().unwrap_or_default());
            release.with_context(|| format!("context {}: understand Helm's release {name}", cluster.context))
        }))
    }

    /// Kubernetes encodes the Secret, and Helm the compressed JSON in it.
    fn decode(data: &str) -> Result<Self> {
        let compressed = BASE64_STANDARD.decode(BASE64_STANDARD.decode(data)?)?;
        let mut json = Vec::new();
        flate2::read::GzDecoder::new(&compressed[..]).take(MAX_BYTES).read_to_end(&mut json)?;
        let mut release: Self = serde_json::from_slice(&json)?;
        if !release.values.is_object() {
            release.values = serde_json::json!({});
        }
        Ok(release)
    }

    /// Fails if [`Release::upgrade`] cannot work.
    pub async fn check(&self) -> Result<()> {
        // Helm does not keep the charts on which a chart depends.
        let chart = &self.chart.metadata["name"];
        ensure!(
            chart == "causeway",
            "release {} is of the chart {chart}, which includes ours: set the values there; --dry-run prints them",
            self.name
        );
        helm::run(helm::command().arg("version")).await.map(drop)
    }

    /// Runs `helm upgrade` with exactly these values.
    pub async fn upgrade(&self, cluster: &Cluster, values: &Value) -> Result<()> {
        let folder = helm::folder()?;
        let chart = folder.path().join("causeway");
        self.chart.write(&chart).context("unpack the chart of the release")?;
        helm::write(folder.path(), "values.json", values.to_string().as_bytes())?;
        let mut helm = helm::command_for(cluster);
        helm.args(["upgrade", "--reset-values", "--values"]).arg(folder.path().join("values.json"));
        let done = helm::run(helm.args(["--", &self.name]).arg(chart)).await;
        done.map(drop).with_context(|| format!("context {}: helm upgrade", cluster.context))
    }

    /// The Secrets in which a rollback to this revision would put another authority in the place of the present one.
    pub async fn outdated_secrets(&self, cluster: &Cluster) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for kept in self.manifest.objects("Secret") {
            let kept = kept?;
            let name = kept["metadata"]["name"].as_str().unwrap_or_default();
            let present = cluster.secret(name).await?.unwrap_or_default();
            let [kept, present] = [&kept, &present].map(|secret| secret_text(secret, "ca.crt"));
            if kept.zip(present).is_some_and(|(kept, present)| kept != present) {
                names.push(name.to_owned());
            }
        }
        Ok(names)
    }

    /// The options that somebody has changed, added or removed in the cluster's `config` since this revision.
    pub fn edited_options(&self, config: &Value) -> Vec<String> {
        self.manifest.edited_options(config)
    }

    fn is_deployed(&self) -> bool {
        self.info["status"] == "deployed"
    }

    /// Whether Helm has given up on this revision. It may have applied some of its objects.
    pub fn has_failed(&self) -> bool {
        self.info["status"] == "failed"
    }

    /// The version of its chart.
    pub fn version(&self) -> &str {
        self.chart.metadata["version"].as_str().unwrap_or_default()
    }
}

// === impl Chart ===

impl Chart {
    fn write(&self, folder: &Path) -> Result<()> {
        let write = |name: &str, content: &[u8]| helm::write(folder, name, content);
        // JSON is YAML.
        write("Chart.yaml", self.metadata.to_string().as_bytes())?;
        write("values.yaml", self.values.to_string().as_bytes())?;
        if let Some(schema) = &self.schema {
            write("values.schema.json", &BASE64_STANDARD.decode(schema)?)?;
        }
        let mut files = self.templates.iter().chain(self.files.iter().flatten());
        files.try_for_each(|file| write(&file.name, &BASE64_STANDARD.decode(file.data.as_deref().unwrap_or_default())?))
    }
}
