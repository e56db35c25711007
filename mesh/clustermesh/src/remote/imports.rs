//! What an agent imports of one cluster: a gate and an import for each of its resources.

use std::future::Future;
use std::sync::Arc;
use std::time::Instant;

use kvstore::Backend;
use model::{ClusterId, ClusterName, Prefix, Source};
use reflector::{Import, StoreHealth};
use statedb::{Initializer, Reader, Row, Writer};
use tables::{Identity, IpClaim, NodeRow, RemoteService, RemoteSlice, Synced};
use tokio::sync::watch;
use wire::cluster_config::ClusterConfig;
use wire::key::Resource;

use crate::agent_mesh::AgentMesh;
use crate::claim_validator::RemoteClaimValidator;
use crate::task::{Task, pending};
use crate::{Gate, RemoteSink};

/// What is imported of a remote cluster; of the last two one at most.
const RESOURCES: [Resource; 5] =
    [Resource::Nodes, Resource::Ip, Resource::Identities, Resource::Services, Resource::EndpointSlices];

pub(crate) struct Imports {
    shared: Arc<AgentMesh>,
    name: ClusterName,
    health: Arc<StoreHealth>,
    validator: Arc<RemoteClaimValidator>,
    gates: [(Resource, Gate); RESOURCES.len()],
    /// The tables' sources: none is initialised before this cluster is.
    sources: Sources,
    /// The id that its data must have, and whether it is a mirror.
    reads: Option<(ClusterId, bool)>,
    /// Its data is a copy.
    leased: bool,
    running: Option<Task<()>>,
    /// The form in which its backends are read; the inner `None`: in none.
    form: Option<Option<Resource>>,
    /// Their import.
    backends: Option<Task<()>>,
    /// The form in which they are read, and the one before: its rows stay until the new one's are there.
    forms: Option<(Resource, Resource)>,
    /// When the connection was given up.
    closed: Option<Instant>,
    /// Its backends were given up, too, until the cluster is back.
    withdrawn: bool,
    /// Resources that are let through once the cluster's nodes are listed: what they claim is judged by them.
    after_nodes: Vec<(Resource, Arc<dyn Backend>)>,
}

struct Sources {
    nodes: Initializer<NodeRow>,
    ips: Initializer<IpClaim>,
    identities: Initializer<Identity>,
    services: Initializer<RemoteService>,
    slices: Initializer<RemoteSlice>,
}

// === impl Imports ===

impl Imports {
    /// Announces the cluster as a source at once.
    pub(crate) fn new(
        shared: &Arc<AgentMesh>,
        name: &ClusterName,
        health: Arc<StoreHealth>,
        broken: &watch::Sender<u64>,
    ) -> Self {
        let (tables, source) = (&shared.tables, source(name));
        let (services, slices) = (tables.global_services.reader(), tables.remote_slices.reader());
        Self {
            name: name.clone(),
            health,
            validator: RemoteClaimValidator::new(
                name.clone(),
                shared.options.trust,
                Arc::clone(&shared.registry),
                Some((services, slices)),
            ),
            gates: RESOURCES.map(|resource| (resource, Gate::new(broken.clone()))),
            sources: Sources {
                nodes: tables.nodes.announce(source.clone()),
                ips: tables.ips.announce(source.clone()),
                identities: tables.identities.announce(source.clone()),
                services: tables.global_services.announce(source.clone()),
                slices: tables.remote_slices.announce(source),
            },
            reads: None,
            leased: false,
            running: None,
            form: None,
            backends: None,
            forms: None,
            closed: None,
            withdrawn: false,
            after_nodes: Vec::new(),
            shared: Arc::clone(shared),
        }
    }

    /// Starts what every cluster has: nodes, addresses and identities.
    fn start(&mut self, id: ClusterId, cached: bool) {
        self.reads = Some((id, cached));
        let AgentMesh { tables, options, .. } = &*self.shared;
        let layout = options.own.layout;
        let import = |resource| self.import(resource, cached);
        let nodes = import(Resource::Nodes).nodes(id, None, tables.nodes.clone());
        let ips = import(Resource::Ip).ips(id, layout, tables.ips.clone());
        let identities = import(Resource::Identities).identities(id, layout, tables.identities.clone());
        self.running = Some(Box::pin(async move {
            tokio::select! {
                () = nodes => {}
                () = ips => {}
                () = identities => {}
            }
        }));
    }

    /// Reads backends in this form from now on; `None`: in none.
    fn read_backends(&mut self, form: Option<Resource>) {
        let Some((id, cached)) = self.reads else { return };
        let tables = &self.shared.tables;
        // What is not read is as good as read.
        tables.global_services.announce(source(&self.name)).done();
        tables.remote_slices.announce(source(&self.name)).done();
        self.backends = form.map(|form| match form {
            Resource::EndpointSlices => {
                Box::pin(self.import(form, cached).shared(id, tables.remote_slices.clone())) as Task<()>
            }
            _ => Box::pin(self.import(form, cached).shared(id, tables.global_services.clone())),
        });
        self.forms = form.map(|form| match form {
            Resource::EndpointSlices => (form, Resource::Services),
            _ => (form, Resource::EndpointSlices),
        });
        if form.is_none() {
            tracing::warn!(
                cluster = %self.name,
                "the remote cluster exports no endpoint slices, so its services have no backends here"
            );
            tables.drain_backends(Resource::Services, &self.name);
            tables.drain_backends(Resource::EndpointSlices, &self.name);
        }
    }

