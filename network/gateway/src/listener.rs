//! What is served at one address, whichever kind of object has asked for it.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{PathMatch, SecretName, ServiceRef};

/// HTTP and TLS are told apart by their first bytes.
#[derive(Debug, Default)]
pub(crate) struct Listener {
    /// By host; `None` for all others. Of equal routes the first counts.
    pub(crate) routes: BTreeMap<Option<String>, Vec<Route>>,
    /// By server name; `None` for all others.
    pub(crate) tls: BTreeMap<Option<String>, Tls>,
    /// Its port on the host's network.
    pub(crate) host_port: Option<u16>,
    pub(crate) expects_proxy_protocol: bool,
    pub(crate) trusted_hops: u32,
}

#[derive(Debug, Clone)]
pub(crate) struct Route {
    /// `None` for what no other route matches.
    pub(crate) path: Option<PathMatch>,
    pub(crate) backend: ServiceRef,
    /// Zero for none.
    pub(crate) timeout: Duration,
    /// Whether a request without TLS is redirected.
    pub(crate) needs_tls: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Tls {
    Terminated(SecretName),
    Passed(ServiceRef),
}

impl Route {
    /// Exact paths come first, then expressions, then prefixes; and of each the longer ones.
    pub(crate) fn precedence(&self) -> (u8, std::cmp::Reverse<usize>) {
        let (kind, text) = match &self.path {
            Some(PathMatch::Exact(path)) => (0, path.as_str()),
            Some(PathMatch::Expression(pattern)) => (1, pattern.as_str()),
            Some(PathMatch::Prefix(path)) => (2, path.as_str()),
            None => (3, ""),
        };
        (kind, std::cmp::Reverse(text.len()))
    }
}

impl Listener {
    pub(crate) fn terminates_tls(&self) -> bool {
        self.tls.values().any(|tls| matches!(tls, Tls::Terminated(_)))
    }
}
