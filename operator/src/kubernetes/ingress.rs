//! Keeps the Kubernetes objects of Ingresses and of Services that are balanced by request.
//!
//! ```text
//!   Ingresses, Services ──gateway::plan──> CiliumEnvoyConfigs, Services, EndpointSlices
//!   the Secrets that CiliumEnvoyConfigs name ──> copies in the one namespace that agents may read
//!   the addresses of those Services, or of the nodes ──> the status of the Ingresses
//! ```
//! Each round compares what is wanted with what the API server has, so any write may fail or come late.

mod objects;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use k8s::write::{ObjectRef, Write, object, warning};
use k8s::{Connection, Observed, WatchedKind};
use model::{Ingress, SecretName};
use serde_json::Value;
use statedb::{Reader, Snapshot, Writer};
use tables::Secret;
use tokio::sync::watch;

use crate::database::Tables;

/// Shortest time between two rounds, each of which looks at all objects.
const INTERVAL: Duration = Duration::from_millis(100);

struct Inputs<'a> {
    options: &'a gateway::Options,
    /// That of the shared Service.
    namespace: &'a str,
    tables: &'a Tables,
    observed: Reader<Observed>,
    secrets: Reader<Secret>,
    wanted_secrets: watch::Sender<BTreeSet<SecretName>>,
}

/// Keeps the writes that are due in a table. Runs until the future is dropped.
pub(super) async fn run(
    connection: &Connection,
    options: &gateway::Options,
    namespace: &str,
    tables: &Tables,
    writes: Writer<Write>,
) {
    let ((writer, observed), (secret_writer, secrets)) = (statedb::table(), statedb::table());
    let (wanted_secrets, wanted) = watch::channel(BTreeSet::new());
    let path_of = |_, object: &mut Value| {
        object["metadata"].as_object_mut()?.remove("managedFields");
        Some(object::path(object))
    };
    let observe = k8s::observe(connection.clone(), WatchedKind::written_for_envoy(options), path_of, writer);
    tokio::select! {
        () = observe => {}
        () = k8s::follow_secrets_at(connection.clone(), wanted, secret_writer) => {}
        () = follow(Inputs { options, namespace, tables, observed, secrets, wanted_secrets }, writes) => {}
    }
}

async fn follow(inputs: Inputs<'_>, writes: Writer<Write>) {
    let Inputs { options, namespace, tables, .. } = inputs;
    tables.routing_objects.read.wait_for(Snapshot::is_initialised).await;
    tables.services.read.wait_for(Snapshot::is_initialised).await;
    inputs.observed.wait_for(Snapshot::is_initialised).await;
    let (mut observed, mut secrets) = (inputs.observed.changes(), inputs.secrets.watch());
    let (mut routing, mut services, mut nodes) =
        (tables.routing_objects.read.watch(), tables.services.read.watch(), tables.nodes.read.watch());
    let (mut statuses, mut raised) = (status::Statuses::default(), BTreeSet::new());
    loop {
        let (changed, there) = observed.drain_with_snapshot();
        let (given, all_services) = (tables.routing_objects.read.snapshot(), tables.services.read.snapshot());
        let mut plan = gateway::plan(
            given.iter().map(|row| &**row),
            all_services.iter().map(|row| &*row.service),
            options,
            namespace,
        );
        tables::replace_alarms(&tables.alarms.write, &mut raised, plan.alarms());
        let mut wanted: BTreeMap<String, Option<Value>> =
            plan.objects.drain(..).map(|it| (object::path(&it), Some(it))).collect();
        if let Some(copies) = options.secret_copies() {
            let named = given.iter().filter_map(|row| row.config()).flat_map(|config| &config.secrets);
            let names: BTreeSet<_> = named.filter(|name| *name.namespace != *copies).cloned().collect();
            wanted.extend(objects::secret_copies(&names, &inputs.secrets.snapshot(), copies));
            inputs.wanted_secrets.send_if_modified(|known| std::mem::replace(known, names) != *known);
        }
        let mut due = objects::writes(wanted, &there, &given);
        due.extend(statuses.writes(&plan.served, &there, &tables.nodes.read.snapshot(), options));
        let known = writes.reader().snapshot();
        due.extend(plan.problems.iter().map(|problem| {
            let (api_version, kind) = ("networking.k8s.io/v1", Ingress::KIND);
            let about =
                ObjectRef { api_version, kind, namespace: &problem.namespace, name: &problem.name, uid: &problem.uid };
            let event = warning(about, "NotServed", &problem.message, runtime::wall());
            known.get(&event.path).map_or(event, |earlier| Write::clone(earlier))
        }));
        // An equal write is sent again if its object has changed since.
        for path in changed.iter().map(|change| &change.row().subject) {
            writes.delete(&path.as_str().into());
            writes.delete(&format!("{path}/status").into());
        }
        let paths: BTreeSet<Arc<str>> = due.iter().map(|write| Arc::clone(&write.path)).collect();
        writes.write(|txn| {
            txn.retain(|write| paths.contains(&write.path));
            due.into_iter().for_each(|write| _ = txn.upsert(write));
        });
        runtime::sleep(INTERVAL).await;
        tokio::select! {
            () = observed.wait() => {}
            () = routing.changed() => {}
            () = secrets.changed() => {}
            () = services.changed(), if options.balances_requests() => {}
            () = nodes.changed(), if options.ingress_hostnetwork_enabled => {}
        }
    }
}
