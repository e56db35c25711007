//! Keeps the Kubernetes objects of Ingresses, of Gateway API, and of Services that are balanced by request.
//!
//! ```text
//!   Ingresses, Gateways, routes, Services ──gateway::plan──> CiliumEnvoyConfigs, Services, EndpointSlices, status
//!   the Secrets that CiliumEnvoyConfigs name ──> copies in the namespaces that agents may read
//!   the addresses of those Services, or of the nodes ──> the status of the Ingresses
//! ```
//! Each round compares what is wanted with what the API server has, so any write may fail or come late.

mod definitions;
mod gateway_status;
mod gateways;
mod ingress_status;
mod objects;
mod planner;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use k8s::write::{Failures, ObjectRef, Write, object, reconcile_routing, warning};
use k8s::{Connection, Observed, WatchedKind};
use model::Ingress;
use serde_json::Value;
use statedb::{Reader, Snapshot, Writer};
use tables::Secret;
use tokio::sync::{mpsc, watch};

use self::gateways::Names;
use self::planner::Planner;
use crate::database::Tables;

/// Shortest time between two rounds, each of which looks at all objects.
const INTERVAL: Duration = Duration::from_millis(100);

struct Inputs<'a> {
    options: &'a gateway::Options,
    /// That of the shared Service.
    namespace: &'a str,
    tables: &'a Tables,
    /// What is written for Envoy, and the Ingresses.
    observed: Reader<Observed>,
    of_gateways: Reader<Observed>,
    secrets: Reader<Secret>,
    config_maps: Reader<Secret>,
    /// The names of the last two.
    wanted: [watch::Sender<Names>; 2],
    failures: watch::Receiver<Failures>,
}

/// The statuses of Gateway API have a table of their own: a thousand of them must not delay the object that serves a route. Runs until
/// the future is dropped.
pub(super) async fn run(
    connection: &Connection,
    options: &gateway::Options,
    namespace: &str,
    tables: &Tables,
    status_writes: Writer<Write>,
) {
    let (writes, due) = statedb::table();
    let (failing, failures) = watch::channel(Failures::new());
    let [(writer, observed), (gateway_writer, of_gateways)] = [statedb::table(), statedb::table()];
    let [(secret_writer, secrets), (map_writer, config_maps)] = [statedb::table(), statedb::table()];
    let [(want_secrets, wanted_secrets), (want_maps, wanted_maps)] = [0, 1].map(|_| watch::channel(Names::new()));
    let path_of = |_, object: &mut Value| Some(object::path(object));
    let observe = k8s::observe(connection.clone(), WatchedKind::written_for_envoy(options), path_of, writer);
    let has_gateways = options.api.enable_gateway_api;
    let kinds = if has_gateways { WatchedKind::of_gateway_api() } else { Vec::new() };
    let observe_gateways = k8s::observe(connection.clone(), kinds, |_, _| Some(String::new()), gateway_writer);
    let (wanted, (statuses, planned)) = ([want_secrets, want_maps], mpsc::channel(1));
    tokio::select! {
        () = observe => {}
        () = observe_gateways, if has_gateways => {}
        () = definitions::follow(connection, &tables.alarms.write), if has_gateways => {}
        () = k8s::follow_secrets_at(connection.clone(), wanted_secrets, secret_writer) => {}
        () = k8s::follow_config_maps(connection.clone(), wanted_maps, map_writer) => {}
        () = gateway_status::follow(of_gateways.clone(), planned, status_writes) => {}
        () = reconcile_routing(connection.clone(), due, tables.alarms.write.clone(), failing) => {}
        () = follow(Inputs { options, namespace, tables, observed, of_gateways, secrets, config_maps, wanted, failures }, writes, statuses) => {}
    }
}

