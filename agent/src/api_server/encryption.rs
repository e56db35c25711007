//! Serves `/encryption` and `/encryption/rotation`.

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
    let status =
        tokio::task::spawn_blocking(move || encryption.status()).await.unwrap_or_else(|error| Err(error.into()));
    status.map(Json).map_err(|error| Failure::new(StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}")))
}

pub(super) async fn rotate(
    State(shared): State<Arc<Shared>>,
    Query(query): Query<BTreeMap<String, String>>,
) -> Result<Json<EncryptionStatus>, Failure> {
    let why = "there is no key: start the agent with --enable-wireguard, or set the Helm value encryption.enabled";
    let encryption = shared.encryption.as_ref().ok_or_else(|| Failure::new(StatusCode::NOT_IMPLEMENTED, why))?;
    let force = query.get("force").map_or(Ok(false), |text| text.parse());
    let force = force.map_err(|_| Failure::new(StatusCode::BAD_REQUEST, "force is true or false"))?;
    encryption.rotate(force).map_err(|error| Failure::new(StatusCode::BAD_REQUEST, error.to_string()))?;
    status(State(shared)).await
}
