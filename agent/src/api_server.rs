//! The local API: HTTP/1.1 over a Unix socket that only root may open.

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post};
use axum::{Json, Router};
use parking_lot::Mutex;
use statedb::Database;

use crate::database::Readers;

mod bgp;
mod cluster;
pub(crate) mod delete_queue;
pub(crate) mod deletes;
mod encryption;
mod endpoint;
pub(crate) mod endpoint_gc;
mod explain;
mod fqdn;
mod ipam;
mod lists;
mod map;
mod metrics;
mod realized;
mod refused;
mod state;

pub(crate) use endpoint::enforced;

/// The state that the handlers use.
pub(crate) struct Shared {
    pub(crate) config: api::Config,
    /// The agent's options by name.
    pub(crate) options: std::collections::BTreeMap<String, String>,
    /// Where those that are set come from.
    pub(crate) origins: std::collections::BTreeMap<String, String>,
    pub(crate) defaults: model::Defaults,
    pub(crate) policy: policy::Options,
    /// The node, if policies protect it.
    pub(crate) host: Option<policy::Host>,
    pub(crate) journal: datapath::Journal,
    pub(crate) registry: prometheus::Registry,
    pub(crate) history: crate::endpoint_history::History,
    pub(crate) bpf_root: PathBuf,
    /// The directory in which the CNI plugin queues deletes while no agent answers.
    pub(crate) delete_queue: PathBuf,
    pub(crate) database: Database,
    pub(crate) ipam: Arc<Mutex<::ipam::Ipam>>,
    /// Says whether pods may get addresses, if the operator hands out the ranges.
    pub(crate) permit: Option<crate::pod_ranges::Permit>,
    /// Whether pods may name address pools, and the operator adds ranges when pods need them.
    pub(crate) of_pools: bool,
    pub(crate) endpoints: ::endpoint::Manager,
    pub(crate) names: dns::Names,
    pub(crate) bgp: Option<::bgp::State>,
    pub(crate) encryption: Option<::encryption::Encryption>,
    pub(crate) tables: Readers,
    pub(crate) health: Arc<crate::status::Health>,
    pub(crate) prober: crate::examination::Prober,
}

/// The answer to a failed request: an HTTP status and one sentence.
pub(crate) struct Failure(StatusCode, String);

/// Binds the socket, which only its owner may open. Replaces the socket of an earlier run.
///
/// # Errors
///
/// When the directory cannot be created or the socket cannot be bound.
pub(crate) fn bind(path: &Path) -> io::Result<tokio::net::UnixListener> {
    if let Some(folder) = path.parent() {
        runtime::Folder::Sockets.make(folder).map_err(io::Error::other)?;
    }
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = tokio::net::UnixListener::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}

/// Serves until the future is dropped.
pub(crate) async fn serve(listener: tokio::net::UnixListener, shared: Arc<Shared>) {
    use api::paths;
    let by = |path: &str, parameter: &str| format!("{path}/{{{parameter}}}");
    let router = Router::new()
        .route(paths::HEALTHZ, get(state::healthz))
        .route(paths::CONFIG, get(state::config))
        .route(paths::OPTIONS, get(state::options))
        .route(paths::ORIGINS, get(state::origins))
        .route(paths::STATEDB, get(state::tables))
        .route(&by(paths::STATEDB, "table"), get(state::table))
        .route(&format!("{}/{{table}}/{}", paths::STATEDB, paths::REALIZED), get(realized::wait))
        .route(paths::IPAM, get(ipam::usage).post(ipam::allocate))
        .route(&by(paths::IPAM, "ip"), delete(ipam::release))
        .route(paths::ENDPOINT, get(endpoint::list))
        .route(&by(paths::ENDPOINT, "id"), get(endpoint::one).put(endpoint::create).delete(endpoint::remove))
        .route(&format!("{}/{{id}}/{}", paths::ENDPOINT, paths::LOG), get(endpoint::log))
        .route(&format!("{}/{{id}}/{}", paths::ENDPOINT, paths::ENDPOINT_HEALTH), get(endpoint::health))
        .route(paths::MAP, get(map::list))
        .route(&by(paths::MAP, "name"), get(map::rows))
        .route(&format!("{}/{{name}}/events", paths::MAP), get(map::events))
        .route(paths::IDENTITY, get(lists::identities))
        .route(&by(paths::IDENTITY, "id"), get(lists::identity))
        .route(paths::IP, get(lists::ips))
        .route(paths::NODES, get(lists::nodes))
        .route(paths::CLUSTER_HEALTH, get(state::cluster_health))
        .route(paths::MESH_VIEWS, get(cluster::mesh_views))
        .route(paths::DATA_PATHS, get(cluster::data_paths))
        .route(paths::EXAMINATION, post(cluster::examination))
        .route(paths::SERVICE, get(lists::services))
        .route(paths::POLICY, get(lists::policy))
        .route(paths::REFUSED_POLICIES, get(refused::list))
        .route(paths::POLICY_EXPLAIN, get(explain::trace))
        .route(paths::FQDN_CACHE, get(fqdn::list).delete(fqdn::clean))
        .route(&by(paths::FQDN_CACHE, "id"), get(fqdn::list))
        .route(paths::BGP_PEERS, get(bgp::peers))
        .route(paths::BGP_ROUTES, get(bgp::routes))
        .route(paths::ENCRYPTION, get(encryption::status))
        .route(paths::ENCRYPTION_CAPTURE, get(encryption::capture))
        .route(paths::ENCRYPTION_ROTATION, post(encryption::rotate))
        .route(paths::METRICS, get(metrics::list))
        .route(paths::SELECTORS, get(lists::selectors))
        .with_state(shared);
    if let Err(error) = axum::serve(listener, router).await {
        tracing::error!(%error, "the local API ended: cannot accept connections");
    }
}

impl Failure {
    pub(crate) fn new(status: StatusCode, message: impl ToString) -> Self {
        Self(status, message.to_string())
    }

    pub(crate) fn not_found(what: impl ToString) -> Self {
        Self::new(StatusCode::NOT_FOUND, what)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.0, Json(api::Error { message: self.1 })).into_response()
    }
}
