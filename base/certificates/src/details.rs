//! What a certificate says: whose it is, what for, and until when.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::pki_types::{CertificateDer, pem::PemObject};
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate};

use crate::authority::{LONG_SKEW, SKEW, VALIDITY, fingerprint};
use crate::{Purpose, names_of};

/// The fields of one certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Details {
    pub subject: String,
    /// For a client, this is its user.
    pub common_name: String,
    pub issuer: String,
    /// The names and addresses of a server.
    pub hosts: Vec<String>,
    /// Empty if it does not limit its use.
    pub purposes: Vec<Purpose>,
    pub is_authority: bool,
    pub not_before: SystemTime,
    pub not_after: SystemTime,
    pub(crate) public_key: Vec<u8>,
    der: Vec<u8>,
}

// === impl Details ===

impl Details {
    /// The certificates of a PEM text. Those that are damaged are left out.
    pub fn all(text: &str) -> Vec<Self> {
        CertificateDer::pem_slice_iter(text.as_bytes()).map_while(Result::ok).filter_map(|der| Self::of(&der)).collect()
    }

    /// The first certificate of a PEM text.
    pub fn first(text: &str) -> Option<Self> {
        Self::of(&CertificateDer::from_pem_slice(text.as_bytes()).ok()?)
    }

    /// Parses a certificate in DER.
    pub fn of(der: &[u8]) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let time = |at: ASN1Time| UNIX_EPOCH + Duration::from_secs(u64::try_from(at.timestamp()).unwrap_or(0));
        let usage = parsed.extended_key_usage().ok().flatten();
        let is_served = |purpose: &Purpose| usage.as_ref().is_some_and(|usage| purpose.is_served_by(usage.value));
        let has_hosts = matches!(parsed.subject_alternative_name(), Ok(Some(_)));
        let common_name = parsed.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
        Some(Self {
            subject: parsed.subject().to_string(),
            common_name: common_name.unwrap_or_default().to_owned(),
            issuer: parsed.issuer().to_string(),
            hosts: if has_hosts { names_of(&parsed) } else { Vec::new() },
            purposes: [Purpose::Server, Purpose::Client].into_iter().filter(is_served).collect(),
            is_authority: parsed.is_ca(),
            not_before: time(parsed.validity().not_before),
            not_after: time(parsed.validity().not_after),
            public_key: parsed.public_key().subject_public_key.data.to_vec(),
            der: der.to_vec(),
        })
    }

    /// The certificate as PEM.
    pub fn pem(&self) -> String {
        let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
        pem::encode_config(&pem::Pem::new("CERTIFICATE", self.der.clone()), config)
    }

    /// Its SHA-256, as 64 hexadecimal digits.
    pub fn fingerprint(&self) -> String {
        fingerprint(&self.der)
    }

    /// For how long it was issued, without the time by which ours are dated back.
    pub fn validity(&self) -> Duration {
        let whole = self.not_after.duration_since(self.not_before).unwrap_or_default();
        let skew = if whole < VALIDITY + LONG_SKEW { SKEW } else { LONG_SKEW };
        whole.checked_sub(skew).filter(|rest| !rest.is_zero()).unwrap_or(whole)
    }

    /// Whether half of its validity has passed. The other half is the time to repair a renewal that fails.
    pub fn is_due(&self, now: SystemTime) -> bool {
        now + self.validity() / 2 >= self.not_after
    }

    /// The same, or it was issued while the clock was ahead, and may not be valid for years.
    pub fn is_due_or_early(&self, now: SystemTime) -> bool {
        self.is_due(now) || now < self.not_before
    }

    /// Whether the key of that certificate has signed this one.
    pub fn is_signed_by(&self, authority: &Self) -> bool {
        let (Ok((_, own)), Ok((_, theirs))) =
            (X509Certificate::from_der(&self.der), X509Certificate::from_der(&authority.der))
        else {
            return false;
        };
        own.verify_signature(Some(theirs.public_key())).is_ok()
    }
}
