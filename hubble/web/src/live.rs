//! The stream of one page: server-sent events, each a frame with what has changed. It ends when the page is closed.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{self, State};
use axum::response::IntoResponse;
use futures_util::stream::{self, BoxStream, StreamExt};
use hubble_flows::pb::get_flows_response::Content;
use hubble_flows::pb::{Flow, GetFlowsResponse, NodeState, NodeStatusEvent};
use hubble_flows::{Filters, time};
use prost::Message;
use serde::Serialize;
use tonic::{Request, Status};

use crate::Source;
use crate::map::{Link, Map};
use crate::query::Query;
use crate::row::Row;
use crate::service::Service;

/// The time before the first frame. It doubles up to the longest, so a page fills at once and then costs little.
const FIRST_PAUSE: Duration = Duration::from_millis(60);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// The latest flows that passed in a frame, and as many denied ones: so a flood hides no drop.
const ROWS: usize = 100;
/// Nodes that are named as giving no flows.
const MAX_SILENT: usize = 100;

#[derive(Default, Serialize)]
struct Frame {
    /// The relay's clock, in milliseconds since 1970.
    now: i64,
    services: Vec<Service>,
    links: Vec<Link>,
    rows: Vec<Row>,
    /// The next three count from the start of the stream: flows that matched, that nodes lost, and that the map had no room for.
    flows: u64,
    lost: u64,
    left_out: u64,
    /// Nodes that give no flows to this stream, and why.
    silent: Vec<(String, String)>,
    /// Only in the last frame.
    end: Option<End>,
}

#[derive(Serialize)]
struct End {
    why: String,
    /// Whether the same request may work later.
    retry: bool,
}

struct Live {
    responses: BoxStream<'static, Result<GetFlowsResponse, Status>>,
    scope: Filters,
    map: Map,
    /// Flows that passed, and denied ones.
    latest: [VecDeque<Flow>; 2],
    flows: u64,
    lost: u64,
    silent: Vec<(String, String)>,
    pause: Duration,
}

/// A refusal is a frame too, because a browser does not show a script the body of a failed stream.
pub(crate) async fn serve(
    State(source): State<Source>,
    extract::Query(parameters): extract::Query<Vec<(String, String)>>,
) -> impl IntoResponse {
    let frames = match Live::open(&source, &parameters).await {
        Ok(live) => stream::unfold(Some(live), async |live| {
            let mut live = live?;
            let frame = live.next().await;
            let live = frame.end.is_none().then_some(live);
            Some((frame, live))
        })
        .boxed(),
        Err(end) => stream::iter([Frame { end: Some(end), ..Frame::default() }]).boxed(),
    };
    let event = |frame| format!("data: {}\n\n", serde_json::to_string(&frame).expect("it has only texts and numbers"));
    // The second header keeps nginx from collecting events.
    let headers = [("content-type", "text/event-stream"), ("x-accel-buffering", "no")];
    (headers, Body::from_stream(frames.map(move |frame| Ok::<_, Infallible>(event(frame)))))
}

impl Live {
    async fn open(source: &Source, parameters: &[(String, String)]) -> Result<Self, End> {
        let Query { request, scope } =
            Query::parse(parameters, time::now()).map_err(|why| End { why, retry: false })?;
        let responses = source.get_flows(Request::new(request)).await.map_err(|status| End::of(&status))?.into_inner();
        let (map, latest, flows, lost, silent) = Default::default();
        Ok(Self { responses, scope, map, latest, flows, lost, silent, pause: FIRST_PAUSE })
    }

    /// Reads flows until a frame is due. While a browser takes no frames nothing is read, and nodes count what it misses.
    async fn next(&mut self) -> Frame {
        let mut due = std::pin::pin!(tokio::time::sleep(self.pause));
        self.pause = LONGEST_PAUSE.min(2 * self.pause);
        let end = loop {
            // Flows may be ready without end, and timers fire only if the task lets the runtime run.
            tokio::task::consume_budget().await;
            tokio::select! {
                biased;
                () = &mut due => break None,
                response = self.responses.next() => match response {
                    Some(Ok(response)) => self.add(response),
                    Some(Err(status)) => break Some(End::of(&status)),
                    None => break Some(End::of(&Status::unavailable("the relay has ended the stream"))),
                },
            }
        };
        let (services, links) = self.map.take_changes();
        let rows = self.latest.iter_mut().flat_map(|flows| flows.drain(..)).map(|flow| Row::of(&flow)).collect();
        let (flows, lost, left_out, silent) = (self.flows, self.lost, self.map.left_out, self.silent.clone());
        Frame { now: time::now() / 1_000_000, services, links, rows, flows, lost, left_out, silent, end }
    }

    fn add(&mut self, response: GetFlowsResponse) {
        match response.content {
            Some(Content::Flow(bytes)) => match Flow::decode(bytes) {
                Ok(flow) if self.scope.pass(&flow) => self.add_flow(flow),
                Ok(_) => {}
                Err(_) => self.lost = self.lost.saturating_add(1),
            },
            Some(Content::LostEvents(lost)) => self.lost = self.lost.saturating_add(lost.num_events_lost),
            Some(Content::NodeStatus(status)) => self.add_status(&status),
            None => {}
        }
    }

    fn add_flow(&mut self, flow: Flow) {
        self.flows += 1;
        self.map.add(&flow);
        let latest = &mut self.latest[usize::from(flow.is_denied())];
        if latest.len() == ROWS {
            latest.pop_front();
        }
        latest.push_back(flow);
    }

    fn add_status(&mut self, status: &NodeStatusEvent) {
        let is_silent = matches!(status.state_change(), NodeState::NodeUnavailable | NodeState::NodeError);
        for node in status.node_names.iter().map(|node| crate::name(node)) {
            self.silent.retain(|(known, _)| *known != node);
            if is_silent && self.silent.len() < MAX_SILENT {
                self.silent.push((node, runtime::printable(&status.message)));
            }
        }
    }
}

impl End {
    fn of(status: &Status) -> Self {
        Self { why: runtime::printable(status.message()), retry: status.code() != tonic::Code::InvalidArgument }
    }
}
