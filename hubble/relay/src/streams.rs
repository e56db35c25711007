//! Merges the streams of all nodes by time.

mod core;
mod reader;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{self, BoxStream, SelectAll, Stream, StreamExt};
use hubble_flows::pb::{GetFlowsRequest, GetFlowsResponse, NodeState};
use hubble_flows::time;
use tokio::time::{Interval, MissedTickBehavior};

use self::core::{ByTime, Notices};
use self::reader::{Item, Readers};
use crate::Args;
use crate::node::{Node, Nodes};

/// How often flows that have waited long enough are sent on. Sending many at once saves most of the cost.
const TICK: Duration = Duration::from_millis(50);
/// Nodes that have gone and whose place in their flows is kept. Another cluster can invent any number.
const MAX_GONE: usize = 8192;

#[derive(Clone, Copy)]
pub(crate) struct Limits {
    hold: Duration,
    max_held: usize,
    remote_per_second: u32,
}

struct Following {
    nodes: Nodes,
    readers: Readers,
    /// The nodes that have a reader.
    known: BTreeSet<String>,
    /// Where to go on with a node that comes back.
    gone: BTreeMap<String, i64>,
    items: SelectAll<BoxStream<'static, Item>>,
    held: ByTime<GetFlowsResponse>,
    notices: Notices,
    ticks: Interval,
    limits: Limits,
}

impl Limits {
    pub(crate) fn of(args: &Args) -> Self {
        let (hold, max_held) = (args.sort_buffer_drain_timeout, args.sort_buffer_len_max as usize);
        Self { hold, max_held, remote_per_second: args.remote_flows_per_second }
    }
}

/// What the nodes have recorded. Each sends its own in order, so the earliest of their next flows is the earliest of all.
pub(crate) fn recorded(
    nodes: Vec<Arc<Node>>,
    request: GetFlowsRequest,
    limits: Limits,
) -> impl Stream<Item = GetFlowsResponse> {
    let mut readers = Readers::new(request, limits.remote_per_second);
    let unread: Vec<_> = nodes.into_iter().map(|node| readers.start(node, None)).collect();
    let steps = stream::unfold((unread, ByTime::default()), |(unread, mut heads)| async move {
        let mut notices = Notices::default();
        for (told, next) in join_all(unread.into_iter().map(next_flow)).await {
            told.into_iter().for_each(|notice| notices.add(notice));
            next.into_iter().for_each(|(at, response, rest)| heads.push(at, (response, rest)));
        }
        let mut responses = notices.take(time::now());
        let (response, rest) = heads.pop_until(i64::MAX).unzip();
        responses.extend(response);
        (!responses.is_empty()).then(|| (stream::iter(responses), (Vec::from_iter(rest), heads)))
    });
    steps.flatten()
}

type Next = Option<(i64, GetFlowsResponse, BoxStream<'static, Item>)>;

async fn next_flow(mut items: BoxStream<'static, Item>) -> (Vec<core::Notice>, Next) {
    let mut notices = Vec::new();
    loop {
        match items.next().await {
            Some(Item::Notice(notice)) => notices.push(notice),
            Some(Item::Gone(node, _)) => notices.push(gone(node)),
            Some(Item::Response(at, response)) => return (notices, Some((at, response, items))),
            None => return (notices, None),
        }
    }
}

fn gone(node: String) -> core::Notice {
    core::Notice { node, state: NodeState::NodeGone, message: String::new() }
}

/// New flows. A quiet node does not say that it has nothing earlier, so each flow is held for a while.
pub(crate) fn follow(nodes: Nodes, request: GetFlowsRequest, limits: Limits) -> impl Stream<Item = GetFlowsResponse> {
    // Flows that were recorded before are due at once, so the first tick waits for those of all nodes.
    let mut ticks = tokio::time::interval(TICK);
    ticks.reset_after(limits.hold);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (readers, (known, gone, items, held, notices)) =
        (Readers::new(request, limits.remote_per_second), Default::default());
    let mut following = Following { nodes, readers, known, gone, items, held, notices, ticks, limits };
    following.add_nodes();
    stream::unfold(following, |mut following| async { Some((stream::iter(following.next().await?), following)) })
        .flatten()
}

impl Following {
    async fn next(&mut self) -> Option<Vec<GetFlowsResponse>> {
        loop {
            tokio::select! {
                biased;
                _ = self.ticks.tick() => return self.tick(),
                Some(item) = self.items.next() => match item {
                    Item::Notice(notice) => self.notices.add(notice),
                    Item::Gone(name, resume_at) => self.replace(name, resume_at),
                    // A clock that is ahead must not keep its flows here.
                    Item::Response(at, response) => self.held.push(at.min(time::now()), response),
                },
            }
            if self.held.len() > self.limits.max_held {
                return Some(
                    std::iter::from_fn(|| self.held.pop_until(i64::MAX)).take(1 + self.limits.max_held / 16).collect(),
                );
            }
        }
    }

    fn tick(&mut self) -> Option<Vec<GetFlowsResponse>> {
        let now = time::now();
        let due = now - self.limits.hold.as_nanos() as i64;
        if self.nodes.has_changed().ok()? {
            self.add_nodes();
        }
        let mut responses = self.notices.take(now);
        responses.extend(std::iter::from_fn(|| self.held.pop_until(due)));
        (!responses.is_empty() || !self.readers.is_over(due)).then_some(responses)
    }

    /// The reader of a node that has gone ends by itself.
    fn add_nodes(&mut self) {
        let nodes = self.nodes.borrow_and_update().clone();
        for (name, node) in nodes {
            if self.known.insert(name.clone()) {
                self.items.push(self.readers.start(node, self.gone.remove(&name)));
            }
        }
        self.readers.end_first_round();
    }

    /// A node that is still listed only has a new address.
    fn replace(&mut self, name: String, resume_at: i64) {
        let listed = self.nodes.borrow().get(&name).cloned();
        if let Some(node) = listed {
            return self.items.push(self.readers.start(node, Some(resume_at)));
        }
        if self.gone.len() >= MAX_GONE {
            self.gone.pop_first();
        }
        self.known.remove(&name);
        self.gone.insert(name.clone(), resume_at);
        self.notices.add(gone(name));
    }
}
