//! Keeps a store from beginning before its pod knows the latest revocations.
//!
//! An empty or restored store has only the file of revoked names against those nodes, and the kubelet renews that a minute late.

use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use bootstrap::files;
use k8s::Connection;

#[derive(clap::Args)]
pub(super) struct RevokedNames {
    /// ConfigMap whose key revoked-users must have reached --revoked-file before the store is founded here
    #[arg(long, value_name = "NAME", requires = "revoked_file")]
    revoked_list: Option<String>,
    /// File from which the store reads the revoked names
    #[arg(long, value_name = "FILE", requires = "revoked_list")]
    revoked_file: Option<PathBuf>,
}

impl RevokedNames {
    pub(super) async fn check_are_known(&self, connection: &Connection, namespace: &str) -> Result<()> {
        let (Some(name), Some(file)) = (&self.revoked_list, &self.revoked_file) else { return Ok(()) };
        let path = format!("/api/v1/namespaces/{namespace}/configmaps/{name}");
        let list = connection.get(&path).await.with_context(|| format!("read ConfigMap {namespace}/{name}"))?;
        let list = list.unwrap_or_default();
        let known = files::read(file)?.unwrap_or_default();
        let mut revoked = list["data"]["revoked-users"].as_str().unwrap_or_default().lines();
        match revoked.find(|name| !known.lines().any(|known| known == *name)) {
            Some(name) => bail!("the kubelet has not told this pod yet that {name} is revoked"),
            None => Ok(()),
        }
    }
}
