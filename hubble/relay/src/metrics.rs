//! How many nodes answer.

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;

use crate::node::{Nodes, State};

pub(crate) struct NodeStates(pub(crate) Nodes);

impl Collector for NodeStates {
    fn desc(&self) -> Vec<&Desc> {
        Vec::new()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        // The words are gRPC's states of a connection, as in Cilium's relay.
        let status = |state: &State| match state {
            State::New => "CONNECTING",
            State::Up => "READY",
            State::Down(_) | State::Gone => "TRANSIENT_FAILURE",
        };
        let states: Vec<_> = self.0.borrow().values().map(|node| status(&node.state().borrow())).collect();
        let sample = |status: &str| (vec![status.to_owned()], states.iter().filter(|it| **it == status).count() as f64);
        let samples = ["CONNECTING", "READY", "TRANSIENT_FAILURE"].map(sample).to_vec();
        let help = "Nodes by the state of the connection to them.";
        vec![runtime::metrics::gauge("hubble_relay_pool_peer_connection_status", help, &["status"], samples)]
    }
}
