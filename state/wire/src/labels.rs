//! The label string: `source:key=value;` for each label, sorted by key. The `=` and `;` are never omitted.
//!
//! The `;` at the end is necessary. Without it, one label string could be a prefix of another.

use model::{ClusterName, Label, Labels, keys::POLICY_CLUSTER};

use crate::{Broken, DecodeError, error::Fault};

/// Maximum size of a label set. Slave keys contain the label string, and etcd does not accept much longer keys.
const MAX_VALUE: usize = 64 << 10;

pub fn encode(labels: &Labels) -> String {
    let mut text =
        String::with_capacity(labels.iter().map(|l| l.source().len() + l.key().len() + l.value().len() + 3).sum());
    for label in labels {
        for part in [label.source(), ":", label.key(), "=", label.value(), ";"] {
            text.push_str(part);
        }
    }
    text
}

/// Decodes and sorts labels, ignoring empty parts. Use [`is_canonical`] to check whether the text was sorted.
///
/// # Errors
/// Text that is too long, is not UTF-8, or has no label, and a label without a key.
pub fn decode(key: &str, value: &[u8]) -> Result<Labels, DecodeError> {
    let read = || {
        let (size, limit) = (value.len(), MAX_VALUE);
        if size > limit {
            return Err(Fault::new(Broken::Size { size, limit }));
        }
        let text = std::str::from_utf8(value).map_err(|_| Fault::new(Broken::Utf8))?;
        let pieces = text.split(';').filter(|piece| !piece.is_empty());
        let labels: Labels = pieces.map(str::parse::<Label>).collect::<Result<_, _>>().map_err(Fault::new)?;
        if labels.is_empty() { Err(Fault::new(Broken::Required)) } else { Ok(labels) }
    };
    read().map_err(|fault| fault.of(key))
}

/// Whether the text is written in our form. Cilium treats two spellings of the same labels as two label sets.
pub fn is_canonical(labels: &Labels, text: &[u8]) -> bool {
    encode(labels).as_bytes() == text
}

/// Whether a label string has exactly one cluster label, with source `k8s` and this cluster's name. For callers that
/// copy the value without using it.
pub fn is_of(value: &[u8], cluster: &ClusterName) -> bool {
    let Ok(text) = std::str::from_utf8(value) else { return false };
    let named = |piece: &&str| {
        let label = piece.split_once('=').map_or(*piece, |(label, _)| label);
        label.split_once(':').map_or(label, |(_, key)| key) == POLICY_CLUSTER
    };
    let mut found = text.split(';').filter(named);
    let whole = found.next().and_then(|piece| piece.strip_prefix("k8s:")?.strip_prefix(POLICY_CLUSTER));
    whole.and_then(|rest| rest.strip_prefix('=')) == Some(cluster.as_str()) && found.next().is_none()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_string_is_sorted_by_key_only() {
        let labels: Labels = ["z:b=1", "k8s:c=", "a:a=x=y"].iter().map(|l| l.parse().unwrap()).collect();
        assert_eq!(encode(&labels), "a:a=x=y;z:b=1;k8s:c=;");
        assert_eq!(decode("k", b"a:a=x=y;z:b=1;k8s:c=;"), Ok(labels.clone()));
        assert_eq!(decode("k", b"k8s:c;z:b=1;a:a=x=y"), Ok(labels.clone()));
        assert!(!is_canonical(&labels, b"k8s:c;z:b=1;a:a=x=y"));
        for bad in [&b""[..], b";", b"k8s:=x;", b"\xff"] {
            assert!(decode("k", bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn one_label_names_the_cluster() {
        let check = |text: &str, expected: bool| {
            assert_eq!(is_of(text.as_bytes(), &"west".parse().unwrap()), expected, "{text}");
        };
        check("k8s:app=a;k8s:io.cilium.k8s.policy.cluster=west;", true);
        check("k8s:io.cilium.k8s.policy.cluster=west;k8s:z=io.cilium.k8s.policy.cluster;", true);
        check("k8s:app=a;", false);
        check("k8s:io.cilium.k8s.policy.cluster=east;", false);
        check("k8s:io.cilium.k8s.policy.cluster=west-2;", false);
        check("k8s:io.cilium.k8s.policy.cluster;", false);
        check("any:io.cilium.k8s.policy.cluster=west;", false);
        check("io.cilium.k8s.policy.cluster=west;", false);
        check("k8s:io.cilium.k8s.policy.cluster=west;any:io.cilium.k8s.policy.cluster=east;", false);
        check("k8s:io.cilium.k8s.policy.cluster=east;k8s:io.cilium.k8s.policy.cluster=west;", false);
    }

    proptest! {
        #[test]
        fn what_is_written_is_read_back(parts in proptest::collection::vec(
            ("[a-z]{1,3}", "[a-z./:-]{1,6}", "[a-z=:/ ]{0,4}"), 1..6)) {
            let labels: Labels = parts.iter().filter_map(|(s, k, v)| Label::try_new(s, k, v).ok()).collect();
            prop_assert_eq!(decode("k", encode(&labels).as_bytes()), Ok(labels));
        }
    }
}
