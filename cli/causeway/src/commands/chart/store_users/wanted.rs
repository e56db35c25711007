//! Decides who is a user of the store.

use std::collections::BTreeSet;

use bootstrap::{ChartUser, Users};
use model::NodeName;

const PLACER: &str = "causeway-store-placer";
/// The service accounts of the processes that read and write the cluster's keys.
const CLIENTS: [&str; 3] = ["causeway", "causeway-operator", "clustermesh-apiserver"];

/// A pod of the chart, by what its node cannot choose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Pod {
    pub(super) account: String,
    pub(super) node: NodeName,
}

pub(super) struct Cluster {
    pub(super) nodes: BTreeSet<NodeName>,
    pub(super) revoked: BTreeSet<NodeName>,
    /// The placer, and the clients that still have the shared certificate.
    pub(super) pods: Vec<Pod>,
}

/// Why a pod gets no certificate.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("the service account {0} has no use for the store")]
    Account(String),
    #[error(
        "node {0} is in the value store.users.revokedNodes: if it is safe again, give it another name or take it out there"
    )]
    Revoked(NodeName),
}

impl Cluster {
    pub(super) fn users(&self) -> Users {
        let nodes = self.nodes.difference(&self.revoked).cloned().map(ChartUser::Node);
        let of_pods = self.pods.iter().filter_map(|pod| match self.user_of(pod).ok()? {
            ChartUser::Node(_) => Some(ChartUser::Shared),
            user => Some(user),
        });
        Users::of_chart(nodes.chain(of_pods))
    }

    /// The user whose certificate this pod may get.
    pub(super) fn user_of(&self, Pod { account, node }: &Pod) -> Result<ChartUser, Refusal> {
        if self.revoked.contains(node) {
            return Err(Refusal::Revoked(node.clone()));
        }
        match account.as_str() {
            PLACER => Ok(ChartUser::Placer(node.clone())),
            client if CLIENTS.contains(&client) => Ok(ChartUser::Node(node.clone())),
            _ => Err(Refusal::Account(account.clone())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revoked_node_keeps_no_user_alive() {
        let [good, bad] = ["good", "bad"].map(|name| name.parse::<NodeName>().unwrap());
        let pod = |account: &str, node: &NodeName| Pod { account: account.to_owned(), node: node.clone() };
        let mut cluster = Cluster {
            nodes: [good.clone(), bad.clone()].into(),
            revoked: [bad.clone()].into(),
            pods: vec![pod(PLACER, &bad), pod("causeway", &bad), pod("default", &good)],
        };
        assert_eq!(cluster.users(), Users::of_chart([ChartUser::Node(good.clone())]));
        cluster.pods = vec![pod(PLACER, &good), pod("causeway", &good)];
        let all = [ChartUser::Node(good.clone()), ChartUser::Placer(good), ChartUser::Shared];
        assert_eq!(cluster.users(), Users::of_chart(all));
    }
}
