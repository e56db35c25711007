//! The file that gives another cluster access: endpoints, the authority to trust, and a certificate with its private
//! key. It is never written to disk here.

use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use certificates::{Authorities, Pair, Purpose};
use clustermesh::Own;
use model::{ClusterId, ClusterIdLayout, ClusterName};
use serde::Deserialize;

/// The size limit of the file.
pub(super) const MAX_BYTES: u64 = 64 << 10;

/// The file that `access` prints and `connect` reads.
#[derive(Clone, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct AccessFile {
    /// The cluster to which the file gives access.
    pub(super) cluster_name: String,
    pub(super) cluster_id: u32,
    pub(super) max_connected_clusters: u32,
    /// The text of its [`model::ClusterOptions`]. 0.3.0 did not tell them.
    pub(super) options: Option<String>,
    /// The cluster for which the file was made.
    pub(super) reader: String,
    pub(super) endpoints: Vec<String>,
    /// The authority that issued the API server's certificate.
    pub(super) authority: String,
    /// The client certificate. Its common name is the user.
    pub(super) certificate: String,
    pub(super) key: String,
}

/// The cluster of a file that passed the checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Remote {
    pub(super) name: ClusterName,
    pub(super) id: ClusterId,
}

// === impl AccessFile ===

impl AccessFile {
    /// Parses the file. Fields that a later version added are ignored.
    pub(super) fn parse(text: &str) -> Result<Self> {
        ensure!(text.len() as u64 <= MAX_BYTES, "it has more than {MAX_BYTES} bytes, and no access to a cluster has");
        runtime::yaml::from_str(text).context("it is not what `causeway clustermesh access` prints")
    }

    /// The file as text.
    pub(super) fn text(&self) -> String {
        let block = |pem: &str| pem.lines().map(|line| format!("  {line}\n")).collect::<String>();
        let endpoints: String = self.endpoints.iter().map(|endpoint| format!("- \"{endpoint}\"\n")).collect();
        let options = self.options.as_ref().map(|text| format!("options: {}\n", serde_json::json!(text)));
        format!(
            "# Lets cluster {reader} read cluster {name}. It holds a private key: give it to nobody else.\n\
             # On any host of {reader}: causeway clustermesh connect FILE\n\
             cluster-name: \"{name}\"\ncluster-id: {id}\nmax-connected-clusters: {max}\nreader: \"{reader}\"\n\
             {options}endpoints:\n{endpoints}authority: |\n{authority}certificate: |\n{certificate}key: |\n{key}",
            options = options.unwrap_or_default(),
            reader = self.reader,
            name = self.cluster_name,
            id = self.cluster_id,
            max = self.max_connected_clusters,
            authority = block(&self.authority),
            certificate = block(&self.certificate),
            key = block(&self.key),
        )
    }

    /// Checks that a cluster can use the file if it is already connected to `connected`.
    pub(super) fn check(&self, own: &Own, connected: &[Remote], now: SystemTime) -> Result<Remote> {
        let name = ClusterName::try_new(&self.cluster_name)?;
        let id = ClusterId::try_new(self.cluster_id)?;
        let remote = Own { name, id, layout: ClusterIdLayout::try_new(self.max_connected_clusters)? };
        remote.check_meshed()?;
        let Own { name, id, layout } = remote;
        own.check_meshed()
            .context("this cluster cannot be in a mesh: see cluster-name and cluster-id in cluster.yaml")?;
        ensure!(name != own.name, "cluster {name} is this host's own, and a cluster does not read itself");
        ensure!(
            self.reader == own.name.as_str(),
            "it is for cluster {:?}, and this host is of {}: have `causeway clustermesh access {}` run on the first \
             host of \
             {name}",
            self.reader,
            own.name,
            own.name
        );
        ensure!(id != own.id, "{name} and {} both have cluster-id {id}: give one of them another", own.name);
        ensure!(
            layout == own.layout,
            "{name} has max-connected-clusters {layout} and {} has {}: all clusters of a mesh must have the same",
            own.name,
            own.layout
        );
        for other in connected {
            let is_same = other.name == name;
            ensure!(
                is_same || other.id != id,
                "{name} and {}, which is connected, both have cluster-id {id}: give one of them another",
                other.name
            );
            ensure!(
                !is_same || other.id == id || other.id == ClusterId::NONE,
                "a cluster {name} with cluster-id {} is connected, and this one has {id}: run `causeway clustermesh \
                 disconnect {name}` first if it is the same cluster, and name one of them anew if it is not",
                other.id
            );
        }
        peering::check_endpoints(&self.endpoints)?;
        Authorities::parse(Path::new("authority"), self.authority.clone(), now)?;
        let (certificate, key) = (Path::new("certificate"), Path::new("key"));
        let (certificate, key) = ((certificate, self.certificate.clone()), (key, self.key.clone()));
        Pair::parse(certificate, key, Purpose::Client, now)?;
        Ok(Remote { name, id })
    }
}

#[cfg(test)]
mod tests;
