//! TLS from files. They are read for each handshake, so renewed certificates count at once; handshakes are rare.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use certificates::{Authorities, CertificateError, Pair, Purpose};
use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme};

/// The files of a server.
pub struct ServerTls {
    cert: PathBuf,
    key: PathBuf,
    /// If there are any, clients need a certificate from one of them.
    client_authorities: Vec<PathBuf>,
    last_good: Mutex<Option<Arc<ServerConfig>>>,
}

/// The files of a client.
#[derive(Debug, Clone)]
pub struct ClientTls {
    /// Its certificate and key.
    pub own: Option<(PathBuf, PathBuf)>,
    pub trust: Trust,
}

/// Which servers a client believes.
#[derive(Debug, Clone)]
pub enum Trust {
    Authorities(Vec<PathBuf>),
    Anybody,
}

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error(transparent)]
    File(#[from] CertificateError),
    #[error("the certificates cannot be used")]
    Unusable(#[from] rustls::Error),
    #[error("the authorities of clients cannot be used")]
    Authorities(#[from] rustls::server::VerifierBuilderError),
}

#[derive(Debug)]
struct Unverified(Arc<CryptoProvider>);

// === impl ServerTls ===

impl ServerTls {
    pub fn new(cert: PathBuf, key: PathBuf, client_authorities: Vec<PathBuf>) -> Self {
        Self { cert, key, client_authorities, last_good: Mutex::default() }
    }

    /// Reads the files.
    ///
    /// # Errors
    /// The message names the file and what is wrong with it.
    pub fn load(&self) -> Result<Arc<ServerConfig>, TlsError> {
        let provider = Arc::new(certificates::crypto_provider());
        let pair = Pair::read(&self.cert, &self.key, Purpose::Server, SystemTime::now())?;
        let builder =
            ServerConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions()?;
        let builder = if self.client_authorities.is_empty() {
            builder.with_no_client_auth()
        } else {
            let roots = Arc::new(roots(&self.client_authorities)?);
            builder.with_client_cert_verifier(WebPkiClientVerifier::builder_with_provider(roots, provider).build()?)
        };
        let mut config = builder.with_single_cert(pair.chain, pair.key)?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        // A resumed session would outlive the trust in its authority.
        (config.session_storage, config.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 0);
        Ok(Arc::clone(self.last_good.lock().insert(Arc::new(config))))
    }

    /// While the files are being replaced, or are wrong, the last good ones stay in use.
    pub(super) fn current(&self) -> Result<Arc<ServerConfig>, TlsError> {
        self.load().or_else(|error| self.last_good.lock().clone().ok_or(error))
    }
}

// === impl ClientTls ===

impl ClientTls {
    /// Reads the files.
    ///
    /// # Errors
    /// The message names the file and what is wrong with it.
    pub fn load(&self) -> Result<ClientConfig, TlsError> {
        let provider = Arc::new(certificates::crypto_provider());
        let builder =
            ClientConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions()?;
        let builder = match &self.trust {
            Trust::Authorities(files) => builder.with_root_certificates(roots(files)?),
            Trust::Anybody => builder.dangerous().with_custom_certificate_verifier(Arc::new(Unverified(provider))),
        };
        let mut config = match &self.own {
            Some((cert, key)) => {
                let pair = Pair::read(cert, key, Purpose::Client, SystemTime::now())?;
                builder.with_client_auth_cert(pair.chain, pair.key)?
            }
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(config)
    }
}

fn roots(files: &[PathBuf]) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for file in files.iter().flat_map(|path| files_at(path)) {
        roots.add_parsable_certificates(Authorities::read(&file, SystemTime::now())?.certificates);
    }
    Ok(roots)
}

/// A directory stands for its files `*.crt`. It may have none: a cluster's list of other authorities is empty at first.
fn files_at(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(path) else { return vec![path.to_owned()] };
    entries.flatten().map(|entry| entry.path()).filter(|file| file.extension().is_some_and(|it| it == "crt")).collect()
}

// === impl Unverified ===

impl ServerCertVerifier for Unverified {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.0.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.0.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
