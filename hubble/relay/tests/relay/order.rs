//! Flows of all nodes come in the order of their times: <https://github.com/cilium/cilium/issues/11223> and 11865.

use hubble_flows::pb::GetFlowsRequest;
use hubble_flows::time::{self, SECOND};

use crate::scene::Scene;
use crate::simulated::Node;

/// Each node has more flows than the 100 that Cilium's relay sorts at one time.
#[tokio::test]
async fn recorded_flows_are_merged_by_time_and_counted_for_each_node() {
    let mut scene = Scene::start(&["--sort-buffer-len-max=1"]).await;
    for (first, name) in [(2, "east/a"), (0, "east/b"), (1, "west/c")] {
        let node = scene.add(Node::named(name)).await;
        (first..900).step_by(3).for_each(|at| node.see_at(at * SECOND, &at.to_string(), 0));
    }
    for (number, first, expected) in [(0, false, 0..900), (2, false, 894..900), (2, true, 0..6)] {
        let reading = scene.read(GetFlowsRequest { number, first, ..Default::default() }).await.whole().await;
        assert_eq!(reading.uuids(), expected.map(|at| at.to_string()).collect::<Vec<_>>());
    }
}

/// Nothing follows the last flow, and yet it comes: <https://github.com/cilium/hubble/issues/368>.
#[tokio::test]
async fn new_flows_wait_for_earlier_ones_but_not_for_more() {
    let mut scene = Scene::start(&["--sort-buffer-drain-timeout=1s"]).await;
    let nodes = [scene.add(Node::named("east/a")).await, scene.add(Node::named("west/b")).await];
    nodes[0].see_at(2, "old 2", 0);
    nodes[1].see_at(1, "old 1", 0);
    let mut reading = scene.read(GetFlowsRequest { follow: true, number: 5, ..Default::default() }).await;
    reading.until(|it| it.flows.len() == 2).await;
    let now = time::now();
    for (node, before) in [(0, 3), (0, 1), (1, 4), (1, 2)] {
        nodes[node].see_at(now - before, &before.to_string(), 0);
    }
    nodes[0].see_at(now + 3600 * SECOND, "of a clock that is ahead", 0);
    reading.until(|it| it.flows.len() == 7).await;
    assert_eq!(reading.uuids(), ["old 1", "old 2", "4", "3", "2", "1", "of a clock that is ahead"]);
}

#[tokio::test]
async fn following_ends_at_the_time_that_was_asked_for() {
    let mut scene = Scene::start(&[]).await;
    scene.add(Node::named("east/a")).await;
    let until = Some(time::stamp(time::now() + SECOND / 10));
    assert!(
        scene.read(GetFlowsRequest { follow: true, until, ..Default::default() }).await.whole().await.flows.is_empty()
    );
}

#[tokio::test]
async fn a_request_that_every_node_would_refuse_is_refused() {
    let mut scene = Scene::start(&[]).await;
    scene.add(Node::named("east/a")).await;
    let answer = scene.client().get_flows(GetFlowsRequest { follow: true, first: true, ..Default::default() }).await;
    assert_eq!(answer.err().map(|status| status.code()), Some(tonic::Code::InvalidArgument));
}