async fn follow(inputs: Inputs<'_>, writes: Writer<Write>, statuses: mpsc::Sender<Vec<gateway::api::Status>>) {
    let Inputs { options, tables, .. } = inputs;
    tables.routing_objects.read.wait_for(Snapshot::is_initialised).await;
    tables.services.read.wait_for(Snapshot::is_initialised).await;
    tables.namespaces.read.wait_for(Snapshot::is_initialised).await;
    inputs.observed.wait_for(Snapshot::is_initialised).await;
    inputs.of_gateways.wait_for(Snapshot::is_initialised).await;
    let (mut observed, mut planner) = (inputs.observed.changes(), Planner::new(&inputs));
    let (mut services, mut nodes) = (tables.services.read.watch(), tables.nodes.read.watch());
    let (mut namespaces, mut config_maps) = (tables.namespaces.read.watch(), inputs.config_maps.watch());
    let mut of_ingresses = ingress_status::Statuses::default();
    let (mut raised, mut settled) = (BTreeSet::new(), BTreeMap::new());
    let (copies, has_gateways) = (options.secret_copies(), options.api.enable_gateway_api);
    let mut failures = inputs.failures.clone();
    loop {
        planner.set_unwritten(gateways_with(&failures.borrow_and_update(), &writes.reader().snapshot()));
        let (changed, there) = observed.drain_with_snapshot();
        // An equal write is sent again if its object has changed since.
        for path in changed.iter().map(|change| &change.row().subject) {
            settled.remove(path);
            writes.delete(&path.as_str().into());
            writes.delete(&format!("{path}/status").into());
        }
        let has_new_service = changed.iter().any(|change| change.row().kind == "Service");
        let given = planner.update(&inputs, &copies, (&there, has_new_service));
        let [mut secrets, maps] = planner.named.clone();
        let copied = objects::copied_secrets(&given, &secrets, &copies);
        secrets.extend(copied.iter().map(|(original, _)| original.clone()));
        for (sender, names) in inputs.wanted.iter().zip([secrets, maps]) {
            sender.send_if_modified(|known| std::mem::replace(known, names) != *known);
        }
        if planner.waits() {
            runtime::sleep(INTERVAL).await;
            continue;
        }
        let plan = &planner.plan;
        tables::replace_alarms(
            &tables.alarms.write,
            &mut raised,
            plan.alarms().into_iter().chain(planner.gateways.alarms()).collect(),
        );
        let mut wanted: BTreeMap<_, _> =
            plan.objects.iter().map(|it| (object::path(it), Some(Arc::clone(it)))).collect();
        wanted.extend(there.iter().filter(|row| plan.keeps(&row.object)).map(|row| (row.subject.clone(), None)));
        wanted.extend(there.iter().filter_map(|row| Some((row.subject.clone(), Some(plan.successor(&row.object)?)))));
        wanted.extend(objects::secret_copies(&copied, &inputs.secrets.snapshot()));
        let mut due = objects::writes(wanted, &mut settled, &there, &given);
        objects::wait_for_copies(&mut due, &copied, &there);
        due.extend(of_ingresses.writes(&plan.served, &there, &tables.nodes.read.snapshot(), options));
        due.extend(events(&plan.problems, &writes.reader().snapshot()));
        replace(&writes, due);
        if let Some(all) = planner.statuses.take() {
            statuses.send(all).await.ok();
        }
        runtime::sleep(INTERVAL).await;
        tokio::select! {
            () = observed.wait() => {}
            () = planner.changed() => {}
            Ok(()) = failures.changed() => {}
            () = config_maps.changed() => {}
            () = namespaces.changed(), if has_gateways => {}
            () = services.changed(), if has_gateways || options.balances_requests() => {}
            () = nodes.changed(), if has_gateways || options.ingress_hostnetwork_enabled => {}
        }
    }
}

/// By `NAMESPACE/NAME`, each with a path and its error.
fn gateways_with(failures: &Failures, writes: &Snapshot<Write>) -> BTreeMap<String, String> {
    let of_gateway = |(path, error): (&Arc<str>, &String)| {
        let gateway = writes.get(path)?.body["metadata"]["annotations"][gateway::api::OWNER].as_str()?;
        Some((gateway.to_owned(), format!("{path}: {error}")))
    };
    failures.iter().filter_map(of_gateway).collect()
}

fn events(problems: &[gateway::Problem], known: &Snapshot<Write>) -> Vec<Write> {
    let event = |problem: &gateway::Problem| {
        let (api_version, kind) = ("networking.k8s.io/v1", Ingress::KIND);
        let about =
            ObjectRef { api_version, kind, namespace: &problem.namespace, name: &problem.name, uid: &problem.uid };
        let event = warning(about, "NotServed", &problem.message, runtime::wall());
        known.get(&event.path).map_or(event, |earlier| Write::clone(earlier))
    };
    problems.iter().map(event).collect()
}

fn replace(writes: &Writer<Write>, due: Vec<Write>) {
    let paths: BTreeSet<Arc<str>> = due.iter().map(|write| Arc::clone(&write.path)).collect();
    writes.write(|txn| {
        txn.retain(|write| paths.contains(&write.path));
        due.into_iter().for_each(|write| _ = txn.upsert(write));
    });
}
