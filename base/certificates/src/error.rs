//! Errors in certificate files, with their solutions.

use std::path::PathBuf;

use crate::Purpose;

/// Why a file cannot be used, and how to fix it.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    #[error("cannot read {path}")]
    Read {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("{path} is no file of at most 1 MiB")]
    NoFile { path: PathBuf },
    #[error("{path} is DER, and PEM is needed: convert it with `openssl {tool} -inform der -in {path} -out FILE`")]
    Der { path: PathBuf, tool: &'static str },
    #[error("{path} holds no PEM block `-----BEGIN {wanted}-----`{found}")]
    NoBlock { path: PathBuf, wanted: &'static str, found: String },
    #[error("{path} is encrypted: decrypt it with `openssl pkey -in {path} -out FILE`")]
    Encrypted { path: PathBuf },
    #[error("{path} has mode {mode:04o}, and a private key must not be open to others: chmod 0600 {path}")]
    Open { path: PathBuf, mode: u32 },
    #[error("{path} holds a damaged {what}: {why}")]
    Damaged { path: PathBuf, what: &'static str, why: String },
    #[error("certificate {cert} does not match key {key}: they were not made together")]
    Mismatch { cert: PathBuf, key: PathBuf },
    #[error(
        "certificate {path} ({subject}) is of X.509 version {version}, and TLS takes version 3 only: have it issued with an \
         extension, as `openssl x509 -req ... -extfile <(echo extendedKeyUsage={})` does", .purpose.name()
    )]
    Version { path: PathBuf, subject: String, version: u32, purpose: Purpose },
    #[error("certificate {path} ({subject}) cannot be used for TLS: {why}")]
    Unusable { path: PathBuf, subject: String, why: String },
    #[error(
        "private key {path} cannot be used for TLS: {why}; keys may be ECDSA on P-256 or P-384, Ed25519, or RSA of 2048 to \
         4096 bits"
    )]
    Key { path: PathBuf, why: String },
    #[error("certificate {path} ({subject}) expired on {until}; now it is {now}: renew it")]
    Expired { path: PathBuf, subject: String, until: String, now: String },
    #[error("certificate {path} ({subject}) is not valid before {from}; now it is {now}: is the clock right?")]
    NotYet { path: PathBuf, subject: String, from: String, now: String },
    #[error("certificate {path} ({subject}) is for {usage} only, and {purpose}: have it issued anew")]
    Usage { path: PathBuf, subject: String, usage: String, purpose: Purpose },
    #[error("{path} holds a damaged list of revoked certificates: {why}")]
    Revocations { path: PathBuf, why: String },
}

// === impl CertificateError ===

impl CertificateError {
    /// The message if other authorities of the file are valid. It does not contain the current time, so it stays the
    /// same from day to day.
    pub(crate) fn left_out(&self) -> String {
        match self {
            Self::Expired { path, subject, until, .. } => {
                format!("{}: authority {subject} expired on {until}; it is left out: remove it", path.display())
            }
            Self::NotYet { path, subject, from, .. } => {
                format!("{}: authority {subject} is not valid before {from}; until then it is left out", path.display())
            }
            other => other.to_string(),
        }
    }
}
