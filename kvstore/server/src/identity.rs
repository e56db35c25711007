//! Cluster ID and member ID of a new member.
//!
//! Source: etcd server/etcdserver/api/membership/{member,cluster}.go. The member ID is the first eight bytes of the
//! SHA-1 of the sorted peer URLs and the token. The cluster ID is the same hash of the member IDs.

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use crate::disk::Identity;

/// Derives both IDs from the token, as etcd does. Without a token they are random, so that two unrelated stores differ.
pub(crate) fn identity(token: Option<&str>, peer_urls: &[String]) -> Identity {
    match token {
        Some(token) => {
            let member_id = member_id(token, peer_urls);
            Identity { cluster_id: cluster_id([member_id].into_iter()), member_id }
        }
        None => Identity { cluster_id: random_id(), member_id: random_id() },
    }
}

/// 0 means "none" in raft and in etcd.
pub(crate) fn random_id() -> u64 {
    rand::random::<u64>().max(1)
}

pub(crate) fn member_id(token: &str, peer_urls: &[String]) -> u64 {
    let mut urls = peer_urls.to_vec();
    urls.sort();
    first_word(format!("{}{token}", urls.concat()).as_bytes())
}

/// `members` must be sorted.
pub(crate) fn cluster_id(members: impl Iterator<Item = u64>) -> u64 {
    first_word(&members.flat_map(u64::to_be_bytes).collect::<Vec<_>>())
}

fn first_word(bytes: &[u8]) -> u64 {
    let digest = digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes);
    u64::from_be_bytes(std::array::from_fn(|i| digest.as_ref()[i]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// etcd 3.6 with these flags logs local-member-id 8e9e05c52164694d and cluster-id cdf818194e3a8c32.
    #[test]
    fn a_token_makes_the_ids_that_etcd_makes() {
        let identity = identity(Some("etcd-cluster"), &["http://localhost:2380".to_owned()]);
        assert_eq!(format!("{:x}", identity.member_id), "8e9e05c52164694d");
        assert_eq!(format!("{:x}", identity.cluster_id), "cdf818194e3a8c32");
    }

    #[test]
    fn without_a_token_no_two_are_equal() {
        assert_ne!(identity(None, &[]), identity(None, &[]));
    }
}
