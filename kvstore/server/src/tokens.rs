//! Authentication tokens, which a user sends instead of a password. They are outside the core, because they expire by
//! the clock. The core checks whether the user's password has changed since the token was issued.

mod error;
mod jwt;
mod keys;
mod options;
mod simple;

use std::time::Instant;

use crate::core::{
    Failure,
    auth::{Caller, Credential, Proof},
};
use jwt::Jwt;
use simple::Simple;

pub use error::TokenError;
pub(crate) use options::parse;

/// Issues and verifies tokens.
#[derive(Debug)]
pub(crate) enum Tokens {
    /// Random tokens, stored in memory.
    Simple(Box<Simple>),
    /// Signed tokens (JWT), verified with a key.
    Jwt(Box<Jwt>),
}

/// Simple tokens with etcd's default TTL.
pub(crate) fn simple() -> Tokens {
    Tokens::Simple(Box::new(Simple::new(options::SIMPLE_TTL)))
}

// === impl Tokens ===

impl Tokens {
    /// Issues a token to a user whose password was correct.
    ///
    /// # Errors
    /// When there is no private key to sign with.
    pub(crate) fn assign(&self, now: Instant, user: &str, credential: &Credential) -> Result<String, Failure> {
        match self {
            Self::Simple(simple) => Ok(simple.assign(now, user, credential)),
            Self::Jwt(jwt) => jwt.assign(user, credential.auth_revision),
        }
    }

    /// Sets the key that all members have; empty while there is none.
    pub(crate) fn share_key(&self, key: &[u8]) {
        if let Self::Simple(simple) = self
            && !key.is_empty()
        {
            simple.share_key(key);
        }
    }

    /// The caller that a token identifies. Using a simple token extends its TTL.
    pub(crate) fn caller(&self, now: Instant, token: &str) -> Caller {
        let known = match self {
            Self::Simple(simple) => simple.find(now, token),
            Self::Jwt(jwt) => jwt.find(token).map(|(user, revision)| (user, Proof::Signed { revision })),
        };
        known.map_or(Caller::BadToken, |(name, proof)| Caller::User { name, proof })
    }
}
