//! Keeps the list of nodes as an agent tells it. Losing that agent removes none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hubble_flows::pb::observer_client::ObserverClient;
use hubble_flows::pb::peer_client::PeerClient;
use hubble_flows::pb::{self, ChangeNotification, ChangeNotificationType};
use hubble_flows::transport::{self, ClientTls, Health, Target};
use runtime::{Backoff, Ready};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tonic::transport::Channel;

use crate::Args;
use crate::node::{Node, Nodes, PROBE, Problem, TIMEOUT};

/// An agent does not say when its first list ends, and after a restart it learns of nodes bit by bit. Those that it has not named
/// within this time have gone in the meantime.
const SETTLE: Duration = Duration::from_secs(30);
/// Each node needs a connection. A remote cluster can invent nodes, so it has a limit of its own.
const MAX_PER_REMOTE_CLUSTER: usize = 5000;
/// The longest names of a cluster and of a node, and the slash between them.
const MAX_NAME: usize = 63 + 1 + 253;

pub(crate) struct Discovery {
    target: Target,
    tls: Option<ClientTls>,
    cluster: Option<String>,
    longest_pause: Duration,
    nodes: watch::Sender<BTreeMap<String, Arc<Node>>>,
    probes: JoinSet<()>,
    probe_of: BTreeMap<String, AbortHandle>,
}

impl Discovery {
    pub(crate) fn new(args: &Args, tls: Option<ClientTls>) -> (Self, Nodes) {
        let (cluster, (nodes, receiver)) = (args.cluster_name.clone(), watch::channel(BTreeMap::new()));
        let name = cluster.as_ref().map(|cluster| hubble_flows::server_name(cluster, "hubble-peer"));
        let target = Target::parse(&args.peer_service(), tls.clone().map(|tls| (tls, name)));
        let (longest_pause, probes, probe_of) = (args.retry_timeout, JoinSet::new(), BTreeMap::new());
        (Self { target, tls, cluster, longest_pause, nodes, probes, probe_of }, receiver)
    }

    /// Follows the agent until the future is dropped. The relay is healthy once it knows a node.
    pub(crate) async fn run(mut self, health: Health, ready: Ready) {
        let mut nodes = self.nodes.subscribe();
        let report = async {
            nodes.changed().await.ok();
            health.report(true).await;
            ready.ready();
        };
        let follow = async {
            let (mut backoff, mut last) = (Backoff::new(Duration::from_millis(250), self.longest_pause), None);
            loop {
                let channel = transport::channel(self.target.clone(), TIMEOUT, false);
                let problem = tokio::select! {
                    Err(problem) = self.follow(channel.clone(), &mut backoff) => problem,
                    Err(problem) = watch_agent(channel) => problem,
                };
                if last.replace(problem.clone()).as_ref() != Some(&problem) {
                    tracing::warn!(agent = %self.target, problem.message, "cannot learn of nodes: is --enable-hubble set there?");
                }
                runtime::sleep(backoff.next(rand::random())).await;
            }
        };
        tokio::join!(report, follow);
    }

    async fn follow(&mut self, channel: Channel, backoff: &mut Backoff) -> Result<(), Problem> {
        let failed = |status| Problem::of(&status);
        let mut changes = PeerClient::new(channel).notify(pb::NotifyRequest {}).await.map_err(failed)?.into_inner();
        backoff.reset();
        let (mut unnamed, settled): (BTreeSet<_>, _) =
            (self.probe_of.keys().cloned().collect(), runtime::now() + SETTLE);
        loop {
            tokio::select! {
                change = changes.message() => {
                    let change = change.map_err(failed)?.ok_or_else(|| Problem::unavailable("the agent has ended the list"))?;
                    unnamed.remove(&change.name);
                    self.apply(change);
                }
                () = runtime::sleep_until(Some(settled)), if !unnamed.is_empty() => {
                    std::mem::take(&mut unnamed).iter().for_each(|name| self.remove(name));
                }
                Some(ended) = self.probes.join_next() => if let Err(error) = ended && error.is_panic() {
                    std::panic::resume_unwind(error.into_panic());
                },
            }
        }
    }

    fn apply(&mut self, change: ChangeNotification) {
        if !(1..=MAX_NAME).contains(&change.name.len()) || change.name.contains(runtime::is_unprintable) {
            return tracing::warn!(node = runtime::printable(&change.name), "left out a node with an impossible name");
        }
        let is_deleted = change.r#type() == ChangeNotificationType::PeerDeleted;
        let (name, announced) = (change.name.clone(), ChangeNotification { r#type: 0, ..change });
        if !is_deleted && self.nodes.borrow().get(&name).is_some_and(|known| known.announced == announced) {
            return;
        }
        if is_deleted {
            return self.remove(&name);
        }
        let own = self
            .cluster
            .get_or_insert_with(|| name.split_once('/').map_or("default", |(cluster, _)| cluster).to_owned());
        let node = Arc::new(Node::new(announced, own, self.tls.as_ref()));
        // `0` follows `/`.
        let count = |cluster| self.probe_of.range(format!("{cluster}/")..format!("{cluster}0")).count();
        if !self.probe_of.contains_key(&name)
            && node.remote_cluster.as_ref().is_some_and(|cluster| count(cluster) >= MAX_PER_REMOTE_CLUSTER)
        {
            return tracing::warn!(
                node = name,
                MAX_PER_REMOTE_CLUSTER,
                "left out a node of a cluster that has too many"
            );
        }
        self.probe_of
            .insert(name.clone(), self.probes.spawn(Arc::clone(&node).probe(self.longest_pause)))
            .inspect(|old| old.abort());
        // In one step, so that a node with a new address is never missing from the list.
        self.nodes.send_modify(|nodes| drop(nodes.insert(name, node).inspect(|old| old.remove())));
    }

    fn remove(&mut self, name: &str) {
        self.probe_of.remove(name).inspect(|probe| probe.abort());
        self.nodes.send_if_modified(|nodes| nodes.remove(name).inspect(|node| node.remove()).is_some());
    }
}

/// Fails when the agent no longer answers. Its list is silent most of the time, so that would tell nothing.
async fn watch_agent(channel: Channel) -> Result<(), Problem> {
    let mut client = ObserverClient::new(channel);
    loop {
        runtime::sleep(PROBE).await;
        let answer = tokio::time::timeout(TIMEOUT, client.server_status(pb::Empty {})).await;
        answer.map_err(|_| Problem::silence(TIMEOUT))?.map_err(|status| Problem::of(&status))?;
    }
}
