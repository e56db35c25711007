//! The owner of each address, according to the local nodes and to the remote nodes that the mirror has copied.

use std::collections::BTreeSet;
use std::sync::Arc;

use clustermesh::{ClaimRegistry, KeyJudge, Own, Trust};
use kvstore::Backend;
use model::{ClusterId, ClusterName};
use reflector::Import;
use statedb::Writer;
use tables::NodeRow;
use wire::key::Resource;

/// The nodes of all clusters, and the judges that read and write them.
#[derive(Clone)]
pub(super) struct Claims {
    pub(super) registry: Arc<ClaimRegistry>,
    nodes: Writer<NodeRow>,
    own: Own,
    trust: Trust,
}

// === impl Claims ===

impl Claims {
    pub(super) fn new(own: Own, trust: Trust) -> Self {
        let (nodes, reader) = statedb::table();
        Self { registry: ClaimRegistry::new(own.name.clone(), reader, None), nodes, own, trust }
    }

    /// Follows our own nodes, so that no other cluster can claim their addresses. Runs until dropped.
    pub(super) fn follow(&self, import: Import) -> impl Future<Output = ()> + Send + use<> {
        let (own_nodes, registry) = (import.nodes(self.own.id, None, self.nodes.clone()), Arc::clone(&self.registry));
        async move {
            tokio::join!(own_nodes, registry.run());
        }
    }

    /// Waits for our own nodes, then learns those that an earlier run has copied. Of two clusters that claim an address the
    /// first keeps it, and a restart must not change who that was.
    pub(super) async fn restore(&self, store: &dyn Backend) {
        self.nodes.reader().wait_for(|nodes| nodes.is_initialised()).await;
        let prefix = wire::node::prefix_all(wire::Source::Cache(&self.own.name));
        let mut copied = match kvstore::list(store, prefix.clone(), 0).await {
            Ok(listed) => listed.kvs,
            Err(error) => {
                return tracing::warn!(error = error.full(), "cannot read the nodes that were mirrored before");
            }
        };
        copied.sort_by_key(|kv| kv.create_revision);
        for kv in &copied {
            let Some((_, name)) = wire::key::name_after(&prefix, &kv.key).and_then(|rest| rest.split_once('/')) else {
                continue;
            };
            if let Ok(node) = wire::node::decode("", name, &kv.value)
                && node.cluster != self.own.name
            {
                self.judge(&node.cluster, node.cluster_id).put(Resource::Nodes, name, kv);
            }
        }
    }

    pub(super) fn judge(&self, cluster: &ClusterName, id: ClusterId) -> KeyJudge {
        KeyJudge::new((cluster, id, self.own.layout), self.trust, &self.registry, self.nodes.clone())
    }

    /// Frees what a removed cluster has claimed.
    pub(super) fn release(&self, cluster: &ClusterName) {
        self.nodes.write(|txn| txn.retain(|row| row.node.cluster != *cluster));
        self.registry.pin(cluster, &[]);
    }

    /// Frees the restored claims of all clusters but these and our own.
    pub(super) fn release_others(&self, known: &BTreeSet<ClusterName>) {
        let is_known = |cluster: &ClusterName| *cluster == self.own.name || known.contains(cluster);
        self.nodes.write(|txn| txn.retain(|row| is_known(&row.node.cluster)));
    }
}
