//! What an agent writes to a Kubernetes API server: the objects of its node and its pods, and warnings about them.

mod bgp_status;
mod warnings;

use std::collections::BTreeSet;
use std::time::Duration;

use k8s::write::{self, Action, ObjectRef, Write, cilium_objects};
use k8s::{Connection, IdentityMode, Observed, WatchedKind};
use model::Node;
use runtime::Tasks;
use serde_json::{Value, json};
use statedb::{Change, Database, Reader, Row, Snapshot, Writer};
use tables::{Alarm, Endpoint, EndpointState, NodeObjectKind};

pub(crate) use self::bgp_status::BgpStatus;
pub(crate) use self::warnings::Lacks;
use crate::database::Readers;

/// Shortest interval between two updates. Each looks at all pods of the node, and pods often come many at a time.
const INTERVAL: Duration = Duration::from_secs(1);

/// What to write to a Kubernetes API server
#[derive(Debug, Clone, clap::Args)]
pub struct KubernetesOptions {
    /// With a Kubernetes API server: whether identities are also CiliumIdentity objects; the same as for the operator
    #[arg(long, value_enum, default_value = "kvstore")]
    pub identity_allocation_mode: IdentityMode,
    /// Write no CiliumEndpoint objects. Causeway does not read them: they are for people and tools
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub disable_endpoint_crd: bool,
    /// Write the node's pod ranges, router addresses and health addresses to its Node object, as annotations
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub annotate_k8s_node: bool,
}

pub(crate) struct Inputs {
    pub(crate) connection: Connection,
    pub(crate) options: KubernetesOptions,
    pub(crate) own: Node,
    pub(crate) tables: Readers,
    pub(crate) alarms: Writer<Alarm>,
    pub(crate) lacks: Lacks,
}

pub(crate) fn start(tasks: &Tasks, database: &Database, inputs: Inputs) {
    let reconcile = |name, rows| write::reconcile(name, inputs.connection.clone(), rows, inputs.alarms.clone());
    let (objects, rows) = database.table();
    tasks.spawn("k8s-write-objects", reconcile("objects", rows));
    let (events, rows) = statedb::table();
    tasks.spawn("k8s-write-events", reconcile("events", rows));
    tasks.spawn("k8s-warnings", warnings::run(inputs.tables.clone(), inputs.lacks, inputs.alarms.clone(), events));
    let (writer, observed) = statedb::table();
    let kinds = WatchedKind::written_by_agent(&inputs.own.name, !inputs.options.disable_endpoint_crd);
    tasks.spawn("k8s-own-objects", k8s::observe(inputs.connection.clone(), kinds, only_path, writer));
    tasks.spawn("k8s-objects", inputs.run(observed, objects));
}

/// Keeps of an object only that it exists, under its path.
fn only_path(kind: &'static str, object: &mut Value) -> Option<String> {
    let object = object.take();
    let ObjectRef { namespace, name, .. } = (&object).into();
    Some(match kind {
        "CiliumNode" => cilium_objects::node_path(name),
        _ => cilium_objects::endpoint_path(namespace, name),
    })
}

// === impl Inputs ===

impl Inputs {
    async fn run(self, observed: Reader<Observed>, writes: Writer<Write>) {
        let Readers { nodes, node_objects, pods, endpoints, .. } = &self.tables;
        pods.wait_for(Snapshot::is_initialised).await;
        let (mut nodes, mut node_objects) = (nodes.watch(), node_objects.watch());
        let (mut pods, mut endpoints) = (pods.watch(), endpoints.watch());
        let mut existing = observed.changes();
        loop {
            let (changes, observed) = existing.drain_with_snapshot();
            // Without its row, the same write counts as new: what somebody has deleted comes back.
            for change in changes.iter().filter(|change| matches!(change, Change::Delete(_))) {
                let path = change.row().subject.as_str().into();
                if writes.reader().snapshot().get(&path).is_some_and(|row| row.action != Action::Delete) {
                    writes.delete(&path);
                }
            }
            let rows = self.objects(&observed).unwrap_or_default();
            let keys: BTreeSet<_> = rows.iter().map(Row::key).collect();
            writes.write(|txn| {
                txn.retain(|row| keys.contains(&row.path));
                for row in rows {
                    txn.upsert(row);
                }
            });
            runtime::sleep(INTERVAL).await;
            tokio::select! {
                () = nodes.changed() => {}
                () = node_objects.changed() => {}
                () = existing.wait() => {}
                () = pods.changed() => {}
                () = endpoints.changed() => {}
            }
        }
    }

    /// The objects of this node; `None` while Kubernetes does not know the node.
    fn objects(&self, observed: &Snapshot<Observed>) -> Option<Vec<Write>> {
        let (nodes, node_objects) = (self.tables.nodes.snapshot(), self.tables.node_objects.snapshot());
        let node = &nodes.get(&(self.own.cluster.clone(), self.own.name.clone()))?.node;
        let uid = &node_objects.get(&(self.own.name.clone(), NodeObjectKind::Node))?.uid;
        let mut rows = vec![cilium_objects::node(node, uid)];
        rows.extend(self.options.annotate_k8s_node.then(|| cilium_objects::node_annotations(node)));
        if !self.options.disable_endpoint_crd {
            let pods = self.tables.pods.snapshot();
            let object = |endpoint: &Endpoint| {
                let pod = pods.get(&(endpoint.namespace.clone(), endpoint.pod_name.clone()))?;
                if !pod.has_uid(endpoint.pod_uid.as_deref()) || endpoint.state == EndpointState::Disconnecting {
                    return None;
                }
                cilium_objects::endpoint(endpoint, &pod.details.object_uid, node)
            };
            let endpoints = self.tables.endpoints.snapshot();
            rows.extend(endpoints.iter().filter_map(|row| object(row)));
            // A pod outlives its network when it ends. Objects of other versions and of Cilium cannot be observed.
            let has_none = |name: &str| endpoints.is_initialised() && endpoints.count("pod", name) == 0;
            let ended =
                pods.iter().filter(|it| it.details.was_connected && has_none(&format!("{}/{}", it.namespace, it.name)));
            let left = observed.iter().filter(|row| row.kind == "CiliumEndpoint" && has_none(&row.name));
            let paths = ended.map(|pod| cilium_objects::endpoint_path(&pod.namespace, &pod.name));
            let paths = paths.chain(left.map(|row| row.subject.clone()));
            rows.extend(paths.map(|path| Write { path: path.into(), action: Action::Delete, body: json!({}) }));
        }
        Some(rows)
    }
}
