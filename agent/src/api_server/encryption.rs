//! Serves `/encryption` and the paths below it.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::EncryptionStatus;
use axum::Json;
use axum::extract::{Query, State};
use axum::http::StatusCode;

use super::{Failure, Shared};

pub(super) async fn status(State(shared): State<Arc<Shared>>) -> Result<Json<EncryptionStatus>, Failure> {
    let Some(encryption) = shared.encryption.clone() else {
        return Ok(Json(EncryptionStatus { mode: "Disabled".to_owned(), ..EncryptionStatus::default() }));
    };
    blocking(move || encryption.status()).await
}

pub(super) async fn capture(State(shared): State<Arc<Shared>>) -> Result<Json<api::UnderlayCapture>, Failure> {
    let encryption = running(&shared)?.clone();
    blocking(move || encryption.capture(std::time::Duration::from_secs(3))).await
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> Result<Json<T>, Failure> {
    let done = tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| Err(error.into()));
    done.map(Json).map_err(|error| Failure::new(StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}")))
}

fn running(shared: &Shared) -> Result<&encryption::Encryption, Failure> {
    let why = "encryption is off: start the agent with --enable-wireguard, or set the Helm value encryption.enabled";
    shared.encryption.as_ref().ok_or_else(|| Failure::new(StatusCode::NOT_IMPLEMENTED, why))
}

pub(super) async fn rotate(
    State(shared): State<Arc<Shared>>,
    Query(query): Query<BTreeMap<String, String>>,
) -> Result<Json<EncryptionStatus>, Failure> {
    let force = query.get("force").map_or(Ok(false), |text| text.parse());
    let force = force.map_err(|_| Failure::new(StatusCode::BAD_REQUEST, "force is true or false"))?;
    running(&shared)?.rotate(force).map_err(|error| Failure::new(StatusCode::BAD_REQUEST, error.to_string()))?;
    status(State(shared)).await
}
