//! Simulates nodes without a kernel, for tests with more nodes than a machine can run. Endpoints, identities and
//! exports are those of a real agent, so the store sees no difference.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use endpoint::{CreateError, CreateRequest};
use model::EndpointId;
use runtime::{Process, Tasks};
use statedb::{Change, Database, Reader, Row, Writer};
use tables::{Endpoint, Namespace, NodeRow, Pod, Realized};

use crate::database::Tables;
use crate::{Args, controllers, exports, node, preflight, store};

/// Time between two attempts to create a pod.
const RETRY: Duration = Duration::from_secs(1);

/// A simulated node that is published.
pub struct Member {
    tables: Tables,
    endpoints: endpoint::Manager,
}

/// Publishes a node. It stays until `tasks` stops.
///
/// # Errors
///
/// When the options are not valid for a node.
pub async fn join(tasks: &Tasks, args: &Args) -> Result<Member> {
    let layout = preflight::layout(args)?;
    let own = node::own(args)?;
    let tables = Tables::new(&Database::default());
    tables.nodes.write.upsert(NodeRow { node: Arc::new(own.clone()) });
    for identity in exports::reserved_identities(&args.own.name, &args.fixed_identity_mapping) {
        tables.identities.write.upsert(identity);
    }
    let folder = args.state_dir.join("endpoints");
    let endpoints = controllers::endpoints(tasks, args, &tables, folder, Vec::new());
    let process = Process { tasks: tasks.clone(), ..Process::default() };
    store::start(&process, args, layout, &own, &tables, None).await?;
    tasks.spawn("kernel", realize(tables.endpoints.read.clone(), tables.realized.write.clone()));
    Ok(Member { tables, endpoints })
}

impl Member {
    /// Tries once to add a pod.
    ///
    /// # Errors
    ///
    /// Those that the agent returns to CNI.
    pub async fn add(&self, pod: Pod, request: CreateRequest) -> Result<EndpointId, CreateError> {
        self.tables.namespaces.write.upsert(Namespace {
            name: Arc::clone(&pod.namespace),
            labels: Default::default(),
            pools: Default::default(),
            is_global: None,
        });
        self.tables.pods.write.upsert(pod);
        self.endpoints.create(request).await
    }

    /// Adds a pod, and tries again until it succeeds, like a container runtime.
    pub async fn add_surely(&self, pod: Pod, request: CreateRequest) {
        while let Err(error) = self.add(pod.clone(), request.clone()).await {
            tracing::warn!(pod = %pod.name, %error, "cannot create the pod; trying again");
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Removes a pod.
    pub async fn remove(&self, pod: &Pod, id: EndpointId) {
        self.endpoints.delete(id).await;
        self.tables.pods.write.delete(&pod.key());
    }
}

/// Reports for every endpoint that the kernel enforces its identity.
async fn realize(endpoints: Reader<Endpoint>, realized: Writer<Realized>) {
    let mut changes = endpoints.changes();
    loop {
        for change in changes.drain() {
            let row = change.row();
            match (&change, row.identity) {
                (Change::Upsert(_), Some(identity)) => drop(realized.upsert(Realized { id: row.id, identity })),
                _ => drop(realized.delete(&row.id)),
            }
        }
        changes.wait().await;
    }
}
