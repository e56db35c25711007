//! Resolves entities, which are words in rules such as `host`, `world` and `cluster`.

use model::{Label, ReservedIdentity};

use super::party::{Found, by_entity, by_labels, find};
use crate::api_server::Shared;

/// Returns every party that a word means. `all` and `cluster` mean several, and each may get another verdict.
pub(super) fn find_each(shared: &Shared, text: &str) -> Result<Vec<Found>, String> {
    match group(text.strip_prefix("entity:").unwrap_or(text)) {
        [] => Ok(vec![find(shared, text)?]),
        members => members.iter().map(|member| member.found(shared)).collect(),
    }
}

/// One of a group of entities.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Member {
    Reserved(ReservedIdentity),
    /// A pod of our cluster that no label selector matches.
    Pod,
}

const CLUSTER: [Member; 3] =
    [Member::Pod, Member::Reserved(ReservedIdentity::Host), Member::Reserved(ReservedIdentity::RemoteNode)];
const ALL: [Member; 4] = [
    Member::Pod,
    Member::Reserved(ReservedIdentity::Host),
    Member::Reserved(ReservedIdentity::RemoteNode),
    Member::Reserved(ReservedIdentity::World),
];

/// Returns the members of a group; empty if the word is not a group.
fn group(word: &str) -> &'static [Member] {
    match word {
        "cluster" => &CLUSTER,
        "all" => &ALL,
        _ => &[],
    }
}

// === impl Member ===

impl Member {
    fn found(self, shared: &Shared) -> Result<Found, String> {
        match self {
            Self::Reserved(reserved) => by_entity(shared, reserved.name()),
            Self::Pod => {
                let label = format!("{}:{}={}", Label::K8S, model::keys::POLICY_CLUSTER, shared.policy.cluster);
                Ok(Found { name: "a pod of this cluster".to_owned(), ..by_labels(shared, &label)? })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::party::entity;
    use super::*;

    #[test]
    fn entities_are_words() {
        let names = ["host", "world", "remote-node", "health", "init", "kube-apiserver", "ingress", "unmanaged"];
        for name in names {
            assert_eq!(entity(name).map(ReservedIdentity::name), Some(name));
            assert!(group(name).is_empty(), "{name}");
        }
        assert_eq!((entity("hosts"), entity("unknown"), entity("all")), (None, None, None));
        assert_eq!((group("cluster").len(), group("all").len()), (3, 4));
    }
}
