//! The node's certificate, and the authorities that it believes for each cluster.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::{Context, Result};
use certificates::{Authorities, Pair, Purpose};
use model::ClusterName;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{ClientConfig, DigitallySignedStruct, DistinguishedName, RootCertStore, ServerConfig, SignatureScheme};

use crate::Config;

const PROTOCOL: &[u8] = b"causeway-auth/1";

type Certificates = Vec<CertificateDer<'static>>;

pub(crate) struct Credentials {
    pair: Pair,
    pub(crate) trust: Trust,
}

#[derive(PartialEq)]
pub(crate) struct Trust {
    for_all: Certificates,
    /// The authority of another cluster's store signs only for that cluster.
    by_cluster: BTreeMap<ClusterName, Certificates>,
}

/// Accepts the server certificate of a node from a client. Nodes have no other certificate that every cluster can check.
#[derive(Debug)]
struct AnyNode(RootCertStore, WebPkiSupportedAlgorithms);

impl Credentials {
    pub(crate) fn read(config: &Config, now: SystemTime) -> Result<Self> {
        let options = &config.options;
        let files = options.mesh_auth_cert_file.as_ref().zip(options.mesh_auth_key_file.as_ref());
        let ((cert, key), authority) = files.zip(options.mesh_auth_ca_file.as_ref()).context(
            "the node has no certificate: turn on Hubble with TLS, or set --mesh-auth-cert-file, --mesh-auth-key-file and \
             --mesh-auth-ca-file",
        )?;
        let read = |path: &Path| Authorities::read(path, now).map(|it| it.certificates);
        // The mesh itself reports the files of other clusters that cannot be used.
        let directory =
            config.remote_clusters.as_ref().and_then(|it| clustermesh::Directory::read(it, &config.cluster).ok());
        let by_cluster = directory.into_iter().flat_map(|it| it.remotes).filter_map(|(cluster, file)| {
            Some((cluster, read(&file.config.trusted_ca_file.or(file.config.ca_file)?).ok()?))
        });
        let trust = Trust { for_all: read(authority)?, by_cluster: by_cluster.collect() };
        Ok(Self { pair: Pair::read(cert, key, Purpose::Server, now)?, trust })
    }

    pub(crate) fn client(&self, cluster: &ClusterName) -> Result<ClientConfig, rustls::Error> {
        let mut config = ClientConfig::builder_with_provider(Arc::new(certificates::crypto_provider()))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(self.roots(self.trust.by_cluster.get(cluster)))
            .with_client_auth_cert(self.pair.chain.clone(), self.pair.key.clone_key())?;
        (config.alpn_protocols, config.resumption) = (vec![PROTOCOL.to_vec()], Resumption::disabled());
        Ok(config)
    }

    pub(crate) fn server(&self) -> Result<ServerConfig, rustls::Error> {
        let provider = Arc::new(certificates::crypto_provider());
        let clients = AnyNode(self.roots(self.trust.by_cluster.values()), provider.signature_verification_algorithms);
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(Arc::new(clients))
            .with_single_cert(self.pair.chain.clone(), self.pair.key.clone_key())?;
        (config.alpn_protocols, config.send_tls13_tickets) = (vec![PROTOCOL.to_vec()], 0);
        Ok(config)
    }

    fn roots<'a>(&self, more: impl IntoIterator<Item = &'a Certificates>) -> RootCertStore {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.trust.for_all.iter().cloned().chain(more.into_iter().flatten().cloned()));
        roots
    }
}

impl ClientCertVerifier for AnyNode {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(leaf)?,
            &self.0,
            chain,
            now,
            self.1.all,
        )?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.1)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.1.supported_schemes()
    }
}
