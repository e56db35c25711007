//! The certificates of a joining host: verified in a temporary folder, then moved into place.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use certificates::{Authorities, Pair, Purpose};
use kvstore::{Backend, Etcd, EtcdConfig};

use crate::protocol::Answer;
use crate::{Layout, files};

/// Timeout for the first request to the store.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

const FILES: [&str; 3] = ["client.key", "client.crt", "ca.crt"];
/// They exist only if the server has sent a certificate for Hubble.
const HUBBLE_FILES: [&str; 2] = ["hubble.key", "hubble.crt"];

/// A temporary folder. It is removed when this is dropped.
pub(super) struct Staged<'a> {
    layout: &'a Layout,
    folder: PathBuf,
}

// === impl Staged ===

impl<'a> Staged<'a> {
    /// Writes the files, and verifies them as the agent will: dates, usage, and whether key, certificate and authority
    /// belong together.
    pub(super) fn new(layout: &'a Layout, answer: &Answer, key: &str) -> Result<Self> {
        files::folder(&layout.config)?;
        let staged = Self { layout, folder: layout.config.join(format!(".joining.{:016x}", rand::random::<u64>())) };
        files::folder(&staged.folder)?;
        let texts = [key, &answer.certificate, &answer.authority];
        let of_hubble = answer.hubble_certificate.iter().flat_map(|certificate| [key, certificate]);
        for (name, text) in FILES.iter().zip(texts).chain(HUBBLE_FILES.iter().zip(of_hubble)) {
            let mode = if name.ends_with(".key") { files::PRIVATE } else { files::PUBLIC };
            files::write(&staged.folder.join(name), text, mode)?;
        }
        let [key, certificate, authority] = FILES.map(|name| staged.folder.join(name));
        let now = runtime::wall();
        let pair = Pair::read(&certificate, &key, Purpose::Client, now).context("the certificate that it sent")?;
        let authorities = Authorities::read(&authority, now).context("the authority that it sent")?;
        let issued = x509_parser::parse_x509_certificate(&pair.chain[0])
            .ok()
            .zip(authorities.certificates.first().and_then(|one| x509_parser::parse_x509_certificate(one).ok()));
        let issued =
            issued.is_some_and(|((_, leaf), (_, issuer))| leaf.verify_signature(Some(issuer.public_key())).is_ok());
        anyhow::ensure!(issued, "the certificate that it sent is not signed by the cluster's authority");
        if answer.hubble_certificate.is_some() {
            let [key, certificate] = HUBBLE_FILES.map(|name| staged.folder.join(name));
            Pair::read(&certificate, &key, Purpose::Server, now).context("the certificate that it sent for Hubble")?;
        }
        Ok(staged)
    }

    /// Connects to the store with the new certificate, to verify that it works.
    pub(super) async fn reach_store(&self, answer: &Answer) -> Result<()> {
        if let Some(credentials) = &answer.etcd {
            return credentials.try_in(&self.folder, &answer.endpoints).await;
        }
        let [key, certificate, authority] = FILES.map(|name| Some(self.folder.join(name)));
        let endpoints = answer.endpoints.clone();
        let config = EtcdConfig {
            endpoints,
            trusted_ca_file: authority,
            cert_file: certificate,
            key_file: key,
            ..EtcdConfig::default()
        };
        let store = Etcd::connect(&config, false)?;
        let places = config.endpoints.join(", ");
        let advice = || {
            format!(
                "the cluster lets this host join, but its store at {places} does not answer: does causeway-store run, and does a firewall let TCP through?"
            )
        };
        tokio::time::timeout(STORE_TIMEOUT, store.status()).await.with_context(advice)?.with_context(advice)?;
        Ok(())
    }

    /// Moves the files into place and calls `rest`, which writes the others. If any step fails, all of it is undone.
    pub(super) fn install(self, rest: impl FnOnce() -> Result<()>) -> Result<()> {
        let pki = self.layout.pki();
        let of_hubble = HUBBLE_FILES.into_iter().filter(|name| self.folder.join(name).exists());
        let names: Vec<_> = FILES.into_iter().chain(of_hubble).collect();
        let moved = files::folder(&pki).and_then(|()| {
            for name in &names {
                let place = pki.join(name);
                fs::rename(self.folder.join(name), &place).with_context(|| format!("write {}", place.display()))?;
            }
            rest()
        });
        if moved.is_err() {
            for path in names.iter().map(|name| pki.join(name)).chain([self.layout.store_client()]) {
                fs::remove_file(path).ok();
            }
            fs::remove_dir_all(pki.join(crate::own_etcd::FOLDER)).ok();
            fs::remove_dir(&pki).ok();
        }
        moved
    }
}

impl Drop for Staged<'_> {
    fn drop(&mut self) {
        // Cannot fail where writing succeeded.
        fs::remove_dir_all(&self.folder).ok();
        // Removes the configuration folder if it is empty, because then we created it.
        fs::remove_dir(&self.layout.config).ok();
    }
}
