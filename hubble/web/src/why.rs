//! Asks what would let one denied flow pass. The stream does not, because a node runs its policies for each answer.

use axum::Json;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use futures_util::StreamExt;
use hubble_flows::pb::get_flows_response::Content;
use hubble_flows::pb::{Flow, FlowFilter, GetFlowsRequest};
use hubble_flows::time;
use prost::Message;
use tonic::Request;

use crate::Source;
use crate::row::FlowId;

const MAX_SENTENCES: usize = 16;

pub(crate) async fn serve(
    State(source): State<Source>,
    Query(FlowId { node, uuid, nanos }): Query<FlowId>,
) -> Result<Json<Vec<String>>, (StatusCode, String)> {
    let at = nanos.parse().map_err(|_| (StatusCode::BAD_REQUEST, "nanos is not a number".to_owned()))?;
    let (at, filter) = (Some(time::stamp(at)), FlowFilter { uuid: vec![uuid], ..FlowFilter::default() });
    let request =
        GetFlowsRequest { number: 1, since: at, until: at, whitelist: vec![filter], why: true, ..Default::default() };
    let responses = source.get_flows(Request::new(request)).await;
    let mut responses =
        responses.map_err(|it| (StatusCode::SERVICE_UNAVAILABLE, it.message().to_owned()))?.into_inner();
    while let Some(Ok(response)) = responses.next().await {
        // Another cluster must not answer for this node.
        if let Some(Content::Flow(bytes)) = response.content
            && crate::name(&response.node_name) == node
            && let Ok(flow) = Flow::decode(bytes)
        {
            return Ok(Json(flow.why.iter().take(MAX_SENTENCES).map(|it| runtime::printable(it)).collect()));
        }
    }
    Err((StatusCode::NOT_FOUND, format!("{} does not answer, or no longer has this flow", crate::name(&node))))
}
