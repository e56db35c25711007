//! `nodes/v1/<cluster>/` to table `nodes`.

use std::net::IpAddr;
use std::sync::Arc;

use kvstore::KeyValue;
use model::{ClusterId, ClusterName, NodeName, Source};
use statedb::{Row, Writer};
use tables::NodeRow;

use crate::{Admitted, BrokenRule, ClaimValidator, Decode, Decoded, DeleteHold, Import, KeyError, Mark};

/// The nodes of one cluster.
pub struct NodeDecode {
    /// The cluster.
    pub cluster: ClusterName,
    /// Its number: every node must have it.
    pub cluster_id: ClusterId,
    /// What rows are marked with.
    pub source: Source,
    /// The node whose row the agent writes itself.
    pub own: Option<NodeName>,
    /// For another cluster: what it may claim.
    pub validator: Option<Arc<dyn ClaimValidator>>,
}

// === impl Import ===

impl Import {
    /// Imports nodes. The source is announced at once; the future runs until it is dropped.
    pub fn nodes(
        self,
        cluster_id: ClusterId,
        own: Option<NodeName>,
        writer: Writer<NodeRow>,
    ) -> impl Future<Output = ()> + Send + 'static {
        let prefix = wire::node::prefix(self.wire_source(), &self.cluster);
        let decode = NodeDecode {
            cluster: self.cluster.clone(),
            cluster_id,
            source: self.source,
            own,
            validator: self.validator.clone(),
        };
        self.run(decode, prefix, writer)
    }
}

// === impl NodeDecode ===

impl Decode for NodeDecode {
    type Row = NodeRow;
    const RESOURCE: &'static str = "nodes";
    const REFUSAL_WITHDRAWS: bool = false;
    const DELETE_HOLD: DeleteHold = DeleteHold::Every;

    fn decode(&self, key: &str, name: &str, kv: &KeyValue) -> Result<Decoded<NodeRow>, KeyError> {
        let mut node = wire::node::decode(key, name, &kv.value)?;
        if node.cluster != self.cluster {
            let expected = self.cluster.clone();
            return Err(BrokenRule::Cluster { field: "Cluster", found: node.cluster, expected }.of(key));
        }
        if node.cluster_id != self.cluster_id {
            let (found, cluster, expected) = (node.cluster_id, self.cluster.clone(), self.cluster_id);
            return Err(BrokenRule::ClusterId { field: "ClusterID", found, cluster, expected }.of(key));
        }
        if self.own.as_ref() == Some(&node.name) || Self::announces_delete(&kv.value) {
            return Ok(Decoded::Absent);
        }
        node.source = self.source;
        // All rows share one allocation of the name.
        node.cluster = self.cluster.clone();
        Ok(Decoded::Row(NodeRow { node: Arc::new(node) }))
    }

    fn announces_delete(value: &[u8]) -> bool {
        wire::node::is_removed(value)
    }

    fn admit(&self, mut row: NodeRow) -> Admitted<NodeRow> {
        let Some(validator) = &self.validator else { return Ok((row, None)) };
        validator.node(&row.node)?;
        let left_out = validator.floating(&mut row.node);
        Ok((row, left_out))
    }

    fn name(&self, row: &NodeRow) -> String {
        row.node.name.to_string()
    }

    fn row_key(&self, name: &str) -> Option<<NodeRow as Row>::Key> {
        let name = NodeName::try_new(name).ok().filter(|name| self.own.as_ref() != Some(name))?;
        Some((self.cluster.clone(), name))
    }

    fn owns(&self, row: &NodeRow) -> bool {
        row.node.cluster == self.cluster && row.node.source != Source::Local
    }

    fn is_restored(&self, row: &NodeRow) -> bool {
        row.node.source == Source::Restored
    }

    fn hosts(row: &NodeRow) -> impl Iterator<Item = IpAddr> {
        row.node.host_ips()
    }

    fn marks(before: Option<&NodeRow>, after: Option<&NodeRow>) -> Vec<Mark> {
        let row = after.or(before);
        let addresses = row.into_iter().flat_map(|row| &row.node.addresses);
        addresses.map(|address| Mark::Prefix(model::Prefix::host(address.ip))).collect()
    }

    fn cluster(&self) -> &ClusterName {
        &self.cluster
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_must_be_of_its_cluster_and_our_own_is_left_alone() {
        let cluster: ClusterName = "east".parse().unwrap();
        let decode = NodeDecode {
            cluster: cluster.clone(),
            cluster_id: ClusterId::try_new(1).unwrap(),
            source: Source::Kvstore,
            own: Some("self".parse().unwrap()),
            validator: None,
        };
        let check = |name: &str, value: &str, expect: &str| {
            let kv = crate::core::tests::kv(name, value, 1);
            let got = match decode.decode("k", name, &kv) {
                Ok(Decoded::Row(row)) => format!("{} {}", row.node.name, row.node.source),
                Ok(Decoded::Absent) => "absent".to_owned(),
                Err(error) => error.to_string(),
            };
            assert_eq!(got, expect, "{value}");
        };
        check("a", r#"{"Name":"a","Cluster":"east","ClusterID":1,"Source":"local"}"#, "a kvstore");
        check("self", r#"{"Name":"self","Cluster":"east","ClusterID":1}"#, "absent");
        check("a", r#"{"Name":"a","Cluster":"west","ClusterID":1}"#, "k: Cluster: west is not east");
        check("a", r#"{"Name":"a","Cluster":"east"}"#, "k: ClusterID: 0 is not that of east: 1");
        assert_eq!(decode.row_key("self"), None);
    }
}
