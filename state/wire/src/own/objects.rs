//! Kubernetes objects that `causeway apply` keeps in the store.
//!
//! ```text
//! causeway-objects/v1/<cluster>/<kind>/<namespace>/<name>   the object, as JSON
//! causeway-objects/v1/<cluster>/<kind>/<name>               deleted 1798459200
//! ```
//! The keys are outside of `causeway/`, because hosts may write all of that. Nobody writes them again after a store is lost, so a
//! missing key proves nothing: a delete is a value, with its Unix time.

use model::ClusterName;

pub(crate) const ROOT: &str = "causeway-objects/";

const DELETED: &str = "deleted ";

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_time_of_deletion_deletes() {
        assert_eq!(decode_deleted_object(&encode_deleted_object(1_798_459_200)), Some(1_798_459_200));
        for other in ["", "deleted", "deleted yesterday", "{}"] {
            assert_eq!(decode_deleted_object(other.as_bytes()), None, "{other}");
        }
    }
}
