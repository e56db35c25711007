//! Finds out who sends a request, from the connection and the request's headers.

use std::{sync::Arc, time::Instant};

use http::{HeaderMap, HeaderValue, header::AUTHORIZATION};

use super::tls::Revocation;
use crate::{
    core::{Caller, Proof},
    tokens::Tokens,
};

/// Identity of the client at the other end of a connection.
#[derive(Debug, Clone, Default)]
pub(crate) struct Peer {
    /// Common name of the client's verified certificate; without TLS the user configured for the listener.
    pub(crate) common_name: Option<Arc<str>>,
    pub(crate) revocation: Option<Arc<Revocation>>,
    /// The connection came through a listener that serves only health and metrics.
    pub(crate) only_pages: bool,
    /// The connection uses TLS.
    pub(crate) secure: bool,
}

/// The token of a request. etcd's clients send it in the header `token`, users of its gateway in `authorization`.
pub(super) fn token(headers: &HeaderMap) -> Option<&HeaderValue> {
    headers.get("token").or_else(|| headers.get(AUTHORIZATION))
}

// === impl Peer ===

impl Peer {
    pub(super) fn is_revoked(&self) -> bool {
        self.revocation.as_deref().is_some_and(Revocation::holds)
    }

    /// The caller of a request. A token takes precedence over a certificate.
    pub(super) fn caller(&self, tokens: &Tokens, token: Option<&HeaderValue>) -> Caller {
        match token {
            Some(shown) => match shown.to_str() {
                Ok(text) => tokens.caller(Instant::now(), text.strip_prefix("Bearer ").unwrap_or(text)),
                Err(_) => Caller::BadToken,
            },
            None => match &self.common_name {
                Some(name) => Caller::User { name: name.clone(), proof: Proof::Certificate },
                None => Caller::Anonymous,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{core::auth::Credential, tokens};

    #[test]
    fn a_token_goes_before_a_certificate_and_a_bad_one_is_not_overlooked() {
        let tokens = tokens::simple();
        let given = tokens.assign(Instant::now(), "alice", &Credential { credential: 3, ..Credential::default() });
        let given = given.expect("simple tokens need no key");
        let plain = Peer::default();
        let certified = Peer { common_name: Some("remote".into()), ..Peer::default() };
        let asked = |peer: &Peer, pairs: &[(&'static str, &str)]| {
            let mut headers = HeaderMap::new();
            for (name, value) in pairs {
                headers.append(*name, HeaderValue::from_bytes(value.as_bytes()).expect("a header"));
            }
            peer.caller(&tokens, token(&headers))
        };
        let alice = Caller::User { name: "alice".into(), proof: Proof::Token { credential: 3 } };
        let remote = Caller::User { name: "remote".into(), proof: Proof::Certificate };
        assert_eq!(asked(&plain, &[]), Caller::Anonymous);
        assert_eq!(asked(&certified, &[]), remote);
        assert_eq!(asked(&certified, &[("token", &given)]), alice);
        assert_eq!(asked(&plain, &[("authorization", &format!("Bearer {given}"))]), alice);
        assert_eq!(asked(&plain, &[("authorization", "x"), ("token", &given)]), alice);
        assert_eq!(asked(&certified, &[("token", "abcdefghijklmnop.9")]), Caller::BadToken);
        assert_eq!(asked(&certified, &[("token", "\u{e9}")]), Caller::BadToken);
        assert_eq!(asked(&certified, &[("token", "")]), Caller::BadToken);
    }
}
