//! The task that follows the objects of a source.

use std::sync::Arc;

use tokio::sync::watch;

use crate::ParseOptions;
use crate::api_objects::{self, ApiServer};
use crate::api_server::{ApiServerOptions, Connection, ConnectionError, WatchedKind};
use crate::applied::Applied;
use crate::current::Tables;
use crate::manifests::{self, Manifests};

/// Where the objects come from.
#[derive(Debug, Clone)]
pub enum Source {
    /// A directory of manifests.
    Manifests(Manifests),
    /// A Kubernetes API server.
    ApiServer(Box<ApiServer>),
}

/// Why a source cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    /// Options name a directory and an API server.
    #[error(
        "--k8s-manifests and --enable-k8s exclude each other: objects come either from a directory or from an API server"
    )]
    Both,
    /// The API server cannot be used.
    #[error(transparent)]
    ApiServer(#[from] ConnectionError),
}

/// Follows a source until the future is dropped. The source is announced to the tables before this function returns,
/// so that nobody takes the empty tables for complete. `applied` counts beside a directory, and not beside an API server.
pub fn run(
    tables: Tables,
    source: Source,
    applied: Option<Applied>,
    options: ParseOptions,
) -> impl Future<Output = ()> + Send + 'static {
    let name = "k8s";
    let nodes = tables.nodes.announce(name);
    let ip_pools = tables.ip_pools.announce(name);
    let traffic_objects = tables.traffic_objects.announce(name);
    let routing_objects = tables.routing_objects.announce(name);
    let pods = tables.pods.announce(name);
    let namespaces = tables.namespaces.announce(name);
    let services = tables.services.announce(name);
    let backends = tables.backends.announce(name);
    let rules = tables.rules.announce(name);
    let refused_policies = tables.refused_policies.announce(name);
    let mesh_objects = tables.mesh_objects.announce(name);
    let complete = move || {
        nodes.done();
        ip_pools.done();
        traffic_objects.done();
        routing_objects.done();
        pods.done();
        namespaces.done();
        services.done();
        backends.done();
        rules.done();
        refused_policies.done();
        mesh_objects.done();
    };
    async move {
        match source {
            Source::Manifests(manifests) => manifests::follow(tables, manifests, applied, options, complete).await,
            Source::ApiServer(server) => api_objects::follow(tables, *server, options, complete).await,
        }
    }
}

// === impl Source ===

impl Source {
    /// The source that the options name: an API server, or a directory of manifests. It reads credentials, but does not
    /// connect yet.
    ///
    /// # Errors
    ///
    /// When the options contradict each other, or credentials cannot be read.
    pub async fn open(
        options: &ApiServerOptions,
        manifests: Manifests,
        kinds: Vec<WatchedKind>,
    ) -> Result<Self, SourceError> {
        if !options.is_enabled() {
            return Ok(Self::Manifests(manifests));
        }
        if manifests.directory.is_some() {
            return Err(SourceError::Both);
        }
        let connection = Connection::open(options).await?;
        let is_listed = watch::Sender::new(false);
        let server = ApiServer { connection, kinds, copies: manifests.copies, boot_id: None, is_listed };
        Ok(Self::ApiServer(Box::new(server)))
    }

    /// Keeps a journal of the API server's objects, from which the next process of this boot starts if that server is away.
    #[must_use]
    pub fn with_journal(mut self, boot_id: Arc<str>) -> Self {
        if let Self::ApiServer(server) = &mut self {
            server.boot_id = Some(boot_id);
        }
        self
    }

    /// Waits until the API server, if there is one, has listed all kinds. Until then the tables may be those of the journal.
    pub async fn listed(&self) {
        if let Self::ApiServer(server) = self {
            server.is_listed.subscribe().wait_for(|is_listed| *is_listed).await.ok();
        }
    }

    /// The connection to the API server, if the objects come from one.
    pub fn connection(&self) -> Option<Connection> {
        match self {
            Self::ApiServer(server) => Some(server.connection.clone()),
            Self::Manifests(_) => None,
        }
    }

    /// Whether the objects come from a directory. An API server gives Services their addresses itself.
    pub fn is_directory(&self) -> bool {
        matches!(self, Self::Manifests(Manifests { directory: Some(_), .. }))
    }
}

impl Default for Source {
    /// No objects.
    fn default() -> Self {
        Self::Manifests(Manifests::default())
    }
}

impl From<Manifests> for Source {
    fn from(manifests: Manifests) -> Self {
        Self::Manifests(manifests)
    }
}