    /// Removes backends of the form that is no longer read, once those of the other one are there.
    fn leave_other_form(&mut self) {
        let Some((form, other)) = self.forms else { return };
        if self.gate(form).is_open() && self.has_listed(form) {
            self.shared.tables.drain_backends(other, &self.name);
            self.forms = None;
        }
    }

    /// Whether all rows of a resource have been seen once.
    fn has_listed(&self, resource: Resource) -> bool {
        fn check<R: Row>(writer: &Writer<R>, source: &str) -> bool {
            let reader: Reader<R> = writer.reader();
            !reader.snapshot().pending().any(|pending| pending == source)
        }
        let (tables, source) = (&self.shared.tables, source(&self.name));
        match resource {
            Resource::Nodes => check(&tables.nodes, &source),
            Resource::Ip => check(&tables.ips, &source),
            Resource::Identities => check(&tables.identities, &source),
            Resource::EndpointSlices => check(&tables.remote_slices, &source),
            _ => check(&tables.global_services, &source),
        }
    }

    /// Waits until the cluster's nodes are known; at once on a reconnect.
    fn nodes_listed(&self) -> impl Future<Output = ()> + Send + use<> {
        let (nodes, source) = (self.shared.tables.nodes.reader(), source(&self.name));
        async move {
            nodes.wait_for(|nodes| !nodes.pending().any(|pending| pending == source)).await;
        }
    }

    fn gate(&self, resource: Resource) -> &Gate {
        let found = self.gates.iter().find(|(of, _)| *of == resource);
        &found.expect("there is a gate for every resource").1
    }

    fn import(&self, resource: Resource, cached: bool) -> Import {
        let AgentMesh { tables, options, .. } = &*self.shared;
        Import {
            store: Arc::new(self.gate(resource).clone()),
            cluster: self.name.clone(),
            source: Source::ClusterMesh,
            cached,
            leased: self.leased,
            rejected: tables.rejected.clone(),
            alarms: tables.alarms.clone(),
            metrics: options.metrics.clone(),
            health: Arc::clone(&self.health),
            validator: Some(self.validator.clone()),
            exporter: None,
            limits: Some(options.guards.quotas.of(resource, options.own.layout)),
        }
    }
}

impl RemoteSink for Imports {
    fn pin(&mut self, cidrs: &[Prefix]) {
        self.shared.registry.pin(&self.name, cidrs);
    }

    fn read(&mut self, config: &ClusterConfig) {
        self.leased = config.synced_canaries;
        let place = (config.id, config.cached);
        if self.reads != Some(place) {
            self.start(place.0, place.1);
        }
        let form = self.shared.options.service_mode.reads(config.endpoint_slices);
        if self.form != Some(form) {
            self.form = Some(form);
            self.read_backends(form);
        }
    }

    fn open(&mut self, resource: Resource, store: Arc<dyn Backend>) {
        self.closed = None;
        match resource {
            Resource::Ip | Resource::Services | Resource::EndpointSlices => self.after_nodes.push((resource, store)),
            _ => self.gate(resource).open(store),
        }
    }

    fn unreachable(&mut self, since: Option<Instant>) {
        if since.is_none()
            && std::mem::take(&mut self.withdrawn)
            && let Some(form) = self.form
        {
            // Its store may not have changed meanwhile: they are listed anew.
            self.read_backends(form);
        }
        if !self.withdrawn && self.shared.options.withdrawal.is_due(runtime::now(), since, self.closed) {
            tracing::warn!(
                cluster = %self.name,
                "the remote cluster has been unreachable for too long: its backends are no longer used"
            );
            self.withdrawn = true;
            (self.backends, self.forms) = (None, None);
            self.shared.tables.drain_backends(Resource::Services, &self.name);
            self.shared.tables.drain_backends(Resource::EndpointSlices, &self.name);
        }
    }

    fn close(&mut self) {
        self.closed.get_or_insert_with(runtime::now);
        self.after_nodes.clear();
        self.gates.iter().for_each(|(_, gate)| gate.close());
    }

    fn drain(&mut self) {
        (self.running, self.backends, self.forms) = (None, None, None);
        (self.reads, self.form) = (None, None);
        self.shared.tables.drain(&self.name);
    }

    fn remove(mut self) {
        self.drain();
        self.shared.registry.pin(&self.name, &[]);
        self.sources.nodes.done();
        self.sources.ips.done();
        self.sources.identities.done();
        self.sources.services.done();
        self.sources.slices.done();
    }

    async fn run(&mut self) {
        self.leave_other_form();
        let nodes_listed = self.nodes_listed();
        tokio::select! {
            () = pending(&mut self.running) => self.running = None,
            () = pending(&mut self.backends) => self.backends = None,
            () = nodes_listed, if !self.after_nodes.is_empty() => {
                for (resource, store) in std::mem::take(&mut self.after_nodes) {
                    self.gate(resource).open(store);
                }
            }
        }
    }

    fn synced(&self) -> Synced {
        let is_synced = |resource| self.gate(resource).is_open() && self.has_listed(resource);
        Synced {
            nodes: is_synced(Resource::Nodes),
            endpoints: is_synced(Resource::Ip),
            identities: is_synced(Resource::Identities),
            services: self.form.is_some_and(|form| form != Some(Resource::Services)) || is_synced(Resource::Services),
            endpoint_slices: (self.form == Some(Some(Resource::EndpointSlices)))
                .then(|| is_synced(Resource::EndpointSlices)),
            service_exports: None,
        }
    }
}

/// The name under which a cluster's imports are a source of their tables.
fn source(cluster: &ClusterName) -> String {
    format!("clustermesh/{cluster}")
}
