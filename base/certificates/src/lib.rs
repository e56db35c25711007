//! Checks certificates before they are used in a TLS handshake. The errors have file names, subjects and dates.
//!
//! ```text
//!  files ──Pair, Authorities, revocations──> what a client or a server shows and believes
//!  a handshake that failed ──Shown──>           one sentence: whose certificate, which rule
//!  a cluster without a PKI ──Authority──>       certificates for its servers and for who joins; their renewal and rotation
//! ```
//! A failed handshake only reports "unknown certificate" on one side, and nothing on the other. This crate uses no
//! sockets and makes no trust decisions: rustls does.

pub mod authority;
mod details;
mod error;
mod files;
mod for_envoy;
mod purpose;
mod refusals;

pub use details::Details;
pub use error::CertificateError;
pub use files::{Authorities, Pair, details, revocations, usage_of, without_mark};
pub use for_envoy::{check_bundle, check_pair, count_names};
pub use purpose::Purpose;
pub use refusals::{Shown, name_text, names_of, subject_and_issuer, subject_of};

/// Begins the common name of an authority that gives each member of a store a certificate with that member's name.
pub const OF_NAMED_MEMBERS: &str = "members of ";

/// The cryptography of every TLS connection.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, but rcgen, kube and the snapshots use it too")]
pub fn crypto_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
