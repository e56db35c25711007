//! Serves `/bgp/peers` and `/bgp/routes`.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use bgp::RouteTable;

use super::{Failure, Shared};

pub(super) async fn peers(State(shared): State<Arc<Shared>>) -> Result<Json<Vec<api::BgpPeer>>, Failure> {
    Ok(Json(speaker(&shared)?.peers(runtime::now())))
}

pub(super) async fn routes(
    State(shared): State<Arc<Shared>>,
    Query(query): Query<BTreeMap<String, String>>,
) -> Result<Json<Vec<api::BgpRoute>>, Failure> {
    let table = match query.get("table").map_or("advertised", String::as_str) {
        "advertised" => RouteTable::Advertised,
        "available" => RouteTable::Available,
        "received" => RouteTable::Received,
        other => {
            return Err(Failure::new(
                StatusCode::BAD_REQUEST,
                format!("table: {other:?} is none of advertised, available and received"),
            ));
        }
    };
    Ok(Json(speaker(&shared)?.routes(table)))
}

fn speaker(shared: &Shared) -> Result<&bgp::State, Failure> {
    let why =
        "BGP is off: start the agent with --enable-bgp-control-plane, or set the Helm value bgpControlPlane.enabled";
    shared.bgp.as_ref().ok_or_else(|| Failure::new(StatusCode::NOT_IMPLEMENTED, why))
}
