//! Reads the flows of one node for one request, and checks those of other clusters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use hubble_flows::pb::get_flows_response::Content;
use hubble_flows::pb::{Flow, GetFlowsRequest, GetFlowsResponse, NodeState};
use hubble_flows::time;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::watch;

use super::core::Notice;
use crate::node::{Node, Problem, State, TIMEOUT};

/// The largest flow that is taken. One with many labels has 3 KB.
const MAX_FLOW: usize = 64 << 10;
/// The longest wait for the next of a node's recorded flows, for which it may have to read its whole history.
const SILENCE: Duration = Duration::from_secs(10);
/// The longest time for which a node of another cluster may send recorded flows, and so keep back later ones of all others.
const MAX_REMOTE_ANSWER: Duration = Duration::from_secs(60);
/// Cilium's agents begin their answer only with its first flow. After this time a node's status tells whether it is just quiet.
const QUIET: Duration = Duration::from_secs(1);
/// A flow of another cluster counts once more for each so many bytes, or the rate would not bound memory.
const LARGE_FLOW: usize = 4 << 10;
/// Before a node is asked again.
const PAUSE: Duration = Duration::from_secs(1);

pub(super) enum Item {
    /// A flow or a loss, with its time.
    Response(i64, GetFlowsResponse),
    Notice(Notice),
    /// The node has left the list or has a new address; with the time of the first flow that was not read.
    Gone(String, i64),
}

/// Starts the readers of one request.
pub(super) struct Readers {
    request: GetFlowsRequest,
    began: i64,
    interval: Duration,
    /// For each remote cluster, the time up to which its flows have used its rate.
    used: BTreeMap<String, Arc<Mutex<Instant>>>,
}

struct Reader {
    node: Arc<Node>,
    state: watch::Receiver<State>,
    request: GetFlowsRequest,
    /// Where to go on after a failure.
    resume_at: i64,
    flows: Option<BoxStream<'static, Result<GetFlowsResponse, Problem>>>,
    /// The time for one flow, and [`Readers::used`].
    rate: Option<(Duration, Arc<Mutex<Instant>>)>,
    started: Instant,
    /// What was last said, so that it is not said again.
    problem: Option<Problem>,
    has_ended: bool,
}

/// The one field of a flow that is checked for nodes of our own cluster. The others are skipped, which is cheap.
#[derive(Message)]
struct Named {
    #[prost(string, tag = "11")]
    node_name: String,
}

// === impl Readers ===

impl Readers {
    pub(super) fn new(request: GetFlowsRequest, remote_per_second: u32) -> Self {
        let began = request.since.map_or_else(time::now, time::nanos);
        Self { request, began, interval: Duration::from_secs(1) / remote_per_second, used: BTreeMap::new() }
    }

    pub(super) fn start(&mut self, node: Arc<Node>, resume_at: Option<i64>) -> BoxStream<'static, Item> {
        let used =
            |cluster| Arc::clone(self.used.entry(cluster).or_insert_with(|| Arc::new(Mutex::new(runtime::now()))));
        let rate = node.remote_cluster.clone().map(used).map(|used| (self.interval, used));
        let (state, mut request, started) = (node.state(), self.request.clone(), runtime::now());
        request.since = resume_at.map(time::stamp).or(request.since);
        let resume_at = resume_at.unwrap_or(self.began);
        let reader =
            Reader { node, state, request, resume_at, flows: None, rate, started, problem: None, has_ended: false };
        stream::unfold(reader, |mut reader| async { Some((reader.next().await?, reader)) }).boxed()
    }

    /// Nodes that come later are asked for all that they have seen since the request.
    pub(super) fn end_first_round(&mut self) {
        (self.request.number, self.request.since) = (0, Some(time::stamp(self.began)));
    }

    /// Whether the request ends before this time.
    pub(super) fn is_over(&self, now: i64) -> bool {
        self.request.until.is_some_and(|until| time::nanos(until) < now)
    }
}

// === impl Reader ===

impl Reader {
    async fn next(&mut self) -> Option<Item> {
        while !self.has_ended {
            if *self.state.borrow() == State::Gone {
                self.has_ended = true;
                return Some(Item::Gone(self.node.name().to_owned(), self.resume_at));
            }
            let step = if self.flows.is_some() { self.read().await } else { self.open().await };
            match step {
                Ok(None) => {}
                Ok(item) => return item,
                // The failure of an old address says nothing about the node.
                Err(_) if *self.state.borrow() == State::Gone => {}
                Err(problem) => {
                    (self.flows, self.has_ended) = (None, !self.request.follow);
                    (self.request.number, self.request.since) = (0, Some(time::stamp(self.resume_at)));
                    if self.problem.replace(problem.clone()).as_ref() != Some(&problem) {
                        return Some(self.notice(problem.state, problem.message));
                    }
                }
            }
        }
        None
    }

