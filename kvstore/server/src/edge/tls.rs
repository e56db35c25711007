//! TLS for client connections: our certificate, the verification of client certificates, and the handshake.
//!
//! ```text
//!  files ──Identity::load──> Identity ──one ServerConfig per handshake──> stream, and the client's identity
//!    ^ checked before each handshake and every 10 s; unusable new files are logged, and the old ones stay in use
//! ```
//! Sessions are never resumed, so a client whose certificate was revoked is refused at its next connection.

mod auto;
mod client_verifier;
mod common_name;
mod handshake_error;
mod identity;
mod options;
mod revoked_names;
mod side_protocol;
mod watched_files;

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rustls::{
    ServerConfig,
    pki_types::ServerName,
    server::{Acceptor, NoServerSessionStorage, ParsedCertificate},
};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};

use super::{Peer, socket::BoxedSocket};
use crate::metrics::Connections;
use client_verifier::ClientVerifier;
use identity::Identity;
use watched_files::WatchedFiles;

pub(crate) use auto::generate;
pub(super) use handshake_error::HandshakeError;
pub(crate) use handshake_error::REASONS;
pub use options::{TlsConfig, TlsError, TlsVersion};
pub(crate) use revoked_names::Revocation;
pub use side_protocol::SideProtocol;

/// ALPN protocols. Pages are also read by programs that only know HTTP/1.1.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

const LOOK: Duration = Duration::from_secs(10);

pub(crate) struct Tls {
    config: TlsConfig,
    identity: ArcSwap<Identity>,
    watched: Mutex<WatchedFiles>,
    metrics: Connections,
}

// === impl Tls ===

impl Tls {
    /// # Errors
    /// A file that cannot be used, or a setting that cannot be honoured.
    pub(crate) fn new(config: TlsConfig, metrics: Connections) -> Result<Self, TlsError> {
        let watched = WatchedFiles::new(config.files());
        let identity = Identity::load(&config, SystemTime::now())?;
        metrics.certificate_expires(identity.expires_secs);
        Ok(Self { identity: ArcSwap::from_pointee(identity), watched: Mutex::new(watched), config, metrics })
    }

    /// Reloads the certificate files if they changed.
    pub(crate) fn look(&self) {
        let Some(mut watched) = self.watched.try_lock() else { return };
        if !watched.changed() {
            return;
        }
        match Identity::load(&self.config, SystemTime::now()) {
            Ok(identity) => {
                tracing::info!(cert = %self.config.cert_file.display(), "certificate files changed and are used");
                self.metrics.reloaded(true);
                self.metrics.certificate_expires(identity.expires_secs);
                self.identity.store(Arc::new(identity));
            }
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                tracing::error!(error, "certificate files changed and cannot be used: the old ones stay in use");
                self.metrics.reloaded(false);
            }
        }
    }

    /// Whether the certificate is valid for this host.
    pub(crate) fn is_for(&self, host: &str) -> bool {
        let identity = self.identity.load();
        let leaf = identity.certified.cert.first().and_then(|leaf| ParsedCertificate::try_from(leaf).ok());
        let name = ServerName::try_from(host.to_owned());
        leaf.zip(name.ok()).is_some_and(|(leaf, name)| rustls::client::verify_server_name(&leaf, &name).is_ok())
    }

    /// The host names and addresses in the certificate.
    pub(crate) fn names(&self) -> Vec<String> {
        self.identity.load().names.clone()
    }

    /// Performs a TLS handshake. `None`: the client spoke the side protocol, and has its answer.
    ///
    /// # Errors
    /// Why the handshake failed: a sentence that names the certificate and the rule that it breaks.
    pub(super) async fn accept(
        &self,
        socket: BoxedSocket,
    ) -> Result<Option<(TlsStream<BoxedSocket>, Peer)>, HandshakeError> {
        self.look();
        let identity = self.identity.load_full();
        let begun = LazyConfigAcceptor::new(Acceptor::default(), socket).await;
        let begun = begun.map_err(|error| HandshakeError::of(&error, None, &identity.authorities))?;
        let side = self.config.side_protocol.as_ref();
        let side =
            side.filter(|side| begun.client_hello().alpn().into_iter().flatten().any(|name| name == side.name()));
        let client_verifier = ClientVerifier::new(identity.clients.clone(), &self.config.allowed_hostnames);
        let client_verifier = Arc::new(if side.is_some() { client_verifier.optional() } else { client_verifier });
        let mut config = identity.server_config(&client_verifier)?;
        if let Some(side) = side {
            config.alpn_protocols = vec![side.name().to_vec()];
        }
        let stream = begun.into_stream(Arc::new(config)).await;
        let stream = stream.map_err(|error| client_verifier.refusal(&error, &identity))?;
        if let Some(side) = side {
            side_protocol::serve(Arc::clone(side), stream).await;
            return Ok(None);
        }
        let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let common_name = leaf.and_then(common_name::common_name).map(Arc::from);
        let revocation = self.config.trusted_ca_file.as_deref().zip(common_name.as_ref());
        let revocation = match revocation.map_or(Ok(None), |(authorities, name)| Revocation::find(authorities, name)) {
            Ok(revocation) => revocation.map(Arc::new),
            // The client is not told that it has no permission, so it tries again, or another member.
            Err(error) => {
                tracing::warn!(%error, "closed a client's connection");
                return Ok(None);
            }
        };
        Ok(Some((stream, Peer { common_name, revocation, secure: true, ..Peer::default() })))
    }
}

/// Checks the certificate files regularly, so that unusable new files are reported even if no client connects.
pub(crate) async fn watch_files(tls: Arc<Tls>) {
    loop {
        tokio::time::sleep(LOOK).await;
        tls.look();
    }
}

impl Identity {
    fn server_config(&self, client_verifier: &Arc<ClientVerifier>) -> Result<ServerConfig, HandshakeError> {
        let builder = ServerConfig::builder_with_provider(self.provider.clone()).with_protocol_versions(&self.versions);
        let builder = builder.map_err(HandshakeError::ours)?;
        let builder = match self.clients {
            Some(_) => builder.with_client_cert_verifier(client_verifier.clone()),
            None => builder.with_no_client_auth(),
        };
        let mut config =
            builder.with_cert_resolver(Arc::new(rustls::sign::SingleCertAndKey::from(self.certified.clone())));
        config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }
}

#[cfg(test)]
mod tests;
