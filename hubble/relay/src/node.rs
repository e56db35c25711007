//! A node, the connection to it, and whether it answers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hubble_flows::pb::observer_client::ObserverClient;
use hubble_flows::pb::{self, ChangeNotification, NodeState};
use hubble_flows::transport::{self, ClientTls, Target};
use runtime::Backoff;
use tokio::sync::watch;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

/// The time for a connection, and for an answer that is no stream.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(4);
/// Between the probes of a node that answers.
pub(crate) const PROBE: Duration = Duration::from_secs(5);
/// The limit for a list of namespaces. A flow has a lower one.
const MAX_ANSWER: usize = 2 << 20;

/// All nodes by name, once the first ones are known.
pub(crate) type Nodes = watch::Receiver<BTreeMap<String, Arc<Node>>>;

pub(crate) struct Node {
    pub(crate) announced: ChangeNotification,
    /// Its cluster, if that is not ours.
    pub(crate) remote_cluster: Option<String>,
    pub(crate) has_tls: bool,
    /// `None` if it has no address.
    client: Option<ObserverClient<Channel>>,
    state: watch::Sender<State>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum State {
    /// Not probed yet.
    New,
    Up,
    Down(Problem),
    /// No longer in the list.
    Gone,
}

/// Why a node gives no flows.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Problem {
    /// Unavailable, or an error if the node has said no.
    pub(crate) state: NodeState,
    pub(crate) message: String,
}

// === impl Node ===

impl Node {
    pub(crate) fn new(announced: ChangeNotification, own_cluster: &str, tls: Option<&ClientTls>) -> Self {
        let (cluster, name) = announced.name.split_once('/').unwrap_or((own_cluster, &announced.name));
        let tls = tls.map(|tls| (tls.clone(), Some(hubble_flows::server_name(cluster, name))));
        // Only an address is taken, so that nobody can point us at a socket or a name.
        let address = announced.address.parse::<std::net::SocketAddr>().ok();
        let (has_tls, remote_cluster) = (tls.is_some(), (cluster != own_cluster).then(|| cluster.to_owned()));
        let channel =
            address.map(|address| transport::channel(Target::parse(&address.to_string(), tls), TIMEOUT, true));
        let client = channel.map(|channel| ObserverClient::new(channel).max_decoding_message_size(MAX_ANSWER));
        Self { announced, remote_cluster, has_tls, client, state: watch::Sender::new(State::New) }
    }

    pub(crate) fn name(&self) -> &str {
        &self.announced.name
    }

    pub(crate) fn state(&self) -> watch::Receiver<State> {
        self.state.subscribe()
    }

    pub(crate) fn remove(&self) {
        self.state.send_replace(State::Gone);
    }

    /// Asks it, unless the last probe has failed. So a dead node costs a client no time.
    pub(crate) async fn ask<T, F>(&self, request: impl FnOnce(ObserverClient<Channel>) -> F) -> Result<T, Problem>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let state = self.state.borrow().clone();
        if let State::Down(problem) = state { Err(problem) } else { self.call(request).await }
    }

    /// For a stream, whose reader keeps the time itself. It fails if the last probe has.
    pub(crate) fn client(&self) -> Result<ObserverClient<Channel>, Problem> {
        let state = self.state.borrow().clone();
        if let State::Down(problem) = state { Err(problem) } else { self.connection() }
    }

    pub(crate) async fn status(&self) -> Result<pb::ServerStatusResponse, Problem> {
        self.ask(|mut client| async move { client.server_status(pb::Empty {}).await }).await
    }

    /// Probes it until the future is dropped.
    pub(crate) async fn probe(self: Arc<Self>, longest_pause: Duration) {
        let mut backoff = Backoff::new(Duration::from_millis(250).min(longest_pause), longest_pause);
        loop {
            let (state, pause) =
                match self.call(|mut client| async move { client.server_status(pb::Empty {}).await }).await {
                    Ok(_) => {
                        backoff.reset();
                        (State::Up, PROBE)
                    }
                    Err(problem) => (State::Down(problem), backoff.next(rand::random())),
                };
            let is_news = |known: &mut State| *known != State::Gone && std::mem::replace(known, state.clone()) != state;
            match (self.state.send_if_modified(is_news), &state) {
                (true, State::Down(problem)) => {
                    tracing::warn!(node = self.name(), problem.message, "a node gives no flows")
                }
                (true, _) => tracing::info!(node = self.name(), "a node gives flows"),
                (false, _) => {}
            }
            runtime::sleep(pause).await;
        }
    }

    fn connection(&self) -> Result<ObserverClient<Channel>, Problem> {
        let why = if self.name().ends_with("/*") { "the cluster is not connected" } else { "it has no address" };
        self.client.clone().ok_or_else(|| Problem::unavailable(why))
    }

    async fn call<T, F>(&self, request: impl FnOnce(ObserverClient<Channel>) -> F) -> Result<T, Problem>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let client = self.connection()?;
        let answer = tokio::time::timeout(TIMEOUT, request(client)).await.map_err(|_| Problem::silence(TIMEOUT))?;
        answer.map(Response::into_inner).map_err(|status| Problem::of(&status))
    }
}

// === impl Problem ===

impl Problem {
    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self { state: NodeState::NodeUnavailable, message: message.into() }
    }

    pub(crate) fn error(message: impl Into<String>) -> Self {
        Self { state: NodeState::NodeError, message: message.into() }
    }

    pub(crate) fn silence(time: Duration) -> Self {
        Self::unavailable(format!("no answer within {time:?}"))
    }

    pub(crate) fn of(status: &Status) -> Self {
        match status.code() {
            Code::Unavailable | Code::Unknown | Code::Cancelled => Self::unavailable(transport::reason(status)),
            _ => Self::error(transport::reason(status)),
        }
    }
}
