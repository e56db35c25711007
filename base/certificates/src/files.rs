//! Reads files with certificates and keys, and checks them as a TLS handshake would.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::Path,
    time::{SystemTime, UNIX_EPOCH},
};

use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, pem, pem::PemObject};
use x509_parser::prelude::{ASN1Time, ExtendedKeyUsage, FromDer, X509Certificate, X509Version};

use crate::{CertificateError, Details, Purpose};

/// Size limit for a file. Certificate chains are much smaller.
const MAX_FILE: u64 = 1 << 20;

/// A certificate with its chain, and its key.
#[derive(Debug)]
pub struct Pair {
    pub cert_text: String,
    pub key_text: String,
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
}

/// The trusted authorities.
#[derive(Debug)]
pub struct Authorities {
    pub text: String,
    /// The authorities that are currently valid.
    pub certificates: Vec<CertificateDer<'static>>,
    /// Messages about the others, which are not trusted.
    pub left_out: Vec<String>,
}

// === impl Pair ===

impl Pair {
    /// Reads a chain and its key, and checks that they match, are valid now, and suit the purpose.
    ///
    /// # Errors
    /// The message has the file and the problem.
    pub fn read(cert: &Path, key: &Path, purpose: Purpose, now: SystemTime) -> Result<Self, CertificateError> {
        let cert_text = text(cert, "x509")?;
        let key_text = text(key, "pkey")?;
        let pair = Self::parse((cert, cert_text), (key, key_text), purpose, now)?;
        let metadata = fs::metadata(key).map_err(|source| CertificateError::Read { path: key.to_owned(), source })?;
        let mode = metadata.mode() & 0o7777;
        // The group may have access: Kubernetes mounts secrets this way for processes that are not root.
        if mode & 0o027 != 0 {
            return Err(CertificateError::Open { path: key.to_owned(), mode });
        }
        Ok(pair)
    }

    /// Like [`Pair::read`], but for text. The paths are only for messages.
    ///
    /// # Errors
    /// As [`Pair::read`].
    pub fn parse(
        (cert, cert_text): (&Path, String),
        (key, key_text): (&Path, String),
        purpose: Purpose,
        now: SystemTime,
    ) -> Result<Self, CertificateError> {
        let now = time(now);
        let chain = certificates(cert, &cert_text)?;
        let key_der = private_key(key, &key_text)?;
        let leaf = parse(cert, &chain[0])?;
        if leaf.version != X509Version::V3 {
            let (subject, version) = (leaf.subject().to_string(), leaf.version.0.saturating_add(1));
            return Err(CertificateError::Version { path: cert.to_owned(), subject, version, purpose });
        }
        let provider = crate::crypto_provider();
        let signer = provider.key_provider.load_private_key(key_der.clone_key());
        let signer = signer.map_err(|why| CertificateError::Key { path: key.to_owned(), why: why.to_string() })?;
        match rustls::sign::CertifiedKey::new(chain.clone(), signer).keys_match() {
            // If the public key is unknown, the server decides in the handshake.
            Ok(()) | Err(rustls::Error::InconsistentKeys(rustls::InconsistentKeys::Unknown)) => {}
            Err(rustls::Error::InconsistentKeys(_)) => {
                return Err(CertificateError::Mismatch { cert: cert.to_owned(), key: key.to_owned() });
            }
            Err(why) => {
                let (path, subject) = (cert.to_owned(), leaf.subject().to_string());
                return Err(CertificateError::Unusable { path, subject, why: why.to_string() });
            }
        }
        in_time(cert, &leaf, now)?;
        if let Ok(Some(usage)) = leaf.extended_key_usage()
            && !(usage.value.any || purpose.is_served_by(usage.value))
        {
            let usage = usage_text(usage.value);
            let subject = leaf.subject().to_string();
            return Err(CertificateError::Usage { path: cert.to_owned(), subject, usage, purpose });
        }
        Ok(Self { cert_text, key_text, chain, key: key_der })
    }
}

// === impl Authorities ===

impl Authorities {
    /// Reads a file with authorities. At least one must be valid now: after a rotation the old one stays in the file
    /// for a while.
    ///
    /// # Errors
    /// The message has the problem.
    pub fn read(path: &Path, now: SystemTime) -> Result<Self, CertificateError> {
        Self::parse(path, text(path, "x509")?, now)
    }

    /// Like [`Authorities::read`], but for text. The path is only for messages.
    ///
    /// # Errors
    /// As [`Authorities::read`].
    pub fn parse(path: &Path, text: String, now: SystemTime) -> Result<Self, CertificateError> {
        let (mut holding, mut late) = (Vec::new(), Vec::new());
        for certificate in certificates(path, &text)? {
            match in_time(path, &parse(path, &certificate)?, time(now)) {
                Ok(()) => holding.push(certificate),
                Err(error) => late.push(error),
            }
        }
        let left_out = late.iter().map(CertificateError::left_out).collect();
        match late.pop().filter(|_| holding.is_empty()) {
            Some(error) => Err(error),
            None => Ok(Self { text, certificates: holding, left_out }),
        }
    }
}

/// Reads all certificates of a file, whatever their dates.
///
/// # Errors
/// The message has the problem.
pub fn details(path: &Path) -> Result<Vec<Details>, CertificateError> {
    Ok(certificates(path, &text(path, "x509")?)?.iter().filter_map(|der| Details::of(der)).collect())
}

