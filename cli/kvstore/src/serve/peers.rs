//! etcd's flags for TLS between members.

use std::{
    path::{Path, PathBuf},
    time::SystemTime,
};

use certificates::{Authorities, CertificateError, Pair, Purpose};
use kvstore_server::PeerTls;

use super::flags::{Setting, Settings};

#[derive(clap::Args)]
#[group(id = "peers")]
pub(super) struct Args {
    /// Certificate for other members, with its chain, PEM; it needs the usages serverAuth and clientAuth
    #[arg(long)]
    peer_cert_file: Option<PathBuf>,
    /// Key of that certificate, PEM
    #[arg(long)]
    peer_key_file: Option<PathBuf>,
    /// CA certificates that verify members, PEM; they must not have issued certificates to anybody else
    #[arg(long)]
    peer_trusted_ca_file: Option<PathBuf>,
    /// Require certificates from members; with --peer-cert-file that is always so
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    peer_client_cert_auth: Option<bool>,
    /// Another certificate for connections to other members, PEM
    #[arg(long)]
    peer_client_cert_file: Option<PathBuf>,
    /// Key of that certificate, PEM
    #[arg(long)]
    peer_client_key_file: Option<PathBuf>,
    /// List of revoked certificates of members (CRL), PEM or DER
    #[arg(long)]
    peer_crl_file: Option<PathBuf>,
    /// Common names of which a member's certificate must have one, separated by commas
    #[arg(long, value_delimiter = ',')]
    peer_cert_allowed_cn: Vec<String>,
    /// Names for one of which a member's certificate must be valid, separated by commas
    #[arg(long, value_delimiter = ',')]
    peer_cert_allowed_hostname: Vec<String>,
    /// Name that the certificate of a member must be valid for, in place of the host of its peer URL
    #[arg(long, value_name = "NAME", requires = "peer_cert_file")]
    peer_server_name: Option<String>,
}

// === impl Args ===

impl Args {
    /// # Errors
    /// If a flag needs another one.
    pub(super) fn files(&self) -> anyhow::Result<Option<PeerTls>> {
        let Some((cert_file, key_file)) = self.peer_cert_file.clone().zip(self.peer_key_file.clone()) else {
            let files = [&self.peer_trusted_ca_file, &self.peer_client_cert_file, &self.peer_crl_file];
            let has_names = !self.peer_cert_allowed_cn.is_empty() || !self.peer_cert_allowed_hostname.is_empty();
            let has_others =
                files.iter().any(|file| file.is_some()) || has_names || self.peer_client_cert_auth == Some(true);
            anyhow::ensure!(!has_others, "the other --peer-* flags need --peer-cert-file and --peer-key-file");
            return Ok(None);
        };
        let Some(trusted_ca_file) = self.peer_trusted_ca_file.clone() else {
            anyhow::bail!("--peer-cert-file needs --peer-trusted-ca-file: members always verify each other");
        };
        Ok(Some(PeerTls {
            cert_file,
            key_file,
            client: self.peer_client_cert_file.clone().zip(self.peer_client_key_file.clone()),
            trusted_ca_file,
            crl_file: self.peer_crl_file.clone(),
            allowed_common_names: self.peer_cert_allowed_cn.clone(),
            allowed_hostnames: self.peer_cert_allowed_hostname.clone(),
            server_name: self.peer_server_name.clone(),
        }))
    }
}

/// Reads the files, so that an error can name the flag, variable or key that they came from.
///
/// # Errors
/// If a file is unusable for peers, or only one of certificate and key is given.
pub(super) fn check(settings: &Settings) -> Result<(), String> {
    let now = SystemTime::now();
    let of = |name: &str| settings.get(name).filter(|setting| !setting.value.is_empty());
    let pairs = [
        ("peer-cert-file", "peer-key-file", Purpose::Server),
        ("peer-client-cert-file", "peer-client-key-file", Purpose::Client),
    ];
    for (cert, key, purpose) in pairs {
        match (of(cert), of(key)) {
            (Some(cert), Some(key)) => {
                let pair = Pair::read(Path::new(&cert.value), Path::new(&key.value), purpose, now);
                named(cert, pair.map(drop))?;
            }
            (Some(one), None) => return Err(format!("{} is given without --{key}: give both", one.place)),
            (None, Some(one)) => return Err(format!("{} is given without --{cert}: give both", one.place)),
            (None, None) => {}
        }
    }
    if let Some(ca) = of("peer-trusted-ca-file") {
        named(ca, Authorities::read(Path::new(&ca.value), now).map(drop))?;
    }
    match of("peer-crl-file") {
        Some(list) => named(list, certificates::revocations(Path::new(&list.value)).map(drop)),
        None => Ok(()),
    }
}

fn named(setting: &Setting, checked: Result<(), CertificateError>) -> Result<(), String> {
    checked.map_err(|error| {
        let source = std::error::Error::source(&error).map(|source| format!(": {source}")).unwrap_or_default();
        format!("{}: {error}{source}", setting.place)
    })
}
