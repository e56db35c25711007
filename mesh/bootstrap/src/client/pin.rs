//! TLS verification by the hash of the cluster's authority. The server sends the authority's certificate in its chain.

use std::io;
use std::sync::Arc;

use certificates::authority::fingerprint;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::{Address, JoinError};

/// TLS configuration that trusts only the authority with this hash.
pub(super) fn config(pin: &str) -> Result<ClientConfig, Error> {
    let provider = Arc::new(certificates::crypto_provider());
    let verifier = Pinned { pin: pin.to_owned(), provider: Arc::clone(&provider) };
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(config.dangerous().with_custom_certificate_verifier(Arc::new(verifier)).with_no_client_auth())
}

/// Explains a failed handshake to the user.
pub(super) fn explain(address: &Address, error: io::Error) -> JoinError {
    use CertificateError as Wrong;
    let address = address.clone();
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<Error>());
    let Some(Error::InvalidCertificate(wrong)) = cause else { return JoinError::Handshake(address, error) };
    match wrong {
        Wrong::UnknownIssuer | Wrong::BadSignature => JoinError::WrongAuthority(address),
        Wrong::Expired | Wrong::ExpiredContext { .. } => JoinError::Clock(address, "has expired by this host's clock"),
        Wrong::NotValidYet | Wrong::NotValidYetContext { .. } => {
            JoinError::Clock(address, "is not valid yet by this host's clock")
        }
        Wrong::NotValidForNameContext { presented, .. } => JoinError::WrongName(address, presented.join(", ")),
        _ => JoinError::Handshake(address, error),
    }
}

#[derive(Debug)]
struct Pinned {
    pin: String,
    provider: Arc<CryptoProvider>,
}

// === impl Pinned ===

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let pinned = intermediates.iter().find(|shown| fingerprint(shown) == self.pin);
        let pinned = pinned.ok_or(Error::InvalidCertificate(CertificateError::UnknownIssuer))?;
        // The authority's certificate is public, so sending it proves nothing: the server's own certificate must be
        // signed by it.
        let mut roots = RootCertStore::empty();
        roots.add(pinned.clone().into_owned())?;
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&self.provider)).build();
        let verifier = verifier.map_err(|error| Error::General(error.to_string()))?;
        verifier.verify_server_cert(end_entity, &[], server_name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
