//! Whether a certificate is for a client or for a server.

use std::fmt;

use x509_parser::prelude::ExtendedKeyUsage;

/// The side of a TLS connection that presents the certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Client,
    Server,
}

// === impl Purpose ===

impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Client => "a client needs extended key usage clientAuth",
            Self::Server => "a server needs extended key usage serverAuth",
        })
    }
}

impl Purpose {
    /// The extended key usage, as openssl calls it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Client => "clientAuth",
            Self::Server => "serverAuth",
        }
    }

    pub(crate) fn is_served_by(self, usage: &ExtendedKeyUsage<'_>) -> bool {
        match self {
            Self::Client => usage.client_auth,
            Self::Server => usage.server_auth,
        }
    }
}
