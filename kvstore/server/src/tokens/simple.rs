//! Simple tokens: sixteen random letters and a log index. A token expires when it was not used for a while.
//!
//! Among several members the letters are a signed description of the token instead. A member that sees it for the first
//! time accepts it if it is younger than that while, and from then on counts its uses by itself, as etcd's members do.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
    time::{Duration, Instant, SystemTime},
};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use parking_lot::Mutex;
use prost::Message;
use rand::RngExt;
use ring::hmac;

use crate::core::auth::{Credential, Proof};

const LETTERS: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
/// etcd's length: 91 bits.
const LENGTH: usize = 16;
/// Maximum number of tokens. Checking a password takes about 0.1 s and tokens expire after minutes, so legitimate
/// clients never need more.
const MAX_TOKENS: usize = 65_536;

#[derive(Debug)]
pub(crate) struct Simple {
    /// Lifetime of a token after its last use.
    ttl: Duration,
    tokens: Mutex<HashMap<String, Token>>,
    key: OnceLock<hmac::Key>,
}

/// What a signed token says.
#[derive(Message)]
struct Claim {
    #[prost(string, tag = "1")]
    user: String,
    #[prost(uint64, tag = "2")]
    credential: u64,
    #[prost(uint64, tag = "3")]
    issued_secs: u64,
    #[prost(string, tag = "4")]
    letters: String,
}

#[derive(Debug)]
struct Token {
    user: Arc<str>,
    credential: u64,
    ends: Instant,
}

// === impl Simple ===

impl Simple {
    pub(super) fn new(ttl: Duration) -> Self {
        Self { ttl, tokens: Mutex::default(), key: OnceLock::new() }
    }

    pub(super) fn share_key(&self, key: &[u8]) {
        self.key.get_or_init(|| hmac::Key::new(hmac::HMAC_SHA256, key));
    }

    pub(super) fn assign(&self, now: Instant, user: &str, credential: &Credential) -> String {
        // Cryptographically secure: a cipher seeded by the operating system.
        let mut random = rand::rng();
        let letters: String = (0..LENGTH).map(|_| char::from(LETTERS[random.random_range(0..LETTERS.len())])).collect();
        let text = match self.key.get() {
            Some(key) => {
                let claim =
                    Claim { user: user.to_owned(), credential: credential.credential, issued_secs: secs(), letters };
                let claim = claim.encode_to_vec();
                URL_SAFE_NO_PAD.encode([hmac::sign(key, &claim).as_ref(), &claim].concat())
            }
            None => letters,
        };
        let token = format!("{text}.{}", credential.index);
        self.insert(now, text_of(&token), user, credential.credential);
        token
    }

    fn insert(&self, now: Instant, token: &str, user: &str, credential: u64) {
        let mut tokens = self.tokens.lock();
        if tokens.len() >= MAX_TOKENS {
            tokens.retain(|_, token| token.ends > now);
        }
        if tokens.len() >= MAX_TOKENS
            && let Some(first) = tokens.iter().min_by_key(|(_, token)| token.ends).map(|(text, _)| text.clone())
        {
            tokens.remove(&first);
        }
        tokens.insert(token.to_owned(), Token { user: user.into(), credential, ends: now + self.ttl });
    }

    pub(super) fn find(&self, now: Instant, token: &str) -> Option<(Arc<str>, Proof)> {
        let token = text_of(token);
        self.find_known(now, token).or_else(|| {
            let signed = URL_SAFE_NO_PAD.decode(token).ok()?;
            let (signature, claim) = signed.split_at_checked(hmac::HMAC_SHA256.digest_algorithm().output_len())?;
            hmac::verify(self.key.get()?, claim, signature).ok()?;
            let claim =
                Claim::decode(claim).ok().filter(|claim| secs().abs_diff(claim.issued_secs) < self.ttl.as_secs())?;
            self.insert(now, token, &claim.user, claim.credential);
            self.find_known(now, token)
        })
    }

    fn find_known(&self, now: Instant, token: &str) -> Option<(Arc<str>, Proof)> {
        let mut tokens = self.tokens.lock();
        let known = tokens.get_mut(token)?;
        if known.ends <= now {
            tokens.remove(token);
            return None;
        }
        known.ends = now + self.ttl;
        Some((known.user.clone(), Proof::Token { credential: known.credential }))
    }
}

/// The token without the log index, which proves nothing.
fn text_of(token: &str) -> &str {
    token.rsplit_once('.').map_or("", |(text, _)| text)
}

fn secs() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_with_the_same_key_take_each_others_tokens() {
        let member = |key: &[u8], ttl_secs| {
            let simple = Simple::new(Duration::from_secs(ttl_secs));
            simple.share_key(key);
            simple
        };
        let now = Instant::now();
        let token = member(b"ours", 300).assign(now, "alice", &Credential { credential: 4, ..Credential::default() });
        assert_eq!(member(b"ours", 300).find(now, &token), Some(("alice".into(), Proof::Token { credential: 4 })));
        assert_eq!(member(b"theirs", 300).find(now, &token), None);
        assert_eq!(member(b"ours", 0).find(now, &token), None, "it is too old");
        assert_eq!(member(b"ours", 300).find(now, &token[1..]), None);
    }

    #[test]
    fn a_token_lives_as_long_as_it_is_used() {
        let (simple, start) = (Simple::new(Duration::from_secs(300)), Instant::now());
        let credential = Credential { credential: 4, index: 77, ..Credential::default() };
        let token = simple.assign(start, "alice", &credential);
        assert!(token.ends_with(".77") && token.len() == LENGTH + 3, "{token}");
        let at = |secs: u64| start + Duration::from_secs(secs);
        let alice: (Arc<str>, Proof) = ("alice".into(), Proof::Token { credential: 4 });
        assert_eq!(simple.find(at(299), &token), Some(alice.clone()));
        assert_eq!(simple.find(at(598), &token), Some(alice));
        assert_eq!(simple.find(at(898), &token), None, "300 s unused");
        assert_eq!(simple.find(at(598), "abcdefghijklmnop.1"), None);
    }

    #[test]
    fn no_two_tokens_are_equal_and_their_number_is_bounded() {
        let (simple, start) = (Simple::new(Duration::from_secs(300)), Instant::now());
        let first = simple.assign(start, "alice", &Credential::default());
        let second = simple.assign(start + Duration::from_secs(1), "alice", &Credential::default());
        assert_ne!(first, second);
        let later = start + Duration::from_secs(2);
        for _ in 0..MAX_TOKENS {
            simple.assign(later, "mallory", &Credential::default());
        }
        assert_eq!(simple.tokens.lock().len(), MAX_TOKENS);
        assert_eq!(simple.find(later, &first), None, "the one that would have ended first");
    }
}
