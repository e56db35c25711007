//! Changes the values of Causeway's Helm release. Helm keeps the chart in the release's Secret, so the version that is
//! installed stays, and nobody needs a copy of it.

use std::fs;
use std::io::Read;
use std::path::{Component, Path};

use anyhow::{Context, Result, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;
use serde_json::Value;

use super::Cluster;

/// The size limit of a release after it is unpacked. Ours has less than a megabyte.
const MAX_BYTES: u64 = 64 << 20;

/// The latest revision of a release.
#[derive(Deserialize)]
pub(crate) struct Release {
    name: String,
    chart: Chart,
    /// The values that the user has given.
    #[serde(default, rename = "config")]
    pub(crate) values: Value,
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
    pub(crate) async fn read(cluster: &Cluster, name: &str) -> Result<Option<Self>> {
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
    pub(crate) async fn check(&self) -> Result<()> {
        // Helm does not keep the charts on which a chart depends.
        let chart = &self.chart.metadata["name"];
        ensure!(
            chart == "causeway",
            "release {} is of the chart {chart}, which includes ours: set the values there; --dry-run prints them",
            self.name
        );
        helm().arg("version").output().await.map(drop).context("run helm: install it, or name it in HELM_BIN")
    }

    /// Runs `helm upgrade` with exactly these values.
    pub(crate) async fn upgrade(&self, cluster: &Cluster, values: &Value) -> Result<()> {
        // Private to this user: values may have the key of an authority.
        let folder =
            tempfile::Builder::new().permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700)).tempdir()?;
        let (chart, file) = (folder.path().join("causeway"), folder.path().join("values.json"));
        self.chart.write(&chart).context("unpack the chart of the release")?;
        fs::write(&file, values.to_string())?;
        let mut helm = helm();
        helm.args(["upgrade", "--reset-values", "--values"]).arg(file);
        helm.args([format!("--namespace={}", cluster.namespace), format!("--kube-context={}", cluster.context)]);
        if let Some(path) = &cluster.kubeconfig {
            helm.arg("--kubeconfig").arg(path);
        }
        let done = helm.args(["--", &self.name]).arg(chart).output().await.context("run helm")?;
        if !done.status.success() {
            bail!("context {}: helm upgrade: {}", cluster.context, String::from_utf8_lossy(&done.stderr).trim());
        }
        Ok(())
    }
}

fn helm() -> tokio::process::Command {
    tokio::process::Command::new(std::env::var_os("HELM_BIN").unwrap_or_else(|| "helm".into()))
}

// === impl Chart ===

impl Chart {
    fn write(&self, folder: &Path) -> Result<()> {
        let write = |name: &str, content: &[u8]| {
            let is_inside = Path::new(name).components().all(|part| matches!(part, Component::Normal(_)));
            ensure!(is_inside, "the name {name:?} leads out of the chart");
            let path = folder.join(name);
            fs::create_dir_all(path.parent().unwrap_or(folder))?;
            Ok(fs::write(path, content)?)
        };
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
