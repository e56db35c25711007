//! The order in which flows are sent on, and what is said about nodes.

use std::collections::BTreeMap;

use hubble_flows::pb::get_flows_response::Content;
use hubble_flows::pb::{GetFlowsResponse, NodeState, NodeStatusEvent};
use hubble_flows::time;

/// Items by time, and then in the order in which they came.
pub(super) struct ByTime<T> {
    items: BTreeMap<(i64, u64), T>,
    pushed: u64,
}

/// A node has a new state.
pub(super) struct Notice {
    pub(super) node: String,
    pub(super) state: NodeState,
    pub(super) message: String,
}

/// The nodes by state and message, so that one event names all to which the same has happened.
#[derive(Default)]
pub(super) struct Notices(BTreeMap<(NodeState, String), Vec<String>>);

impl<T> Default for ByTime<T> {
    fn default() -> Self {
        Self { items: BTreeMap::new(), pushed: 0 }
    }
}

impl<T> ByTime<T> {
    pub(super) fn push(&mut self, at: i64, item: T) {
        self.pushed += 1;
        self.items.insert((at, self.pushed), item);
    }

    /// The earliest item, if it is not later than this.
    pub(super) fn pop_until(&mut self, latest: i64) -> Option<T> {
        self.items.first_entry().filter(|first| first.key().0 <= latest).map(|first| first.remove())
    }

    pub(super) fn len(&self) -> usize {
        self.items.len()
    }
}

impl Notices {
    pub(super) fn add(&mut self, Notice { node, state, message }: Notice) {
        self.0.entry((state, message)).or_default().push(node);
    }

    pub(super) fn take(&mut self, now: i64) -> Vec<GetFlowsResponse> {
        let response = |((state, message), mut node_names): ((NodeState, String), Vec<String>)| {
            node_names.sort();
            let event = NodeStatusEvent { state_change: state.into(), node_names, message };
            GetFlowsResponse {
                content: Some(Content::NodeStatus(event)),
                node_name: "relay".to_owned(),
                time: Some(time::stamp(now)),
            }
        };
        std::mem::take(&mut self.0).into_iter().map(response).collect()
    }
}
