//! Serves what `causeway clustermesh status` and `causeway doctor` need to know of other nodes.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Query, State};
use axum::http::StatusCode;

use super::{Failure, Shared};
use crate::{examination, mesh_view};

/// The longest wait for answers, in seconds.
const MAX_TIMEOUT: u64 = 600;

#[derive(serde::Deserialize)]
pub(super) struct Wait {
    timeout: u64,
}

pub(super) async fn mesh_views(State(shared): State<Arc<Shared>>) -> Json<api::MeshViews> {
    let (cluster, node) = &shared.prober.own;
    Json(mesh_view::read(&*shared.health.store.client, &shared.tables, cluster, node).await)
}

pub(super) async fn data_paths(State(shared): State<Arc<Shared>>) -> Json<api::DataPaths> {
    Json(shared.prober.probe(&shared.tables).await)
}

pub(super) async fn examination(
    State(shared): State<Arc<Shared>>,
    Query(wait): Query<Wait>,
) -> Result<Json<api::Examinations>, Failure> {
    let cluster = &shared.health.cluster;
    let nodes = shared.tables.nodes.snapshot();
    let names = nodes.by("cluster", cluster.as_str()).map(|row| row.node.name.to_string()).collect();
    drop(nodes);
    let limit = Duration::from_secs(wait.timeout.min(MAX_TIMEOUT));
    let answers = examination::ask(Arc::clone(&shared.health.store.client) as _, cluster, names, limit).await;
    let failure = |why| Failure::new(StatusCode::SERVICE_UNAVAILABLE, format!("write a request to the store: {why}"));
    answers.map(Json).map_err(failure)
}
