//! What one element of `toPorts` asks of Envoy.

use std::{fmt, sync::Arc};

use crate::{HttpRequest, HttpRule, ListenerRef, NamePattern};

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
    /// With it, the listener of a CiliumEnvoyConfig gets the connections, whatever other rules say.
    pub listener: Option<ListenerRef>,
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

impl SecretName {
    /// So that the name of a copy is a name, too.
    const MAX_NAME: usize = 189;

    /// Both become parts of a URL.
    ///
    /// # Errors
    /// A sentence, if one is no name.
    pub fn try_new(namespace: &str, name: &str) -> Result<Self, String> {
        let is_name = |text: &str, max: usize| {
            let is_plain = text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'));
            is_plain && text.len() <= max && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        };
        if is_name(namespace, 63) && is_name(name, Self::MAX_NAME) {
            return Ok(Self { namespace: namespace.into(), name: name.into() });
        }
        let whole = format!("{namespace}/{name}");
        Err(format!(
            "no Secret can be named {whole:?}: names have a-z, 0-9, - and ., and up to {} letters",
            Self::MAX_NAME
        ))
    }

    /// The name of its copy in the namespace that agents may read. No namespace has a dot, so no two Secrets get the same.
    #[must_use]
    pub fn copy_in(&self, namespace: &str) -> Self {
        if *self.namespace == *namespace {
            return self.clone();
        }
        Self { namespace: namespace.into(), name: format!("{}.{}", self.namespace, self.name).into() }
    }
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
        let listener =
            self.listener.as_ref().map(|it| format!("what the listener {} of {} passes on", it.name, it.config));
        let parts: Vec<_> = tls.into_iter().chain(http).chain(listener).collect();
        f.write_str(&if parts.is_empty() { "anything".to_owned() } else { parts.join(": ") })
    }
}

impl fmt::Display for SecretName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}
