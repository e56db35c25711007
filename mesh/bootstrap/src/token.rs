//! The join token: the hash of the cluster's authority, and the join secret.
//!
//! Format: `<SHA-256 of the authority's certificate>.<secret>`, both hexadecimal. The host verifies the server by the
//! hash before it sends the secret.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, Result};
use certificates::{Authorities, authority::fingerprint};
use ring::hmac;

use crate::{Layout, files};

/// Hexadecimal digits of the hash (32 bytes).
const PIN: usize = 64;
/// Hexadecimal digits of the secret (16 random bytes), too many to guess at any rate of attempts.
const SECRET: usize = 32;

/// Authority and secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    pub(crate) pin: String,
    pub(crate) secret: Secret,
}

/// The join secret. Never printed in logs.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Secret(String);

/// An invalid token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "this is no token: it has {PIN} hexadecimal digits, a dot and {SECRET} more, and here {0}; copy all of what \
     `causeway token` prints on the first host"
)]
pub struct InvalidToken(&'static str);

// === impl Token ===

impl Token {
    /// SHA-256 of the certificate of the cluster's authority.
    pub fn authority(&self) -> &str {
        &self.pin
    }
}

impl FromStr for Token {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        let text = runtime::without_mark(text).unwrap_or(text);
        let (pin, secret) = text.trim().split_once('.').ok_or(InvalidToken("is no dot"))?;
        let is_hex = |text: &str| text.bytes().all(|byte| byte.is_ascii_hexdigit());
        match (pin.len(), secret.len()) {
            _ if !is_hex(pin) || !is_hex(secret) => Err(InvalidToken("are other characters")),
            (PIN, SECRET) => Ok(Self { pin: pin.to_lowercase(), secret: Secret(secret.to_lowercase()) }),
            (PIN, _) => Err(InvalidToken("the second part has another length")),
            _ => Err(InvalidToken("the first part has another length")),
        }
    }
}

/// Prints the whole token, including the secret.
impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.pin, self.secret.0)
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({}, ...)", self.pin)
    }
}

// === impl Secret ===

impl Secret {
    /// Creates a random secret.
    pub(crate) fn random() -> Self {
        Self(format!("{:032x}", rand::random::<u128>()))
    }

    /// Reads the secret from the contents of its file.
    pub(crate) fn of_file(text: &str) -> Self {
        Self(text.trim().to_owned())
    }

    pub(crate) fn text(&self) -> &str {
        &self.0
    }

    /// Compares a secret in constant time.
    pub(crate) fn matches(&self, guess: &str) -> bool {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>());
        !self.0.is_empty() && hmac::verify(&key, guess.as_bytes(), hmac::sign(&key, self.0.as_bytes()).as_ref()).is_ok()
    }
}

/// The current token of the cluster that was created on this host.
///
/// # Errors
///
/// When the cluster was created on another host, or a file cannot be read.
pub fn current(layout: &Layout) -> Result<Token> {
    let (certificate, key) = layout.pair("ca");
    let elsewhere = || {
        let missing = key.display();
        format!("this host has no {missing}, which the token needs: run `causeway token` on the cluster's first host")
    };
    files::read(&key)?.with_context(elsewhere)?;
    let authorities = Authorities::read(&certificate, runtime::wall())?;
    let pin = authorities.certificates.first().map(|first| fingerprint(first)).with_context(elsewhere)?;
    let secret = files::read(&layout.secret())?.map(|text| Secret::of_file(&text));
    let secret = secret.context("there is no token: `causeway token --renew` creates one")?;
    Ok(Token { pin, secret })
}

/// Creates a new token. The old one becomes invalid.
///
/// # Errors
///
/// As [`current`].
pub fn renew(layout: &Layout) -> Result<Token> {
    let (_, key) = layout.pair("ca");
    if files::read(&key)?.is_some() {
        files::write(&layout.secret(), &format!("{}\n", Secret::random().text()), files::PRIVATE)?;
    }
    current(layout)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_as_it_is_printed_and_logs_do_not_show_it() {
        let text = format!("{}.{}", "Ab".repeat(32), "0f".repeat(16));
        let token: Token = format!("\u{feff} {text}\r\n").parse().unwrap();
        assert_eq!(token.to_string(), text.to_lowercase());
        assert!(!format!("{token:?}").contains("0f0f"));
        for (bad, part) in [
            ("", "no dot"),
            (&text[1..], "the first part has another length"),
            (&text[..90], "the second part has another length"),
            (&text.replace('f', "g"), "other characters"),
        ] {
            let error = bad.parse::<Token>().unwrap_err().to_string();
            assert!(error.contains(part), "{bad}: {error}");
        }
    }

    #[test]
    fn only_the_whole_secret_is_it() {
        let secret = Secret::random();
        assert!(secret.matches(secret.text()));
        for guess in ["", &secret.text()[1..], &Secret::random().0] {
            assert!(!secret.matches(guess));
        }
        assert!(!Secret::of_file("\n").matches(""), "an empty file lets nobody in");
    }
}
