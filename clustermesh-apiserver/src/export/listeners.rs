//! The listeners for other clusters: their TLS files, and who can connect to each.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use kvstore_server::{TlsConfig, TlsSource};

/// The TLS files of the listeners.
#[derive(Debug, Clone)]
pub struct Files {
    /// The server's certificate.
    pub cert: PathBuf,
    /// The private key of the certificate.
    pub key: PathBuf,
    /// The CA that signs the certificates of clients.
    pub trusted_ca: PathBuf,
    /// A revocation list (CRL): clients with these certificates are refused.
    pub revoked: Option<PathBuf>,
    /// The authorities with which certificates are handed out and renewed.
    pub pki: Option<peering::Pki>,
}

/// Who can connect to a URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exposure {
    /// Clients with a certificate, each as a user of its own.
    Tls,
    /// Processes on this machine.
    Local,
    /// Anyone who can reach the address, without authentication.
    Insecure,
}

/// Why the listeners cannot be started as configured.
#[derive(Debug, thiserror::Error)]
pub enum ListenerError {
    /// A URL without TLS can be reached from other machines.
    #[error(
        "--listen-client-urls {0} can be reached from elsewhere, and clients without TLS cannot be told apart: use https:// \
         with --cert-file, --key-file and --trusted-ca-file, or say --allow-insecure-listener"
    )]
    Insecure(String),
    /// An `https://` URL has no certificate files.
    #[error(
        "--listen-client-urls {0} needs --cert-file, --key-file and --trusted-ca-file: the certificate of a client says who \
         it is"
    )]
    NoFiles(String),
    /// Only some of the certificate files are given.
    #[error("give all of --cert-file, --key-file and --trusted-ca-file, or none")]
    SomeFiles,
}

// === impl Exposure ===

impl Exposure {
    /// The exposure of a URL. Invalid URLs count as local: the store refuses them later.
    fn of(url: &str) -> Self {
        let Some(authority) = url.strip_prefix("http://") else {
            return if url.starts_with("https://") { Self::Tls } else { Self::Local };
        };
        let host = authority.trim_end_matches('/').rsplit_once(':').map_or(authority, |(host, _)| host);
        let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
        if host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback()) { Self::Local } else { Self::Insecure }
    }
}

impl fmt::Display for Exposure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Tls => "TLS, a user for each certificate",
            Self::Local => "plain text, this machine only",
            Self::Insecure => "INSECURE: plain text for whoever reaches it",
        })
    }
}

/// Returns each URL with its exposure.
///
/// # Errors
///
/// When clients on other machines could connect without TLS and that is not allowed, or when TLS files are missing.
pub(super) fn check(
    urls: &[String],
    files: Option<&Files>,
    insecure_allowed: bool,
) -> Result<Vec<(String, Exposure)>, ListenerError> {
    let one = |url: &String| match Exposure::of(url) {
        Exposure::Insecure if !insecure_allowed => Err(ListenerError::Insecure(url.clone())),
        Exposure::Tls if files.is_none() => Err(ListenerError::NoFiles(url.clone())),
        exposure => Ok((url.clone(), exposure)),
    };
    urls.iter().map(one).collect()
}

// === impl Files ===

impl Files {
    /// Takes all three files, or none.
    ///
    /// # Errors
    ///
    /// When only some are given.
    pub fn try_new(
        cert: Option<PathBuf>,
        key: Option<PathBuf>,
        trusted_ca: Option<PathBuf>,
    ) -> Result<Option<Self>, ListenerError> {
        match (cert, key, trusted_ca) {
            (None, None, None) => Ok(None),
            (Some(cert), Some(key), Some(trusted_ca)) => {
                Ok(Some(Self { cert, key, trusted_ca, revoked: None, pki: None }))
            }
            _ => Err(ListenerError::SomeFiles),
        }
    }

    pub(super) fn source(self) -> TlsSource {
        TlsSource::Files(TlsConfig {
            trusted_ca_file: Some(self.trusted_ca),
            client_crl_file: self.revoked,
            side_protocol: self.pki.map(super::mesh_certificates::protocol),
            ..TlsConfig::new(self.cert, self.key)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_are_served_over_tls_or_when_somebody_says_so() {
        let file = || Some(PathBuf::from("f"));
        let files = Files::try_new(file(), file(), file()).expect("all are given");
        let exposure = |url: &str, files: Option<&Files>, allowed| {
            let checked = check(&[url.to_owned()], files, allowed);
            checked.map(|urls| urls[0].1).map_err(|error| error.to_string())
        };
        for url in ["http://127.0.0.1:2379", "http://[::1]:2379", "http://localhost:1", "unix:///run/e.sock"] {
            assert_eq!(exposure(url, None, false), Ok(Exposure::Local), "{url}");
        }
        for url in ["http://0.0.0.0:2379", "http://[::]:2379", "http://192.0.2.1:2379", "http://east.example:1"] {
            assert!(exposure(url, files.as_ref(), false).unwrap_err().contains("--allow-insecure-listener"), "{url}");
            assert_eq!(exposure(url, None, true), Ok(Exposure::Insecure), "{url}");
        }
        assert_eq!(exposure("https://0.0.0.0:2379", files.as_ref(), false), Ok(Exposure::Tls));
        assert!(exposure("https://127.0.0.1:2379", None, true).unwrap_err().contains("--trusted-ca-file"));
        assert!(Files::try_new(file(), file(), None).is_err());
    }
}
