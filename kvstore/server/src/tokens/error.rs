//! Why `--auth-token` cannot be used.

use std::path::PathBuf;

/// An `--auth-token` that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    #[error("--auth-token {0:?} is neither simple nor jwt,sign-method=...,priv-key=...")]
    Kind(String),
    #[error("--auth-token: {0:?} is no option of the form name=value")]
    Option(String),
    #[error("--auth-token: {0} is given twice")]
    Twice(String),
    #[error("--auth-token: {0:?} is not known: there are sign-method, pub-key, priv-key and ttl")]
    Unknown(String),
    #[error(
        "--auth-token: sign-method {0:?} is not supported: use HS, RS or PS with 256, 384 or 512, ES256, ES384 or EdDSA"
    )]
    Method(String),
    #[error("--auth-token: ttl {0:?} is no time such as 10m")]
    Ttl(String),
    #[error("--auth-token: cannot read {}", path.display())]
    Read { path: PathBuf, source: std::io::Error },
    #[error("--auth-token: {method} needs {needed}")]
    MissingKey { method: String, needed: &'static str },
    #[error("--auth-token: {} holds no key for {method}: {rule}", path.display())]
    Key { path: PathBuf, method: String, rule: String },
    #[error("--auth-token: the public key is not that of the private key")]
    Mismatch,
}
