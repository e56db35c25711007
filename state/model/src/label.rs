//! A label: source, key and value.

use std::{
    borrow::Cow,
    fmt,
    str::FromStr,
    sync::{Arc, LazyLock},
};

use crate::{NamePattern, keys};

/// A label of an identity. Ordered by key first: sets of labels are sorted by key only.
///
/// No part may contain `;`, which separates labels in etcd. A source must not contain `:`, and a key no `=`, so that
/// [`Label::from_str`] can split the text again.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Label {
    key: Arc<str>,
    source: Arc<str>,
    value: Arc<str>,
}

/// Common sources and keys, which are stored only once in memory: a mesh has tens of thousands of identities.
static COMMON: LazyLock<[Arc<str>; 6]> = LazyLock::new(|| {
    use keys::{NAMESPACE_NAME, POD_NAMESPACE, POLICY_CLUSTER, POLICY_SERVICE_ACCOUNT};
    [Label::K8S, "app", POD_NAMESPACE, NAMESPACE_NAME, POLICY_CLUSTER, POLICY_SERVICE_ACCOUNT].map(Arc::from)
});

fn word(text: &str) -> Arc<str> {
    COMMON.iter().find(|common| ***common == *text).map_or_else(|| text.into(), Arc::clone)
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidLabel {
    #[error("label {0:?} has no key")]
    EmptyKey(String),
    #[error("label source {0:?} contains ':', '=' or ';'")]
    Source(String),
    #[error("label key {0:?} contains '=' or ';'")]
    Key(String),
    #[error("label value {0:?} contains ';'")]
    Value(String),
}

// === impl Label ===

impl Label {
    pub const K8S: &'static str = "k8s";
    pub const RESERVED: &'static str = "reserved";
    pub const CIDR: &'static str = "cidr";
    pub const FQDN: &'static str = "fqdn";
    pub const NODE: &'static str = "node";
    pub const GENERATED: &'static str = "gen";
    pub const ANY: &'static str = "any";
    pub const UNSPEC: &'static str = "unspec";

    pub fn try_new(source: &str, key: &str, value: &str) -> Result<Self, InvalidLabel> {
        if source.contains([':', '=', ';']) {
            return Err(InvalidLabel::Source(source.to_owned()));
        }
        if key.is_empty() {
            return Err(InvalidLabel::EmptyKey(format!("{source}:{key}={value}")));
        }
        if key.contains(['=', ';']) {
            return Err(InvalidLabel::Key(key.to_owned()));
        }
        if value.contains(';') {
            return Err(InvalidLabel::Value(value.to_owned()));
        }
        let source = if source.is_empty() { Self::UNSPEC } else { source };
        Ok(Self { key: word(key), source: word(source), value: value.into() })
    }

    pub fn k8s(key: &str, value: &str) -> Result<Self, InvalidLabel> {
        Self::try_new(Self::K8S, key, value)
    }

    pub(crate) fn reserved(name: &'static str) -> Self {
        Self { key: name.into(), source: Self::RESERVED.into(), value: Arc::default() }
    }

    /// A strategy for keys of digits, letters, dots, dashes and one slash, without separators.
    pub(crate) fn of_cidr(key: &str) -> Self {
        Self { key: key.into(), source: Self::CIDR.into(), value: Arc::default() }
    }

    /// The label of addresses whose names match this pattern.
    pub fn fqdn(pattern: &NamePattern) -> Self {
        Self { key: Self::fqdn_key(pattern).into(), source: Self::FQDN.into(), value: Arc::default() }
    }

    /// A name without a dot gets its final one, so that `world` does not replace the label `reserved:world`.
    pub fn fqdn_key(pattern: &NamePattern) -> Cow<'_, str> {
        if pattern.as_str().contains(['.', '*']) { pattern.as_str().into() } else { format!("{pattern}.").into() }
    }

    pub fn source(&self) -> &str {
        &self.source
    }

    pub fn key(&self) -> &str {
        &self.key
    }

    pub fn value(&self) -> &str {
        &self.value
    }
}

/// Formats `source:key=value`, without `=` if the value is empty, as Cilium does.
impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.source, self.key)?;
        if self.value.is_empty() { Ok(()) } else { write!(f, "={}", self.value) }
    }
}

impl fmt::Debug for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Parses a label. The source ends at the first `:`, the key at the first `=`. Without a source it is `unspec`.
impl FromStr for Label {
    type Err = InvalidLabel;

    fn from_str(text: &str) -> Result<Self, InvalidLabel> {
        let (source, rest) = match text.split_once(':') {
            // A colon after the first `=` is part of the value.
            Some((source, rest)) if !source.contains('=') => (source, rest),
            _ => (Self::UNSPEC, text),
        };
        let (key, value) = rest.split_once('=').unwrap_or((rest, ""));
        Self::try_new(source, key, value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_parse_and_print() {
        fn check(text: &str, parts: [&str; 3], printed: &str) {
            let label: Label = text.parse().unwrap();
            assert_eq!([label.source(), label.key(), label.value()], parts);
            assert_eq!(label.to_string(), printed);
        }
        check("k8s:app=cart", ["k8s", "app", "cart"], "k8s:app=cart");
        check("k8s:a=b=c", ["k8s", "a", "b=c"], "k8s:a=b=c");
        check("k8s:a=", ["k8s", "a", ""], "k8s:a");
        check("reserved:host", ["reserved", "host", ""], "reserved:host");
        check("app=x:y", ["unspec", "app", "x:y"], "unspec:app=x:y");
        check("k8s:a/b:c=d", ["k8s", "a/b:c", "d"], "k8s:a/b:c=d");
    }

    #[test]
    fn what_would_break_the_label_string_is_refused() {
        assert_eq!(Label::k8s("a;b", ""), Err(InvalidLabel::Key("a;b".into())));
        assert_eq!(Label::k8s("a", "b;"), Err(InvalidLabel::Value("b;".into())));
        assert_eq!(Label::try_new("k:s", "a", ""), Err(InvalidLabel::Source("k:s".into())));
        assert!("k8s:=v".parse::<Label>().is_err());
    }
}
