//! The task that runs [`LocalIdentities`] on the tables.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use model::{ClusterName, Families, Labels, NodeName, NumericIdentity, ServiceName, Source};
use statedb::{Change, Initializer, Reader, Row, Snapshot, Writer};
use tables::{BackendSet, CidrIdentity, FqdnAddress, Identity, NodeRow, Origin, PolicyRule};
use tokio::sync::watch;

use crate::{LocalIdentities, LocalOp, numbers_file};

/// The tables that [`run_local`] reads and writes, and its settings.
pub struct LocalInputs {
    /// The rules in force.
    pub rules: Reader<PolicyRule>,
    /// The addresses of the names in rules.
    pub names: Reader<FqdnAddress>,
    /// Every node.
    pub nodes: Reader<NodeRow>,
    /// The backends of Services, among them those of the API server.
    pub backends: Reader<BackendSet>,
    /// The addresses of this node that its record does not contain.
    pub further: watch::Receiver<BTreeSet<IpAddr>>,
    /// Receives the labels of the identities.
    pub identities: Writer<Identity>,
    /// Receives the prefixes with their identities.
    pub cidrs: Writer<CidrIdentity>,
    /// Our own cluster and node.
    pub own: (ClusterName, NodeName),
    /// The IP families of the pods.
    pub families: Families,
    /// The file in which the numbers are saved.
    pub file: PathBuf,
}

/// Runs until the future is dropped. The identities of the previous run are in their table when this function returns.
pub fn run_local(inputs: LocalInputs) -> impl Future<Output = ()> + Send + 'static {
    let announced = (inputs.identities.announce("cidr"), inputs.cidrs.announce("cidr"));
    let restored = numbers_file::load(&inputs.file).unwrap_or_else(|error| {
        tracing::error!(
            error = runtime::chain(&error),
            "cannot read the identity numbers that CIDRs had before the restart"
        );
        Vec::new()
    });
    let core = LocalIdentities::restored(inputs.families, restored);
    for (labels, identity) in core.held() {
        inputs.identities.upsert(inputs.identity(identity, labels.clone()));
    }
    follow(inputs, core, announced)
}

async fn follow(
    mut inputs: LocalInputs,
    mut core: LocalIdentities,
    announced: (Initializer<Identity>, Initializer<CidrIdentity>),
) {
    let mut announced = Some(announced);
    // EndpointSlices come from the same source as rules, so they are then known too.
    inputs.rules.wait_for(Snapshot::is_initialised).await;
    inputs.names.wait_for(Snapshot::is_initialised).await;
    let (mut rules, mut names, mut nodes) = (inputs.rules.changes(), inputs.names.changes(), inputs.nodes.changes());
    let mut backends = inputs.backends.watch();
    let (mut known, mut follows_mesh) = (BTreeMap::new(), false);
    loop {
        for change in rules.drain() {
            let rule = matches!(change, Change::Upsert(_)).then(|| Arc::clone(&change.row().rule));
            core.handle_rule(change.row().key(), rule);
        }
        for change in names.drain() {
            let patterns = matches!(change, Change::Upsert(_)).then(|| Arc::clone(&change.row().patterns));
            core.handle_name(change.row().address, patterns);
        }
        let (changed, all_nodes) = nodes.drain_with_snapshot();
        // A mesh may have 50,000 nodes. Those of other clusters matter only to rules for nodes, so only then they are kept.
        let is_switched = std::mem::replace(&mut follows_mesh, core.selects_nodes()) != follows_mesh;
        let rows = changed.iter().map(Change::row).chain(all_nodes.iter().take_while(|_| is_switched));
        for key in rows.map(|row| row.key()).filter(|key| *key != inputs.own) {
            let now = all_nodes.get(&key).map(|row| &row.node).filter(|_| follows_mesh || key.0 == inputs.own.0);
            core.handle_node(known.remove(&key).as_ref(), now);
            known.extend(now.map(|node| (key, Arc::clone(node))));
        }
        let mut own = inputs.further.borrow_and_update().clone();
        own.extend(all_nodes.get(&inputs.own).iter().flat_map(|row| &row.node.addresses).map(|address| address.ip));
        core.handle_addresses(api_servers(&inputs.backends.snapshot()), own);
        if !all_nodes.pending().any(|source| source == tables::KVSTORE) {
            core.handle_complete();
        }
        let ops = core.resolve();
        if ops.iter().any(|op| matches!(op, LocalOp::Identity(..) | LocalOp::Gone(_))) {
            // Save first. After a crash, the numbers that policy rows use must be known.
            inputs.save(&core);
        }
        inputs.write(&ops);
        if let Some((identities, ranges)) = announced.take() {
            identities.done();
            ranges.done();
        }
        tokio::select! {
            () = rules.wait() => {}
            () = names.wait() => {}
            () = nodes.wait() => {}
            () = backends.changed() => {}
            Ok(()) = inputs.further.changed() => {}
        }
    }
}