    async fn open(&mut self) -> Result<Option<Item>, Problem> {
        if self.problem.is_some() {
            runtime::sleep(PAUSE).await;
        }
        let (request, mut client) = (self.request.clone(), self.node.client()?.max_decoding_message_size(MAX_FLOW));
        let answer = stream::once(async move { client.get_flows(request).await });
        // An empty response marks the beginning of the answer.
        let flows = answer.map_ok(|flows| stream::iter([Ok(GetFlowsResponse::default())]).chain(flows.into_inner()));
        let mut flows = flows.try_flatten().map_err(|status| Problem::of(&status)).boxed();
        let (node, follows) = (&self.node, self.request.follow);
        let quiet = async {
            tokio::time::sleep(if follows { QUIET } else { TIMEOUT }).await;
            if follows { node.status().await.map(drop) } else { Err(Problem::silence(TIMEOUT)) }
        };
        tokio::select! {
            biased;
            first = flows.next() => first.transpose().map(drop),
            quiet = quiet => quiet,
        }?;
        self.flows = Some(flows);
        // A node that fails each time after it has begun is not connected in between.
        self.problem.take_if(|problem| problem.state != NodeState::NodeError);
        Ok(self.problem.is_none().then(|| self.notice(NodeState::NodeConnected, String::new())))
    }

    async fn read(&mut self) -> Result<Option<Item>, Problem> {
        let Some(flows) = &mut self.flows else { return Ok(None) };
        let message = tokio::select! {
            biased;
            message = flows.next() => message.transpose()?,
            _ = self.state.changed() => return match &*self.state.borrow() {
                State::Down(problem) => Err(problem.clone()),
                _ => Ok(None),
            },
            () = runtime::sleep(SILENCE), if !self.request.follow => return Err(Problem::silence(SILENCE)),
        };
        let Some(mut response) = message else {
            self.has_ended = !self.request.follow || self.request.until.is_some();
            return if self.has_ended { Ok(None) } else { Err(Problem::unavailable("it has ended the stream")) };
        };
        self.check(&response)?;
        if let Some((interval, used)) = self.rate.clone() {
            let interval = interval * (1 + response.encoded_len() / LARGE_FLOW) as u32;
            let now = runtime::now();
            let turn = take_turn(&used, interval, now);
            if turn > now {
                runtime::sleep_until(Some(turn)).await;
            }
        }
        let at = response.time.map_or(self.resume_at, time::nanos);
        match response.content {
            Some(Content::Flow(_)) => self.resume_at = self.resume_at.max(at.saturating_add(1)),
            Some(Content::LostEvents(_)) => {}
            // Only a relay speaks about nodes.
            Some(Content::NodeStatus(_)) | None => return Ok(None),
        }
        response.time = Some(time::stamp(at));
        if response.node_name != self.node.name() {
            self.node.name().clone_into(&mut response.node_name);
        }
        Ok(Some(Item::Response(at, response)))
    }

    /// A flow that clients cannot decode would end their whole stream.
    fn check(&self, response: &GetFlowsResponse) -> Result<(), Problem> {
        let is_remote = self.rate.is_some();
        if is_remote && !self.request.follow && runtime::now() > self.started + MAX_REMOTE_ANSWER {
            return Err(Problem::error(format!("its answer was cut after {MAX_REMOTE_ANSWER:?}")));
        }
        let Some(Content::Flow(bytes)) = &response.content else { return Ok(()) };
        let name = match is_remote {
            true => Flow::decode(&bytes[..]).map(|flow| {
                // JSON has no form for other times.
                flow.time.is_none_or(|at| time::stamp(time::nanos(at)) == at).then_some(flow.node_name)
            }),
            false => Named::decode(&bytes[..]).map(|flow| Some(flow.node_name)),
        };
        // Cilium announces the nodes of the cluster `default` without that name.
        let is_own = |name: &str| name == self.node.name() || name.strip_prefix("default/") == Some(self.node.name());
        match name {
            Ok(Some(name)) if name.is_empty() || is_own(&name) => Ok(()),
            Ok(None) => Err(Problem::error("it sends flows with impossible times")),
            Ok(_) => Err(Problem::error("it sends flows in the name of another node")),
            Err(_) => Err(Problem::error("it sends flows that cannot be decoded")),
        }
    }

    fn notice(&self, state: NodeState, message: String) -> Item {
        Item::Notice(Notice { node: self.node.name().to_owned(), state, message })
    }
}

/// Returns when the next flow may pass. A second's worth passes at once. A node that is held back reports its losses itself.
fn take_turn(used: &Mutex<Instant>, interval: Duration, now: Instant) -> Instant {
    let mut used = used.lock();
    *used = now.max(*used) + interval;
    used.checked_sub(Duration::from_secs(1)).unwrap_or(now)
}
