//! Kubernetes objects that `causeway apply` keeps in the store.
//!
//! ```text
//! causeway-objects/v1/<cluster>/<kind>/<namespace>/<name>   the object, as JSON
//! causeway-objects/v1/<cluster>/<kind>/<name>               deleted 1798459200
//! causeway/v1/<cluster>/kept-objects/<node>                 names of objects that this host has and the store lacks; leased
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

/// Encodes the first names, separated by spaces.
pub fn encode_kept_objects<'a>(names: impl Iterator<Item = &'a str>) -> Vec<u8> {
    names.take(MAX_KEPT).collect::<Vec<_>>().join(" ").into_bytes()
}

/// Skips what cannot be the name of an object.
pub fn decode_kept_objects(value: &[u8]) -> Vec<Arc<str>> {
    let is_name = |name: &&str| {
        name.contains('/') && name.len() <= MAX_NAME_BYTES && name.bytes().all(|byte| byte.is_ascii_graphic())
    };
    str::from_utf8(value).unwrap_or_default().split(' ').take(MAX_KEPT).filter(is_name).map(Arc::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_objects_are_read_from_another_host() {
        let names = ["Namespace/a", "Service/default/web"];
        assert_eq!(decode_kept_objects(&encode_kept_objects(names.into_iter())), names.map(Arc::from));
        assert_eq!(decode_kept_objects("Pod/a ".repeat(1000).as_bytes()).len(), MAX_KEPT);
        for other in ["", "web", "Pod/\x1b[2J", &"a/".repeat(1000)] {
            assert!(decode_kept_objects(other.as_bytes()).is_empty(), "{other}");
        }
    }

    #[test]
    fn only_a_time_of_deletion_deletes() {
        assert_eq!(decode_deleted_object(&encode_deleted_object(1_798_459_200)), Some(1_798_459_200));
        for other in ["", "deleted", "deleted yesterday", "{}"] {
            assert_eq!(decode_deleted_object(other.as_bytes()), None, "{other}");
        }
    }
}
