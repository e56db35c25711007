//! A certificate authority, for clusters without a PKI of their own. Functions on text only: the caller reads and
//! writes the files.

use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};

use crate::Purpose;

/// Validity of certificates. They are not renewed automatically, so they are valid as long as their authority.
const VALIDITY: Duration = Duration::from_secs(10 * 365 * 86_400);

/// Certificates are valid from an hour before their creation, because the clocks of hosts differ.
const SKEW: Duration = Duration::from_secs(3600);

/// An error in creating or loading certificates.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// Certificate and key of the authority cannot be used.
    #[error("the authority's certificate and key cannot be used")]
    Load(#[source] rcgen::Error),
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
    certificate: String,
}

// === impl Authority ===

impl Authority {
    /// Creates an authority with this name. Returns its certificate and key, too.
    ///
    /// # Errors
    ///
    /// [`AuthorityError::Make`].
    pub fn create(name: &str) -> Result<(Self, CertifiedKey), AuthorityError> {
        let failed = |source| AuthorityError::Make { name: name.to_owned(), source };
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        date(&mut params);
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = params.self_signed(&key).map_err(failed)?.pem();
        let made = CertifiedKey { certificate, key: key.serialize_pem() };
        Ok((Self::load(&made)?, made))
    }

    /// Loads an existing authority.
    ///
    /// # Errors
    ///
    /// [`AuthorityError::Load`].
    pub fn load(made: &CertifiedKey) -> Result<Self, AuthorityError> {
        let key = KeyPair::from_pem(&made.key).map_err(AuthorityError::Load)?;
        let issuer = Issuer::from_ca_cert_pem(&made.certificate, key).map_err(AuthorityError::Load)?;
        Ok(Self { issuer, certificate: made.certificate.clone() })
    }

    /// The certificate of the authority, which others trust.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Creates a certificate and key for a name. `hosts` are names and addresses of a server; empty for a client.
    ///
    /// # Errors
    ///
    /// [`AuthorityError::Make`].
    pub fn issue(&self, name: &str, hosts: &[String], usage: Purpose) -> Result<CertifiedKey, AuthorityError> {
        let failed = |source| AuthorityError::Make { name: name.to_owned(), source };
        let mut params = CertificateParams::new(hosts).map_err(failed)?;
        shape(&mut params, name, usage);
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(failed)?;
        Ok(CertifiedKey { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Signs a client's certificate. Only the key of the request is used: a client must not choose its own name.
    ///
    /// # Errors
    ///
    /// [`AuthorityError::Request`], and [`AuthorityError::Make`].
    pub fn sign(&self, request: &str, name: &str) -> Result<String, AuthorityError> {
        let mut request = CertificateSigningRequestParams::from_pem(request).map_err(AuthorityError::Request)?;
        request.params = CertificateParams::default();
        shape(&mut request.params, name, Purpose::Client);
        let certificate = request.signed_by(&self.issuer);
        Ok(certificate.map_err(|source| AuthorityError::Make { name: name.to_owned(), source })?.pem())
    }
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

fn shape(params: &mut CertificateParams, name: &str, usage: Purpose) {
    params.distinguished_name.push(DnType::CommonName, name);
    params.extended_key_usages = vec![match usage {
        Purpose::Server => ExtendedKeyUsagePurpose::ServerAuth,
        Purpose::Client => ExtendedKeyUsagePurpose::ClientAuth,
    }];
    params.use_authority_key_identifier_extension = true;
    date(params);
}

fn date(params: &mut CertificateParams) {
    let now = SystemTime::now();
    params.not_before = (now - SKEW).into();
    params.not_after = (now + VALIDITY).into();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names_of;

    fn der(pem: &str) -> Vec<u8> {
        x509_parser::pem::parse_x509_pem(pem.as_bytes()).unwrap().1.contents
    }

    /// A client must not choose the name in its certificate.
    #[test]
    fn who_asks_gets_the_name_that_the_authority_gives() {
        let (_, made) = Authority::create("east").unwrap();
        let authority = Authority::load(&made).unwrap();
        let key = KeyPair::generate().unwrap();
        let mut greedy = CertificateParams::new(vec!["store.example".to_owned()]).unwrap();
        greedy.distinguished_name.push(DnType::CommonName, "root");
        let greedy = greedy.serialize_request(&key).unwrap().pem().unwrap();
        let signed = der(&authority.sign(&greedy, "node").unwrap());
        let (_, parsed) = x509_parser::parse_x509_certificate(&signed).unwrap();
        assert_eq!(parsed.subject().to_string(), "CN=node");
        assert_eq!(names_of(&parsed), ["no name"]);
        let (_, issuer) = x509_parser::pem::parse_x509_pem(made.certificate.as_bytes()).unwrap();
        let issuer = issuer.parse_x509().unwrap();
        parsed.verify_signature(Some(issuer.public_key())).unwrap();
    }

    #[test]
    fn what_is_no_request_is_refused() {
        let (authority, _) = Authority::create("east").unwrap();
        let error = authority.sign("-----BEGIN NONSENSE-----", "node").unwrap_err();
        assert_eq!(error.to_string(), "this is no certificate signing request in PEM");
        assert_eq!(fingerprint(b"").len(), 64);
    }
}
