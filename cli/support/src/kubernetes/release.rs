//! Changes the values of Causeway's Helm release. Helm keeps the chart in the release's Secret, so the version that is
//! installed stays, and nobody needs a copy of it.

use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;
use serde_json::Value;

use super::{Cluster, helm};

/// The size limit of a release after it is unpacked. Ours has less than a megabyte.
const MAX_BYTES: u64 = 64 << 20;

/// The latest revision of a release.
#[derive(Deserialize)]
pub struct Release {
    name: String,
    chart: Chart,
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
    /// Reads the release of this name.
    pub async fn read(cluster: &Cluster, name: &str) -> Result<Option<Self>> {
        let all =
            cluster.list(&format!("{}?labelSelector=owner%3Dhelm,name%3D{name}", cluster.path("secrets"))).await?;
        let revision = |secret: &&Value| secret["metadata"]["labels"]["version"].as_str()?.parse::<u64>().ok();
        let Some(secret) = all.iter().max_by_key(revision) else { return Ok(None) };
        let release = Self::decode(secret["data"]["release"].as_str().unwrap_or_default());
        release.map(Some).with_context(|| format!("context {}: understand Helm's release {name}", cluster.context))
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
