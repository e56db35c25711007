//! Nodes that come, go, move or hang.

use hubble_flows::pb::ChangeNotificationType::{PeerAdded, PeerDeleted, PeerUpdated};
use hubble_flows::pb::NodeState::{NodeConnected, NodeGone, NodeUnavailable};
use hubble_flows::pb::{self, GetFlowsRequest};
use tokio::net::TcpListener;

use crate::scene::Scene;
use crate::simulated::{Agent, Node};

/// <https://github.com/cilium/cilium/issues/12833>: a running request ignored nodes that joined.
#[tokio::test]
async fn nodes_that_come_and_go_are_named_and_no_flow_comes_twice() {
    let mut scene = Scene::start(&[]).await;
    scene.add(Node::named("east/a")).await;
    let (mut reading, late) = (scene.follow().await, Node::named("east/late"));
    late.see_at(1, "before the request", 0);
    late.see("before it was known");
    let late = scene.add(late).await;
    reading.until_flow("before it was known").await;
    scene.agent.tell(PeerDeleted, "east/late", None);
    reading.until_state("east/late", NodeGone).await;
    late.see("while it was gone");
    scene.serve(&late, PeerAdded).await;
    reading.until_flow("while it was gone").await;
    assert_eq!(reading.uuids(), ["before it was known", "while it was gone"]);
    assert_eq!(reading.states("east/late"), [NodeConnected, NodeGone, NodeConnected]);
}

#[tokio::test]
async fn a_node_with_a_new_address_goes_on_where_it_was() {
    let mut scene = Scene::start(&[]).await;
    let node = scene.add(Node::named("east/a")).await;
    let mut reading = scene.follow().await;
    node.see("1");
    reading.until_flow("1").await;
    scene.serve(&node, PeerUpdated).await;
    node.see("2");
    reading.until_flow("2").await;
    scene.servers.clear();
    reading.until_state("east/a", NodeUnavailable).await;
    node.see("3");
    scene.serve(&node, PeerUpdated).await;
    reading.until_flow("3").await;
    assert_eq!(reading.uuids(), ["1", "2", "3"]);
    let states = reading.states("east/a");
    assert!(!states.contains(&NodeGone) && states.last() == Some(&NodeConnected), "{states:?}");
}

/// The relay waits 4 s for an answer, so this one test has all that needs that time.
#[tokio::test]
async fn a_node_that_hangs_is_named_and_a_quiet_one_of_cilium_is_not() {
    let mut scene = Scene::start(&[]).await;
    let node = scene.add(Node::named("east/a")).await;
    let quiet = scene.add(Node { has_late_headers: true, ..Node::named("west/quiet") }).await;
    let mut reading = scene.read(GetFlowsRequest { follow: true, number: 1, ..Default::default() }).await;
    // The kernel accepts connections for it.
    let hanging = TcpListener::bind("127.0.0.1:0").await.unwrap();
    scene.agent.tell(PeerAdded, "east/hangs", hanging.local_addr().ok());
    let _probe = hanging.accept().await.unwrap();
    node.see("1");
    reading.until_flow("1").await;
    assert_eq!(reading.states("east/hangs"), [], "the flow has waited for the node that hangs");
    let recorded = scene.read(GetFlowsRequest::default()).await.whole().await;
    assert_eq!((recorded.uuids(), recorded.states("east/hangs")), (vec!["1"], vec![NodeUnavailable]));
    reading.until_state("east/hangs", NodeUnavailable).await;
    quiet.see("2");
    reading.until_flow("2").await;
    assert_eq!(reading.states("west/quiet"), [NodeConnected]);
    // Now that it is known, nobody waits for it again.
    let began = std::time::Instant::now();
    assert_eq!(scene.read(GetFlowsRequest::default()).await.whole().await.uuids(), ["1", "2"]);
    let status = scene.client().server_status(pb::Empty {}).await.unwrap().into_inner();
    assert_eq!((status.num_connected_nodes, status.unavailable_nodes), (Some(2), vec!["east/hangs".to_owned()]));
    assert!(began.elapsed().as_secs() < 4);
}

#[tokio::test]
async fn a_lost_cluster_is_named() {
    let mut scene = Scene::start(&[]).await;
    scene.add(Node::named("east/a")).await;
    scene.add(Node::named("north/a")).await;
    let mut reading = scene.follow().await;
    // One whose nodes are still known, and one whose nodes are not.
    scene.servers.remove("north/a");
    scene.agent.tell(PeerAdded, "west/*", None);
    reading.until_state("north/a", NodeUnavailable).await;
    reading.until_state("west/*", NodeUnavailable).await;
    let recorded = scene.read(GetFlowsRequest::default()).await.whole().await;
    assert!(recorded.notices.contains(&("west/*".into(), NodeUnavailable, "the cluster is not connected".into())));
    let status = scene.client().server_status(pb::Empty {}).await.unwrap().into_inner();
    assert_eq!(status.unavailable_nodes, ["north/a", "west/*"]);
}

/// <https://github.com/cilium/hubble/issues/303>: without nodes the status was all zeros. And
/// <https://github.com/cilium/hubble/issues/739>: a relay that cannot reach its peer service.
#[tokio::test]
async fn a_relay_without_nodes_says_so_and_one_without_its_agent_keeps_its_nodes() {
    let mut scene = Scene::start(&[]).await;
    let refusal = scene.client().server_status(pb::Empty {}).await.unwrap_err();
    assert!(refusal.message().contains("knows no nodes") && refusal.message().contains("--peer-service"), "{refusal}");
    let node = scene.add(Node::named("east/a")).await;
    let (mut reading, socket) = (scene.follow().await, scene.folder.path().join("hubble.sock"));
    std::fs::remove_file(&socket).unwrap();
    scene.agent = Agent::start(&socket).unwrap();
    scene.add(Node::named("east/b")).await;
    node.see("1");
    reading.until_flow("1").await;
    assert_eq!(reading.states("east/a"), [NodeConnected]);
}
