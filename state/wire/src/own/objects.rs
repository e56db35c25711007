//! Kubernetes objects that `causeway apply` keeps in the store.
//!
//! ```text
//! causeway-objects/v1/<cluster>/<kind>/<namespace>/<name>   the object, as JSON
//! causeway-objects/v1/<cluster>/<kind>/<name>               deleted 1798459200
//! causeway/v1/<cluster>/kept-objects/<node>                 objects that this host has and the store lacks, as NAME or NAME@TIME; leased
//! ```
//! The objects are outside of `causeway/`, because hosts may write all of that. Nobody writes them again after a store is lost, so a
//! missing key proves nothing: a delete is a value, with its Unix time.

use std::sync::Arc;

use model::{ClusterName, NodeName};

pub(crate) const ROOT: &str = "causeway-objects/";

const DELETED: &str = "deleted ";
/// A host names only some of the objects that it keeps: a reader that has all of these keeps objects itself.
const MAX_KEPT: usize = 8;
/// A kind, a namespace and a name are shorter.
const MAX_NAME_BYTES: usize = 400;

/// An object that is in force on a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Kept {
    pub name: Arc<str>,
    /// The Unix time up to which deletes are those of earlier objects of that name.
    pub preceding_delete: Option<u64>,
}

pub fn objects_prefix(cluster: &ClusterName) -> String {
    format!("{ROOT}v1/{cluster}/")
}

pub fn encode_deleted_object(unix_secs: u64) -> Vec<u8> {
    format!("{DELETED}{unix_secs}").into()
}

/// When the object was deleted; `None` for any other value.
pub fn decode_deleted_object(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(value.strip_prefix(DELETED.as_bytes())?).ok()?.parse().ok()
}

pub fn kept_objects_prefix(cluster: &ClusterName) -> String {
    format!("{}kept-objects/", super::prefix(cluster))
}

pub fn kept_objects_key(cluster: &ClusterName, node: &NodeName) -> String {
    format!("{}{node}", kept_objects_prefix(cluster))
}

/// Encodes the first ones, separated by spaces.
pub fn encode_kept_objects(objects: impl Iterator<Item = Kept>) -> Vec<u8> {
    let word = |Kept { name, preceding_delete }| match preceding_delete {
        Some(unix_secs) => format!("{name}@{unix_secs}"),
        None => name.to_string(),
    };
    objects.take(MAX_KEPT).map(word).collect::<Vec<_>>().join(" ").into_bytes()
}

/// Skips what cannot be the name of an object.
pub fn decode_kept_objects(value: &[u8]) -> Vec<Kept> {
    let is_name = |name: &&str| {
        name.contains('/') && name.len() <= MAX_NAME_BYTES && name.bytes().all(|byte| byte.is_ascii_graphic())
    };
    let kept = |word: &str| match word.split_once('@') {
        Some((name, time)) => Some(Kept { name: name.into(), preceding_delete: Some(time.parse().ok()?) }),
        None => Some(Kept { name: word.into(), preceding_delete: None }),
    };
    str::from_utf8(value).unwrap_or_default().split(' ').take(MAX_KEPT).filter(is_name).filter_map(kept).collect()
}

// === impl Kept ===

impl Kept {
    /// Whether a delete of that time is one of an earlier object.
    pub fn outlives(&self, unix_secs: u64) -> bool {
        self.preceding_delete >= Some(unix_secs)
    }

    /// Takes the value of its key.
    pub fn is_lacking(&self, stored: Option<&[u8]>) -> bool {
        stored.is_none_or(|value| decode_deleted_object(value).is_some_and(|unix_secs| self.outlives(unix_secs)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(name: &str, preceding_delete: Option<u64>) -> Kept {
        Kept { name: name.into(), preceding_delete }
    }

    #[test]
    fn only_names_of_objects_are_read_from_another_host() {
        let objects = [kept("Namespace/a", None), kept("Service/default/web", Some(7))];
        assert_eq!(decode_kept_objects(&encode_kept_objects(objects.iter().cloned())), objects);
        assert_eq!(decode_kept_objects("Pod/a ".repeat(1000).as_bytes()).len(), MAX_KEPT);
        for other in ["", "web", "Pod/\x1b[2J", "Pod/a@noon", &"a/".repeat(1000)] {
            assert!(decode_kept_objects(other.as_bytes()).is_empty(), "{other}");
        }
    }

    #[test]
    fn the_store_lacks_an_object_if_it_has_only_an_earlier_delete() {
        let stored = [None, Some("deleted 7"), Some("deleted 8"), Some("{}")];
        let lacks = |object: Kept| stored.map(|value| object.is_lacking(value.map(str::as_bytes)));
        assert_eq!(lacks(kept("Pod/a", Some(7))), [true, true, false, false]);
        assert_eq!(lacks(kept("Pod/a", None)), [true, false, false, false]);
    }

    #[test]
    fn only_a_time_of_deletion_deletes() {
        assert_eq!(decode_deleted_object(&encode_deleted_object(1_798_459_200)), Some(1_798_459_200));
        for other in ["", "deleted", "deleted yesterday", "{}"] {
            assert_eq!(decode_deleted_object(other.as_bytes()), None, "{other}");
        }
    }
}