/// Reads a list of revoked certificates, as PEM or DER, as etcd does.
///
/// # Errors
/// The message has the problem.
pub fn revocations(path: &Path) -> Result<CertificateRevocationListDer<'static>, CertificateError> {
    let bytes = bytes(path)?;
    let damaged = |why: String| CertificateError::Revocations { path: path.to_owned(), why };
    let list = if is_der(&bytes) {
        CertificateRevocationListDer::from(bytes)
    } else {
        CertificateRevocationListDer::from_pem_slice(&bytes).map_err(|why| damaged(why.to_string()))?
    };
    x509_parser::revocation_list::CertificateRevocationList::from_der(&list).map_err(|why| damaged(why.to_string()))?;
    Ok(list)
}

/// Describes the extended key usage of a certificate.
pub fn usage_of(certificate: &X509Certificate<'_>) -> String {
    let usage = certificate.extended_key_usage().ok().flatten();
    usage.map_or_else(|| "any use".to_owned(), |usage| usage_text(usage.value))
}

fn usage_text(usage: &ExtendedKeyUsage<'_>) -> String {
    let named = [
        (usage.server_auth, "serverAuth"),
        (usage.client_auth, "clientAuth"),
        (usage.code_signing, "codeSigning"),
        (usage.email_protection, "email"),
    ];
    let named: Vec<&str> = named.iter().filter(|(is, _)| *is).map(|(_, name)| *name).collect();
    if named.is_empty() { "other uses".to_owned() } else { named.join(", ") }
}

fn bytes(path: &Path) -> Result<Vec<u8>, CertificateError> {
    let failed = |source| CertificateError::Read { path: path.to_owned(), source };
    let metadata = fs::metadata(path).map_err(failed)?;
    if !metadata.is_file() || metadata.len() > MAX_FILE {
        return Err(CertificateError::NoFile { path: path.to_owned() });
    }
    fs::read(path).map(without_mark).map_err(failed)
}

/// Removes the byte order mark that editors on Windows add. PEM must not begin with one.
pub fn without_mark(mut bytes: Vec<u8>) -> Vec<u8> {
    if bytes.starts_with(b"\xef\xbb\xbf") {
        bytes.drain(..3);
    }
    bytes
}

/// Whether it is DER: a sequence with one or two length bytes, as all certificates and keys are.
fn is_der(bytes: &[u8]) -> bool {
    bytes.starts_with(&[0x30, 0x82]) || bytes.starts_with(&[0x30, 0x81])
}

fn text(path: &Path, tool: &'static str) -> Result<String, CertificateError> {
    let bytes = bytes(path)?;
    if is_der(&bytes) {
        return Err(CertificateError::Der { path: path.to_owned(), tool });
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

pub(crate) fn certificates(path: &Path, text: &str) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let chain = chain.map_err(|why| damaged_block(path, &why))?;
    if chain.is_empty() {
        return Err(no_block(path, "CERTIFICATE", text));
    }
    for certificate in &chain {
        parse(path, certificate)?;
    }
    Ok(chain)
}

pub(crate) fn private_key(path: &Path, text: &str) -> Result<PrivateKeyDer<'static>, CertificateError> {
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(CertificateError::Encrypted { path: path.to_owned() });
    }
    match PrivateKeyDer::from_pem_slice(text.as_bytes()) {
        Ok(key) => Ok(key),
        Err(pem::Error::NoItemsFound) => Err(no_block(path, "PRIVATE KEY", text)),
        Err(why) => Err(damaged_block(path, &why)),
    }
}

fn damaged_block(path: &Path, why: &pem::Error) -> CertificateError {
    // The library prints a label as a list of numbers.
    let why = match why {
        pem::Error::MissingSectionEnd { .. } => "it has no line that begins with -----END".to_owned(),
        pem::Error::IllegalSectionStart { .. } => "its first line does not end with five dashes".to_owned(),
        other => other.to_string(),
    };
    CertificateError::Damaged { path: path.to_owned(), what: "PEM block", why }
}

fn no_block(path: &Path, wanted: &'static str, text: &str) -> CertificateError {
    let found = text.lines().find_map(|line| line.strip_prefix("-----BEGIN ")?.strip_suffix("-----"));
    let found = found.map(|label| format!(", but {label}: is it the right file?")).unwrap_or_default();
    CertificateError::NoBlock { path: path.to_owned(), wanted, found }
}

pub(crate) fn parse<'a>(path: &Path, der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, CertificateError> {
    let damaged = |why: String| CertificateError::Damaged { path: path.to_owned(), what: "certificate", why };
    X509Certificate::from_der(der).map(|(_, parsed)| parsed).map_err(|why| damaged(why.to_string()))
}

fn in_time(path: &Path, certificate: &X509Certificate<'_>, now: ASN1Time) -> Result<(), CertificateError> {
    let validity = certificate.validity();
    let (path, subject, shown) = (path.to_owned(), certificate.subject().to_string(), now.to_string());
    if now > validity.not_after {
        return Err(CertificateError::Expired { path, subject, until: validity.not_after.to_string(), now: shown });
    }
    if now < validity.not_before {
        return Err(CertificateError::NotYet { path, subject, from: validity.not_before.to_string(), now: shown });
    }
    Ok(())
}

fn time(at: SystemTime) -> ASN1Time {
    let secs = at.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    ASN1Time::from_timestamp(i64::try_from(secs).unwrap_or(i64::MAX)).unwrap_or_else(|_| ASN1Time::now())
}

#[cfg(test)]
mod tests;