fn api_servers(backends: &Snapshot<BackendSet>) -> BTreeSet<IpAddr> {
    let service = ServiceName::api_server();
    backends
        .range(|(name, _)| name.cmp(&service))
        .flat_map(|set| &set.backends)
        .map(|backend| backend.addr.ip)
        .collect()
}

// === impl LocalInputs ===

impl LocalInputs {
    /// Writes new identities before the prefixes, whose readers look them up, and deletes old ones afterwards.
    fn write(&self, ops: &[LocalOp]) {
        for op in ops {
            match op {
                LocalOp::Identity(identity, labels) => {
                    self.identities.upsert(self.identity(*identity, labels.clone()));
                }
                LocalOp::Prefix(prefix, Some(identity)) => {
                    self.cidrs.upsert(CidrIdentity { prefix: *prefix, identity: *identity });
                }
                LocalOp::Prefix(prefix, None) => drop(self.cidrs.delete(prefix)),
                LocalOp::Gone(identity) => drop(self.identities.delete(identity)),
                LocalOp::Exhausted(prefix) => {
                    tracing::error!(%prefix, "no identity number is left for a CIDR of a policy: the CIDR selects nothing");
                }
            }
        }
    }

    fn identity(&self, id: NumericIdentity, labels: Labels) -> Identity {
        let source = if id.is_reserved() { Source::Generated } else { Source::Local };
        Identity { id, labels, origin: Origin::new(source, self.own.0.clone()), create_revision: 0 }
    }

    fn save(&self, core: &LocalIdentities) {
        if let Err(error) = numbers_file::save(&self.file, core.held()) {
            tracing::error!(
                error = runtime::chain(&error),
                "cannot save the identity numbers of CIDRs: they may change at a restart"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{
        AddressKind, ClusterId, DefaultDeny, Node, NodeAddress, Peer, Rule, RuleEntry, RuleResource, Selector,
    };
    use statedb::table;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn nodes_of_other_clusters_have_identities_while_a_rule_selects_nodes() {
        let ((rules, rules_read), (nodes, nodes_read), (cidrs, given)) = (table(), table(), table());
        let folder = tempfile::tempdir().unwrap();
        let mut node = Node::new("n1".parse().unwrap(), "west".parse().unwrap(), ClusterId::NONE);
        node.addresses.push(NodeAddress { kind: AddressKind::InternalIp, ip: [192, 0, 2, 1].into() });
        nodes.upsert(NodeRow { node: Arc::new(node) });
        let egress = vec![RuleEntry { peers: Some(vec![Peer::Nodes(Selector::all())]), ..RuleEntry::default() }];
        let (resource, default_deny) = (RuleResource::new("shop", "nodes"), DefaultDeny::default());
        let rule = Rule { resource, subject: Selector::all(), ingress: vec![], egress, default_deny, missing: vec![] };
        let row = PolicyRule { rule: Arc::new(rule), index: 0 };
        let ((_names, names), (_backends, backends)) = (table(), table());
        let running = run_local(LocalInputs {
            rules: rules_read,
            names,
            nodes: nodes_read,
            backends,
            further: watch::channel(BTreeSet::new()).1,
            identities: table().0,
            cidrs,
            own: ("east".parse().unwrap(), "n1".parse().unwrap()),
            families: Families { ipv4: true, ipv6: false },
            file: folder.path().join("numbers"),
        });
        let steps = async {
            given.wait_for(Snapshot::is_initialised).await;
            assert!(given.snapshot().is_empty());
            rules.upsert(row.clone());
            given.wait_for(|rows| rows.len() == 1).await;
            rules.delete(&row.key());
            given.wait_for(Snapshot::is_empty).await;
        };
        tokio::select! {
            () = running => {}
            done = tokio::time::timeout(std::time::Duration::from_secs(1), steps) => done.unwrap(),
        }
    }
}
