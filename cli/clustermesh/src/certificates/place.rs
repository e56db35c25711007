//! Reads and writes the Secrets of a mesh, under the names of Cilium's chart: in a cluster, or as folders.

use std::fmt;
use std::path::PathBuf;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use bootstrap::files;
use certificates::authority::{Authority, CertifiedKey};
use cli_support::kubernetes::{Cluster, Release, release_name, secret_text};
use serde_json::{Value, json};

/// The Secret of the authority.
pub(super) const AUTHORITY: &str = "cilium-ca";

/// The Secrets of Hubble. In a mesh the chart has them signed by [`AUTHORITY`].
pub(super) const OF_HUBBLE: [&str; 4] =
    ["hubble-server-certs", "hubble-relay-client-certs", "hubble-relay-server-certs", "hubble-metrics-server-certs"];

/// The certificates of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Kind {
    /// What the API server shows
    Server,
    /// What this cluster shows to the API servers of others
    Remote,
    /// For a mirror, to write to this cluster's API server
    Admin,
    /// For agents, to read what is mirrored there
    Local,
}

/// Where the Secrets of one cluster are.
pub(super) enum Place {
    Directory(PathBuf),
    Cluster(Cluster),
}

// === impl Kind ===

impl Kind {
    pub(super) const ALL: [Self; 4] = [Self::Server, Self::Remote, Self::Admin, Self::Local];

    pub(super) fn secret(self) -> String {
        format!("clustermesh-apiserver-{}-cert", format!("{self:?}").to_lowercase())
    }
}

// === impl Place ===

impl Place {
    /// The text of one key of a Secret.
    pub(super) async fn text(&self, secret: &str, key: &str) -> Result<Option<String>> {
        match self {
            Self::Directory(directory) => files::read(&directory.join(secret).join(key)),
            Self::Cluster(cluster) => Ok(cluster.secret(secret).await?.and_then(|found| secret_text(&found, key))),
        }
    }

    /// The certificate and key of a Secret whose keys begin with `stem`.
    pub(super) async fn pair(&self, secret: &str, stem: &str) -> Result<Option<CertifiedKey>> {
        let Some(certificate) = self.text(secret, &format!("{stem}.crt")).await? else { return Ok(None) };
        let key = match self {
            Self::Directory(directory) => Some(peering::read_pair(&paths(directory.join(secret), stem))?.key),
            Self::Cluster(_) => self.text(secret, &format!("{stem}.key")).await?,
        };
        Ok(Some(CertifiedKey {
            certificate,
            key: key.with_context(|| format!("{secret} of {self} has no {stem}.key"))?,
        }))
    }

    /// The authority, and its texts.
    pub(super) async fn authority(&self) -> Result<(Authority, CertifiedKey)> {
        let pair = self.pair(AUTHORITY, "ca").await?;
        let pair =
            pair.with_context(|| format!("{self} has no {AUTHORITY}: `causeway certificates create-ca` creates it"))?;
        Ok((Authority::load(&pair).with_context(|| format!("use {AUTHORITY} of {self}"))?, pair))
    }

    pub(super) async fn write_authority(&self, made: &CertifiedKey) -> Result<()> {
        // An authority in the Helm values would come back with the next upgrade.
        if let Self::Cluster(cluster) = self
            && let Some(release) = release_in(cluster).await?
            && release.values["tls"]["ca"]["cert"].as_str().is_some_and(|text| !text.is_empty())
        {
            let mut values = release.values.clone();
            let [cert, key] = [&made.certificate, &made.key].map(|text| BASE64_STANDARD.encode(text));
            values["tls"]["ca"] = json!({"cert": cert, "key": key});
            release.check().await?;
            return release.upgrade(cluster, &values).await;
        }
        self.write(AUTHORITY, "ca", made, None).await
    }

    /// Gives Helm a revision with the present Secrets, if it has them at all. Otherwise the rollback of the next upgrade
    /// would bring back the former ones. Returns that revision.
    pub(super) async fn record_in_helm(&self) -> Result<Option<u64>> {
        let Self::Cluster(cluster) = self else { return Ok(None) };
        let Some(release) = release_in(cluster).await? else { return Ok(None) };
        if release.outdated_secrets(cluster).await?.is_empty() {
            return Ok(None);
        }
        release.check().await?;
        release.upgrade(cluster, &release.values).await?;
        Ok(Some(release.revision + 1))
    }

    /// Writes a certificate with its key, and the authorities that its holder trusts.
    pub(super) async fn write_certificate(&self, secret: &str, made: &CertifiedKey, trusted: &str) -> Result<()> {
        self.write(secret, "tls", made, Some(trusted)).await
    }

    async fn write(&self, secret: &str, stem: &str, made: &CertifiedKey, trusted: Option<&str>) -> Result<()> {
        let cluster = match self {
            Self::Cluster(cluster) => cluster,
            Self::Directory(directory) => {
                let folder = directory.join(secret);
                files::folder(&folder)?;
                trusted.map(|text| files::write(&folder.join("ca.crt"), text, files::PUBLIC)).transpose()?;
                return peering::write_pair(&paths(folder, stem), made);
            }
        };
        let texts = [(format!("{stem}.crt"), made.certificate.as_str()), (format!("{stem}.key"), made.key.as_str())];
        let texts = texts.into_iter().chain(trusted.map(|text| ("ca.crt".to_owned(), text)));
        let data: Value = texts.map(|(key, text)| (key, BASE64_STANDARD.encode(text))).collect();
        let old = cluster.secret(secret).await?.unwrap_or_default();
        let kind = old["type"].as_str().unwrap_or(if trusted.is_some() { "kubernetes.io/tls" } else { "Opaque" });
        let mut metadata = json!({"name": secret});
        for field in
            ["labels", "annotations", "ownerReferences"].into_iter().filter(|field| !old["metadata"][field].is_null())
        {
            metadata[field] = old["metadata"][field].clone();
        }
        // In the name of whoever applied it last, or Helm's next change of it would be a conflict.
        let managers = old["metadata"]["managedFields"].as_array().into_iter().flatten();
        let is_of_helm = managers.filter(|one| one["operation"] == "Apply").any(|one| one["manager"] == "helm");
        let manager = if is_of_helm { "helm" } else { "causeway" };
        let path = format!("{}/{secret}?fieldManager={manager}&force=true", cluster.path("secrets"));
        let object = json!({"apiVersion": "v1", "kind": "Secret", "type": kind, "metadata": metadata, "data": data});
        let written = cluster.request("PATCH", &path, Some(("application/apply-patch+yaml", &object))).await?;
        written.map(drop).with_context(|| format!("{self} has no namespace {}", cluster.namespace))
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(directory) => write!(f, "directory {}", directory.display()),
            Self::Cluster(cluster) => write!(f, "context {}", cluster.context),
        }
    }
}

async fn release_in(cluster: &Cluster) -> Result<Option<Release>> {
    let Some(config) = cluster.get(&format!("{}/causeway-config", cluster.path("configmaps"))).await? else {
        return Ok(None);
    };
    Release::read(cluster, &release_name(&config)).await
}

fn paths(folder: PathBuf, stem: &str) -> (PathBuf, PathBuf) {
    (folder.join(format!("{stem}.crt")), folder.join(format!("{stem}.key")))
}
