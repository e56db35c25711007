//! A certificate authority, for clusters without a PKI of their own. Functions on text only: the caller reads and
//! writes the files.

mod keys;
mod rotation;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};

use crate::{Details, Purpose};

/// Validity of authorities, and of certificates that nothing renews.
pub const VALIDITY: Duration = Duration::from_secs(10 * 365 * 86_400);

/// Certificates are valid from an hour before their creation, because the clocks of hosts differ.
pub(crate) const SKEW: Duration = Duration::from_secs(3600);
/// Those of [`VALIDITY`] are valid from a year before. A server whose clock is behind would otherwise refuse all hosts, and work for itself.
pub(crate) const LONG_SKEW: Duration = Duration::from_secs(365 * 86_400);
/// Authorities are valid from 2026 on. One that a wrong clock had dated ahead could not be replaced, since tokens have its hash.
const AUTHORITIES_BEGIN: Duration = Duration::from_secs(1_767_225_600);

/// An error in creating or loading certificates.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// Certificate and key of the authority cannot be used.
    #[error("the authority's certificate and key cannot be used")]
    Load(#[source] rcgen::Error),
    /// The key is not that of the authority's certificate.
    #[error("the key does not belong to the first certificate of the authority's file")]
    Mismatch,
    /// The certificate to renew cannot be read.
    #[error("this is no certificate in PEM")]
    Certificate,
    /// The certificate signing request is invalid.
    #[error("this is no certificate signing request in PEM")]
    Request(#[source] rcgen::Error),
    /// The name cannot be in a certificate, or there are no random numbers.
    #[error("cannot make a certificate for {name:?}")]
    Make {
        /// The common name.
        name: String,
        /// The reason.
        #[source]
        source: rcgen::Error,
    },
}

/// A certificate and its private key, both PEM.
#[derive(Clone)]
pub struct CertifiedKey {
    /// The certificate.
    pub certificate: String,
    /// The private key, which is a secret.
    pub key: String,
}

/// Signs certificates.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Our own certificate first. During a rotation those of [`Authority::rotate`] follow.
    certificate: String,
    /// How long the certificates that we sign are valid.
    validity: Duration,
}

// === impl Authority ===

impl Authority {
    /// Creates an authority with this name. Returns its certificate and key, too.
    ///
    /// # Errors
    ///
    /// [`AuthorityError::Make`].
    pub fn create(name: &str) -> Result<(Self, CertifiedKey), AuthorityError> {
        Self::create_for(name, VALIDITY)
    }

    /// Creates an authority that is valid for this long.
    ///
    /// # Errors
    ///
    /// [`AuthorityError::Make`].
    pub fn create_for(name: &str, validity: Duration) -> Result<(Self, CertifiedKey), AuthorityError> {
        let failed = |source| AuthorityError::Make { name: name.to_owned(), source };
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = authority_params(name, validity).self_signed(&key).map_err(failed)?.pem();
        let made = CertifiedKey { certificate, key: key.serialize_pem() };
        Ok((Self::load(&made)?, made))
    }

    /// Loads an existing authority. Of several certificates, the first one is its own.
    ///
    /// # Errors
    ///
    /// [`AuthorityError::Load`], and [`AuthorityError::Mismatch`].
    pub fn load(made: &CertifiedKey) -> Result<Self, AuthorityError> {
        let key = keys::parse(&made.key).map_err(AuthorityError::Load)?;
        let is_its_key = Details::first(&made.certificate).is_some_and(|own| own.public_key == key.public_key_raw());
        let issuer = Issuer::from_ca_cert_pem(&made.certificate, key).map_err(AuthorityError::Load)?;
        let authority = Self { issuer, certificate: made.certificate.clone(), validity: VALIDITY };
        is_its_key.then_some(authority).ok_or(AuthorityError::Mismatch)
    }

    /// Sets how long the certificates are valid that it signs from now on.
    #[must_use]
    pub fn valid_for(self, validity: Duration) -> Self {
        Self { validity, ..self }
    }

    /// The certificates that others trust.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Whether the first certificate of a text was signed with this authority's key.
    pub fn has_issued(&self, certificate: &str) -> bool {
        let both = Details::first(certificate).zip(Details::first(&self.certificate));
        both.is_some_and(|(certificate, own)| certificate.is_signed_by(&own))
    }

    /// Creates a certificate and key for a name. `hosts` are names and addresses of a server; empty for a client.
    ///
    /// # Errors
    ///
    /// [`AuthorityError::Make`].
    pub fn issue(&self, name: &str, hosts: &[String], usage: Purpose) -> Result<CertifiedKey, AuthorityError> {
        self.issue_for(name, hosts, &[usage], self.validity)
    }

