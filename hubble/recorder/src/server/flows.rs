//! Answers a request for flows: from the history, then from the ring, then as they are recorded.

use std::sync::Arc;
use std::time::Instant;

use futures_util::stream::{self, Stream, StreamExt};
use hubble_flows::pb::get_flows_response::Content;
use hubble_flows::pb::{Flow, GetFlowsRequest, GetFlowsResponse, LostEventSource};
use hubble_flows::{Filters, Mask, time};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::window::Window;
use super::{Inputs, why};
use crate::record::{Loss, Record};
use crate::recorder::Latest;

/// Flows that are made in one go; then other tasks may run.
const STEP: usize = 128;

pub(super) struct Query {
    inputs: Arc<Inputs>,
    window: Window,
    filters: Filters,
    mask: Mask,
    explains: bool,
}

/// A reader of new flows.
struct Follower {
    query: Arc<Query>,
    changes: watch::Receiver<Latest>,
    /// It is replaced only when it has been read, so a reader that is slow for a moment loses nothing.
    latest: Latest,
    next_record: u64,
    next_loss: u64,
    /// Losses that were not reported yet, and the earliest time for that.
    losses: (Vec<Loss>, Instant),
}

// === impl Query ===

impl Query {
    pub(super) fn new(inputs: Arc<Inputs>, request: &GetFlowsRequest) -> Result<Self, Status> {
        let invalid = |error: &dyn std::error::Error| Status::invalid_argument(error.to_string());
        let paths = request.field_mask.as_ref().map_or(&[][..], |mask| &mask.paths);
        Ok(Self {
            inputs,
            window: Window::new(request.number, (request.first, request.follow), (request.since, request.until))?,
            filters: Filters::new(&request.whitelist, &request.blacklist).map_err(|error| invalid(&error))?,
            mask: Mask::new(paths).map_err(|error| invalid(&error))?,
            explains: request.why,
        })
    }

    pub(super) fn run(self) -> impl Stream<Item = GetFlowsResponse> {
        let (query, (sender, earlier)) = (Arc::new(self), mpsc::channel(STEP));
        let mut changes = query.inputs.recorded.latest.clone();
        let latest = changes.borrow_and_update().clone();
        let (next_record, next_loss, losses) =
            (latest.records.end(), latest.losses.end(), (Vec::new(), runtime::now()));
        let follower =
            Follower { query: Arc::clone(&query), changes, latest: latest.clone(), next_record, next_loss, losses };
        let later =
            stream::unfold(follower, |mut follower| async { Some((stream::iter(follower.next().await?), follower)) });
        let later = later.flatten().take_until(query.window.end());
        // It ends by itself, at the latest when the reader has gone.
        tokio::task::spawn_blocking(move || {
            query.earlier(&latest).try_for_each(|response| sender.blocking_send(response).ok())
        });
        ReceiverStream::new(earlier).chain(later)
    }

    /// What was recorded before the request. It blocks. Only a request with a start time reaches into the history.
    fn earlier<'a>(&'a self, latest: &'a Latest) -> impl Iterator<Item = GetFlowsResponse> {
        let Window { times, number, is_first, .. } = &self.window;
        let remembered = move || {
            let history = self.inputs.history.as_ref().zip(self.window.since());
            let frames = history.into_iter().flat_map(|(history, since)| history.since(since));
            let is_in_ring = move |(run, number)| run == self.inputs.recorded.run && number >= latest.records.first();
            let frames = frames.filter(move |frame| times.contains(&frame.time()) && !is_in_ring(frame.origin()));
            frames.filter_map(|frame| frame.flow()).filter(|flow| self.filters.pass(flow))
        };
        let records = self.window.choose(latest.records.from(0).filter(|record| self.matching(record).is_some()));
        // Reading twice needs no memory, however many are wanted.
        let skipped = match number - records.len() {
            _ if *is_first || *number == usize::MAX => Some(0),
            0 => None,
            missing => Some(remembered().count().saturating_sub(missing)),
        };
        let flows = skipped.into_iter().flat_map(move |skipped| remembered().skip(skipped));
        let flows = flows.chain(records.into_iter().map(|record| record.flow())).take(*number);
        let mut losses = Vec::new();
        let is_asked_for = |loss: &&Arc<Loss>| self.window.since().is_some() && times.contains(&loss.times.1);
        latest.losses.from(0).filter(is_asked_for).for_each(|loss| loss.add_to(&mut losses));
        flows.map(|flow| self.response(flow)).chain(losses.into_iter().map(|loss| self.report(loss)))
    }

    fn matching(&self, record: &Record) -> Option<Flow> {
        self.window.times.contains(&record.time).then(|| record.flow()).filter(|flow| self.filters.pass(flow))
    }

    fn response(&self, mut flow: Flow) -> GetFlowsResponse {
        if self.explains {
            flow.why = why::explain(&flow, &self.inputs.tables, &self.inputs.config.policy);
        }
        let content = Some(Content::Flow(self.mask.encode(&flow).into()));
        GetFlowsResponse { content, node_name: flow.node_name, time: flow.time }
    }

    fn report(&self, loss: Loss) -> GetFlowsResponse {
        let (content, time) = (Some(Content::LostEvents(loss.message())), Some(time::stamp(loss.times.1)));
        GetFlowsResponse { content, node_name: self.inputs.config.node_name(), time }
    }
}

// === impl Follower ===

impl Follower {
    /// The next responses, which may be none; `None` when the recorder has ended.
    async fn next(&mut self) -> Option<Vec<GetFlowsResponse>> {
        if self.next_record < self.latest.records.end() {
            tokio::task::yield_now().await;
        } else {
            let due = (!self.losses.0.is_empty()).then_some(self.losses.1);
            tokio::select! {
                changed = self.changes.changed() => changed.ok()?,
                () = runtime::sleep_until(due) => {}
            }
            self.catch_up();
        }
        let (query, mut responses) = (&self.query, Vec::new());
        if !self.losses.0.is_empty() && runtime::now() >= self.losses.1 {
            self.losses.1 = runtime::now() + query.inputs.config.options.hubble_lost_event_send_interval;
            responses.extend(self.losses.0.drain(..).map(|loss| query.report(loss)));
        }
        for record in self.latest.records.from(self.next_record).take(STEP) {
            responses.extend(query.matching(record).map(|flow| query.response(flow)));
            self.next_record += 1;
        }
        Some(responses)
    }

    fn catch_up(&mut self) {
        self.latest = self.changes.borrow_and_update().clone();
        let Latest { records, losses } = &self.latest;
        losses.from(self.next_loss).for_each(|loss| loss.add_to(&mut self.losses.0));
        if let Some(loss) =
            Loss::now(LostEventSource::HubbleRingBuffer, records.first().saturating_sub(self.next_record))
        {
            self.query.inputs.counters.lose(loss);
            loss.add_to(&mut self.losses.0);
        }
        (self.next_record, self.next_loss) = (self.next_record.max(records.first()), losses.end());
    }
}
