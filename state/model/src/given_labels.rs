//! Labels from the request to connect a pod, for hosts without Pod objects.

use std::collections::{BTreeMap, btree_map::Entry};

use crate::keys;

/// Labels that a Pod object could have: keys and values follow the rules of Kubernetes, and none sets the namespace,
/// the cluster or the service account.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GivenLabels(BTreeMap<String, String>);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidGivenLabel {
    #[error("more than {} labels: give those that policy selects by", GivenLabels::MAX)]
    TooMany,
    #[error("label {key:?} is given twice, as {first:?} and as {second:?}")]
    Twice { key: String, first: String, second: String },
    #[error("label {0:?} names a source: leave out all up to ':', the source is always k8s")]
    Source(String),
    #[error("label {0:?} is reserved: it follows from the pod's namespace, cluster and service account; leave it out")]
    Reserved(String),
    #[error(
        "label key {0:?} is not allowed by Kubernetes: up to 63 letters, digits, '-', '_' and '.', a letter or digit at \
         both ends; before it may stand a lower-case DNS name of up to 253 characters and '/'"
    )]
    Key(String),
    #[error(
        "label {key:?}: value {value:?} is not allowed by Kubernetes: up to 63 letters, digits, '-', '_' and '.', a letter \
         or digit at both ends, or nothing"
    )]
    Value { key: String, value: String },
}

/// Maximum length of a label's name and of its value in Kubernetes.
const MAX_WORD: usize = 63;
/// Maximum length of a DNS subdomain name in Kubernetes.
const MAX_PREFIX: usize = 253;
/// Keys that only Cilium or Kubernetes may set.
const RESERVED: [&str; 2] = ["io.cilium", "io.kubernetes"];

// === impl GivenLabels ===

impl GivenLabels {
    /// Maximum number of labels. Kubernetes has no limit, but each label takes part in every lookup of the identity.
    pub const MAX: usize = 64;

    /// Checks labels. Duplicates are removed.
    ///
    /// # Errors
    ///
    /// The first invalid label.
    pub fn try_new<K: Into<String>, V: Into<String>>(
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, InvalidGivenLabel> {
        let mut labels = BTreeMap::new();
        for (key, value) in pairs {
            let (key, value) = (key.into(), value.into());
            check(&key, &value)?;
            match labels.entry(key) {
                Entry::Vacant(free) => drop(free.insert(value)),
                Entry::Occupied(taken) if *taken.get() == value => {}
                Entry::Occupied(taken) => {
                    let (key, first) = taken.remove_entry();
                    return Err(InvalidGivenLabel::Twice { key, first, second: value });
                }
            }
            if labels.len() > Self::MAX {
                return Err(InvalidGivenLabel::TooMany);
            }
        }
        Ok(Self(labels))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    pub fn as_map(&self) -> &BTreeMap<String, String> {
        &self.0
    }
}

fn check(key: &str, value: &str) -> Result<(), InvalidGivenLabel> {
    if key.contains(':') {
        return Err(InvalidGivenLabel::Source(key.to_owned()));
    }
    // As in a Pod object, the label for a fixed identity is allowed: the administrator decides which numbers exist.
    if RESERVED.iter().any(|prefix| key.starts_with(prefix)) && key != keys::FIXED_IDENTITY {
        return Err(InvalidGivenLabel::Reserved(key.to_owned()));
    }
    let (prefix, name) = key.split_once('/').map_or((None, key), |(prefix, name)| (Some(prefix), name));
    if !is_word(name) || !prefix.is_none_or(is_dns_name) {
        return Err(InvalidGivenLabel::Key(key.to_owned()));
    }
    if !value.is_empty() && !is_word(value) {
        return Err(InvalidGivenLabel::Value { key: key.to_owned(), value: value.to_owned() });
    }
    Ok(())
}

fn is_word(text: &str) -> bool {
    let edge = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = text.as_bytes();
    let allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.".contains(byte);
    bytes.len() <= MAX_WORD && edge(bytes.first()) && edge(bytes.last()) && bytes.iter().all(allowed)
}

fn is_dns_name(text: &str) -> bool {
    let part = |part: &str| is_word(part) && !part.contains(|c: char| c == '_' || c.is_ascii_uppercase());
    text.len() <= MAX_PREFIX && text.split('.').all(part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn refused(pairs: &[(&str, &str)], expected: &str) {
        let error = GivenLabels::try_new(pairs.iter().copied()).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }

    #[test]
    fn what_kubernetes_allows_is_taken() {
        let pairs = [("app", "web"), ("app.kubernetes.io/part-of", "Shop_1.x"), ("flag", ""), ("app", "web")];
        let labels = GivenLabels::try_new(pairs).unwrap();
        assert_eq!(
            labels.iter().collect::<Vec<_>>(),
            [("app", "web"), ("app.kubernetes.io/part-of", "Shop_1.x"), ("flag", "")]
        );
        GivenLabels::try_new([(keys::FIXED_IDENTITY, "dns")]).unwrap();
    }

    /// The request must not choose the namespace or cluster that policies see.
    #[test]
    fn labels_that_speak_for_others_are_refused_by_name() {
        refused(&[("reserved:host", "")], r#""reserved:host" names a source"#);
        for key in [keys::POD_NAMESPACE, keys::POLICY_CLUSTER, keys::POLICY_SERVICE_ACCOUNT, keys::NAMESPACE_NAME] {
            refused(&[(key, "kube-system")], &format!("{key:?} is reserved"));
        }
    }

    #[test]
    fn what_kubernetes_refuses_is_refused() {
        let long = "a".repeat(64);
        for key in ["", "-app", "a b", "a/b/c", "/app", "UPPER.io/app", "a..b/app", "ä", &long] {
            refused(&[(key, "x")], &format!("label key {key:?} is not allowed"));
        }
        for value in ["a b", "-", "a:b", "x;y", &long] {
            refused(&[("app", value)], &format!("value {value:?} is not allowed"));
        }
        refused(&[("app", "a"), ("app", "b")], r#""app" is given twice, as "a" and as "b""#);
        let many = (0..=GivenLabels::MAX).map(|number| (format!("l{number}"), ""));
        assert_eq!(GivenLabels::try_new(many), Err(InvalidGivenLabel::TooMany));
    }
}