    /// Creates a successor of a certificate, with a new key: the same names and uses, and valid for as long.
    ///
    /// # Errors
    ///
    /// [`AuthorityError::Certificate`], and [`AuthorityError::Make`].
    pub fn renew(&self, certificate: &str) -> Result<CertifiedKey, AuthorityError> {
        let old = Details::first(certificate).ok_or(AuthorityError::Certificate)?;
        self.issue_for(&old.common_name, &old.hosts, &old.purposes, old.validity())
    }

    /// Signs a client's certificate. Only the key of the request is used: a client must not choose its own name.
    ///
    /// # Errors
    ///
    /// [`AuthorityError::Request`], and [`AuthorityError::Make`].
    pub fn sign(&self, request: &str, name: &str) -> Result<String, AuthorityError> {
        self.sign_for(request, name, &[], Purpose::Client)
    }

    /// Signs the certificate of a server with this one DNS name.
    ///
    /// # Errors
    ///
    /// As [`Authority::sign`].
    pub fn sign_server(&self, request: &str, name: &str) -> Result<String, AuthorityError> {
        self.sign_for(request, name, &[name.to_owned()], Purpose::Server)
    }

    fn sign_for(&self, request: &str, name: &str, hosts: &[String], usage: Purpose) -> Result<String, AuthorityError> {
        let failed = |source| AuthorityError::Make { name: name.to_owned(), source };
        let mut request = CertificateSigningRequestParams::from_pem(request).map_err(AuthorityError::Request)?;
        request.params = CertificateParams::new(hosts).map_err(failed)?;
        shape(&mut request.params, name, &[usage], self.validity);
        Ok(self.with_chain(request.signed_by(&self.issuer).map_err(failed)?.pem()))
    }

    fn issue_for(
        &self,
        name: &str,
        hosts: &[String],
        purposes: &[Purpose],
        validity: Duration,
    ) -> Result<CertifiedKey, AuthorityError> {
        let failed = |source| AuthorityError::Make { name: name.to_owned(), source };
        let mut params = CertificateParams::new(hosts).map_err(failed)?;
        shape(&mut params, name, purposes, validity);
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(failed)?;
        Ok(CertifiedKey { certificate: self.with_chain(certificate.pem()), key: key.serialize_pem() })
    }
}

/// Checks a certificate signing request, and that it was signed with its own key.
///
/// # Errors
///
/// [`AuthorityError::Request`].
pub fn check_request(request: &str) -> Result<(), AuthorityError> {
    CertificateSigningRequestParams::from_pem(request).map(drop).map_err(AuthorityError::Request)
}

/// Creates a key and its certificate signing request, both as PEM.
///
/// # Errors
///
/// [`AuthorityError::Make`].
pub fn request() -> Result<(String, String), AuthorityError> {
    let failed = |source| AuthorityError::Make { name: String::new(), source };
    let key = KeyPair::generate().map_err(failed)?;
    let request = CertificateParams::default().serialize_request(&key).and_then(|request| request.pem());
    Ok((key.serialize_pem(), request.map_err(failed)?))
}

/// SHA-256 of a DER certificate, as 64 hexadecimal digits. A join token contains it.
pub fn fingerprint(der: &[u8]) -> String {
    ring::digest::digest(&ring::digest::SHA256, der).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

fn authority_params(name: &str, validity: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    date(&mut params, validity);
    params.not_before = params.not_before.min((UNIX_EPOCH + AUTHORITIES_BEGIN).into());
    params
}

fn shape(params: &mut CertificateParams, name: &str, purposes: &[Purpose], validity: Duration) {
    params.distinguished_name.push(DnType::CommonName, name);
    let usage = |purpose: &Purpose| match purpose {
        Purpose::Server => ExtendedKeyUsagePurpose::ServerAuth,
        Purpose::Client => ExtendedKeyUsagePurpose::ClientAuth,
    };
    params.extended_key_usages = purposes.iter().map(usage).collect();
    params.use_authority_key_identifier_extension = true;
    date(params, validity);
}

fn date(params: &mut CertificateParams, validity: Duration) {
    let now = SystemTime::now();
    params.not_before = (now - if validity < VALIDITY { SKEW } else { LONG_SKEW }).into();
    // The limit keeps the date within what a certificate can say, whatever the validity of one that is renewed.
    params.not_after = (now + validity.min(10 * VALIDITY)).into();
}

#[cfg(test)]
mod tests;
