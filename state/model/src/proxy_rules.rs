//! What one element of `toPorts` asks of Envoy.

use std::{fmt, sync::Arc};

use crate::{HttpRequest, HttpRule, NamePattern};

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProxyRules {
    /// A request passes if it matches one. Without any, all that is sent passes.
    pub http: Vec<HttpRule>,
    /// If there are any, a connection must begin with TLS for one of these names.
    pub server_names: Vec<NamePattern>,
    /// With it, Envoy is the TLS server of the client.
    pub terminating: Option<TlsSecret>,
    /// With it, Envoy is a TLS client of the server.
    pub originating: Option<TlsSecret>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SecretName {
    pub namespace: Arc<str>,
    pub name: Arc<str>,
}

/// A Secret, and its keys if they are not `tls.crt`, `tls.key` and `ca.crt`. A key that is named must be there.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TlsSecret {
    pub secret: SecretName,
    pub certificate: Option<String>,
    pub private_key: Option<String>,
    pub trusted_ca: Option<String>,
}

impl ProxyRules {
    /// Whether the client must speak TLS.
    pub fn is_for_tls(&self) -> bool {
        self.terminating.is_some() || !self.server_names.is_empty()
    }

    pub fn allows(&self, request: &HttpRequest) -> bool {
        let name = request.host.split(':').next().unwrap_or_default();
        (self.server_names.is_empty() || self.server_names.iter().any(|pattern| pattern.matches(name)))
            && (self.http.is_empty() || self.http.iter().any(|rule| rule.matches(request)))
    }

    pub fn secrets(&self) -> impl Iterator<Item = &SecretName> {
        let headers = self.http.iter().flat_map(|rule| &rule.headers).filter_map(|header| header.secret.as_ref());
        headers.chain(self.terminating.iter().chain(&self.originating).map(|tls| &tls.secret))
    }
}

/// `TLS for example.com: method GET | path /a`.
impl fmt::Display for ProxyRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.server_names.iter().map(NamePattern::as_str).collect();
        let tls = self
            .is_for_tls()
            .then(|| format!("TLS for {}", if names.is_empty() { "*".to_owned() } else { names.join(" ") }));
        let http = self.http.iter().map(ToString::to_string).reduce(|list, rule| format!("{list} | {rule}"));
        let parts: Vec<_> = tls.into_iter().chain(http).collect();
        f.write_str(&if parts.is_empty() { "anything".to_owned() } else { parts.join(": ") })
    }
}

impl fmt::Display for SecretName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}
