//! What the API servers of two clusters say to each other: one line of JSON, and one answer.

use certificates::Details;
use serde::{Deserialize, Serialize};

/// The protocol's name in the TLS handshake (ALPN).
pub const NAME: &[u8] = b"causeway-certificates/1";

/// A request.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// Asks whether an invitation is open, and changes nothing.
    Look {
        /// The invitation's token.
        token: String,
    },
    /// Takes the certificate that waits for the holder of a token.
    Fetch {
        /// The invitation's token.
        token: String,
    },
    /// Asks for a successor of the certificate that the connection has shown, if one is due.
    Renew {
        /// The request for it, with a new key.
        request: String,
        /// The fingerprint of the first authority by which the client knows the server.
        trusts: String,
    },
}

/// The answer to every request.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Response {
    /// The server's clock, in Unix seconds.
    pub time: u64,
    /// The result.
    pub outcome: Outcome,
}

/// The result of a request.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The invitation is open: nobody has accepted a reply yet.
    Open,
    /// What the client needs from now on.
    Granted {
        /// Its new certificate; `None`: the present one stays.
        certificate: Option<String>,
        /// The authorities of the server's certificate.
        authority: String,
    },
    /// It will never be granted, and why.
    Refused(String),
    /// The server cannot answer now. Its log says why.
    Failed,
}

/// The fingerprint of the first certificate of a text.
pub(crate) fn fingerprint_of(certificates: &str) -> String {
    Details::first(certificates).map(|first| first.fingerprint()).unwrap_or_default()
}
