//! Certificates of a mesh whose stores use TLS.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

/// The certificate authority. The certificates that it signs lie beside its own, by name.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    dir: PathBuf,
    hosts: Vec<String>,
}

// === impl Authority ===

impl Authority {
    /// Its certificates are valid for servers on these addresses.
    ///
    /// # Errors
    ///
    /// When its own certificate cannot be written.
    pub fn new(dir: &Path, hosts: Vec<String>) -> Result<Self> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "mesh-ca");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        fs::create_dir_all(dir)?;
        fs::write(authority_file(dir), issuer.pem()).context("write the authority's certificate")?;
        Ok(Self { issuer, dir: dir.to_owned(), hosts })
    }

    /// A certificate for this name, and its key.
    ///
    /// # Errors
    ///
    /// When they cannot be written.
    pub fn issue(&self, name: &str) -> Result<(PathBuf, PathBuf)> {
        self.issue_for(name, self.hosts.clone())
    }

    /// The same, for a server with these names and addresses.
    ///
    /// # Errors
    ///
    /// When they cannot be written.
    pub fn issue_for(&self, name: &str, hosts: Vec<String>) -> Result<(PathBuf, PathBuf)> {
        let mut params = CertificateParams::new(hosts)?;
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &self.issuer)?;
        let (cert_path, key_path) = files(&self.dir, name);
        fs::write(&cert_path, certificate.pem())?;
        fs::write(&key_path, key.serialize_pem())?;
        fs::set_permissions(&key_path, fs::Permissions::from_mode(0o600))?;
        Ok((cert_path, key_path))
    }
}

/// The certificate of the authority whose files lie in this folder.
pub fn authority_file(dir: &Path) -> PathBuf {
    dir.join("ca.crt")
}

/// A client file, as Cilium has it, for who has a certificate in this folder.
///
/// # Errors
///
/// When it cannot be written.
pub fn client_file(path: &Path, endpoint: &str, dir: &Path, name: &str) -> Result<()> {
    let (cert, key) = files(dir, name);
    let [ca, cert, key] = [authority_file(dir), cert, key].map(|file| file.display().to_string());
    let text = format!("endpoints:\n- {endpoint}\ntrusted-ca-file: {ca}\ncert-file: {cert}\nkey-file: {key}\n");
    fs::write(path, text).with_context(|| format!("write {}", path.display()))
}

fn files(dir: &Path, name: &str) -> (PathBuf, PathBuf) {
    (dir.join(format!("{name}.crt")), dir.join(format!("{name}.key")))
}
