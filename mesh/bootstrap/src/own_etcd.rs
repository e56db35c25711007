//! A cluster whose store is an etcd that its owner runs. Causeway changes neither its members nor its users, so all hosts share
//! the one certificate that `causeway up` was given, and get it when they join.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kvstore::{Backend, Etcd, EtcdConfig, Range};
use serde::{Deserialize, Serialize};

use crate::first_host::host_of;
use crate::{Layout, config_files, files};

/// The folder in `pki/`. It exists, also without files, in every such cluster.
pub(crate) const FOLDER: &str = "etcd";
const NAMES: [&str; 3] = ["ca.crt", "client.crt", "client.key"];
const TIMEOUT: Duration = Duration::from_secs(10);

/// An etcd in place of the built-in store
#[derive(clap::Args, Default)]
pub struct EtcdOptions {
    /// Use this etcd as the cluster's store, and run none: client URLs that all hosts reach, separated by commas
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    pub(crate) etcd_endpoints: Vec<String>,
    /// CA certificates that verify that etcd, PEM
    #[arg(long, value_name = "FILE", requires = "etcd_endpoints")]
    etcd_cafile: Option<PathBuf>,
    /// Client certificate for that etcd, PEM; every host that joins gets it
    #[arg(long, value_name = "FILE", requires_all = ["etcd_cafile", "etcd_keyfile"])]
    etcd_certfile: Option<PathBuf>,
    /// Key of that certificate, PEM
    #[arg(long, value_name = "FILE", requires = "etcd_certfile")]
    etcd_keyfile: Option<PathBuf>,
}

/// The texts of [`NAMES`].
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Credentials([Option<String>; 3]);

pub(crate) fn is_used(pki: &Path) -> bool {
    pki.join(FOLDER).is_dir()
}

// === impl EtcdOptions ===

impl EtcdOptions {
    /// Whether an etcd is named.
    pub fn is_given(&self) -> bool {
        !self.etcd_endpoints.is_empty()
    }

    /// Tries the etcd, if one is given.
    ///
    /// # Errors
    ///
    /// When hosts could not use it.
    pub async fn check(&self) -> Result<()> {
        if !self.is_given() {
            return Ok(());
        }
        for url in &self.etcd_endpoints {
            let scheme = if self.etcd_cafile.is_some() { "https://" } else { "http://" };
            ensure!(
                url.starts_with(scheme),
                "--etcd-endpoints: {url:?} must begin with https:// if --etcd-cafile is given, and with http:// if not"
            );
            let is_local = ["localhost", "[::1]"].contains(&host_of(url)) || host_of(url).starts_with("127.");
            ensure!(!is_local, "--etcd-endpoints: other hosts cannot reach {url}: give an address of the network");
        }
        reach(&self.etcd_endpoints, self.paths()).await
    }

    /// `None` if no etcd is given.
    pub(crate) fn credentials(&self) -> Result<Option<Credentials>> {
        self.is_given().then(|| Credentials::of(self.paths())).transpose()
    }

    fn paths(&self) -> [Option<PathBuf>; 3] {
        [&self.etcd_cafile, &self.etcd_certfile, &self.etcd_keyfile].map(Clone::clone)
    }
}

// === impl Credentials ===

impl Credentials {
    /// `None` in a cluster with the built-in store.
    pub(crate) fn read(pki: &Path) -> Result<Option<Self>> {
        is_used(pki).then(|| Self::of(NAMES.map(|name| Some(pki.join(FOLDER).join(name))))).transpose()
    }

    /// Writes them below `folder`, and tries the etcd with them.
    pub(crate) async fn try_in(&self, folder: &Path, endpoints: &[String]) -> Result<()> {
        reach(endpoints, self.write(folder)?).await
    }

    /// Writes them, and the client file that names them.
    pub(crate) fn install(&self, layout: &Layout, endpoints: &[String]) -> Result<()> {
        let text = config_files::etcd_client(endpoints, &self.write(&layout.pki())?);
        files::write(&layout.store_client(), &text, files::PUBLIC)
    }

    fn of(paths: [Option<PathBuf>; 3]) -> Result<Self> {
        let [ca, certificate, key] = paths.map(|path| path.map_or(Ok(None), |path| files::read(&path)));
        Ok(Self([ca?, certificate?, key?]))
    }

    fn write(&self, parent: &Path) -> Result<[Option<PathBuf>; 3]> {
        let folder = parent.join(FOLDER);
        files::folder(&folder)?;
        for (name, text) in NAMES.iter().zip(&self.0) {
            let mode = if name.ends_with(".key") { files::PRIVATE } else { files::PUBLIC };
            let path = folder.join(name);
            text.as_ref().map_or_else(|| files::remove(&path), |text| files::write(&path, text, mode))?;
        }
        Ok(NAMES.map(|name| Some(folder.join(name)).filter(|path| path.exists())))
    }
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Credentials")
    }
}

/// Reads and writes below each prefix, which etcd refuses to a user that lacks it. Deleting a key that nobody has changes nothing.
async fn reach(endpoints: &[String], [trusted_ca_file, cert_file, key_file]: [Option<PathBuf>; 3]) -> Result<()> {
    let config =
        EtcdConfig { endpoints: endpoints.to_vec(), trusted_ca_file, cert_file, key_file, ..EtcdConfig::default() };
    let unusable = || format!("this host cannot use the etcd at {}", endpoints.join(", "));
    let etcd = Etcd::connect(&config, false).with_context(unusable)?;
    for prefix in ["cilium/", "causeway/", "causeway-objects/", "causeway-servers/"] {
        let calls = async {
            etcd.range(Range::prefix(prefix).limit(1)).await?;
            etcd.delete(format!("{prefix}.may-write").into()).await
        };
        let done = tokio::time::timeout(TIMEOUT, calls).await.context("it does not answer");
        done.and_then(|done| done.with_context(|| format!("read and write below {prefix}"))).with_context(unusable)?;
    }
    Ok(())
}
