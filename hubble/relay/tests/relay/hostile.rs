//! Nodes that lie, or say too much.

use hubble_flows::pb::ChangeNotificationType::PeerAdded;
use hubble_flows::pb::NodeState::{NodeConnected, NodeError, NodeGone};
use hubble_flows::pb::get_flows_response::Content;
use hubble_flows::pb::{self, Flow, GetFlowsRequest, GetFlowsResponse};
use hubble_flows::time;
use prost::Message;

use crate::scene::Scene;
use crate::simulated::Node;

fn response(content: Content) -> GetFlowsResponse {
    GetFlowsResponse { content: Some(content), node_name: "east/honest".to_owned(), time: Some(time::stamp(1)) }
}

fn flow(node_name: &str) -> Flow {
    Flow { node_name: node_name.to_owned(), uuid: "lie".to_owned(), ..Flow::default() }
}

#[tokio::test]
async fn a_node_speaks_only_in_its_own_name() {
    let mut scene = Scene::start(&[]).await;
    scene.add(Node::named("east/honest")).await.see("true");
    for name in ["east/liar", "west/liar"] {
        let node = scene.add(Node::named(name)).await;
        let node_names = vec!["east/honest".to_owned()];
        let gone = pb::NodeStatusEvent { state_change: NodeGone.into(), node_names, message: String::new() };
        node.send(response(Content::NodeStatus(gone)));
        // A field mask may leave a flow without a name.
        node.send(response(Content::Flow(flow("").encode_to_vec().into())));
        // Of two names, clients take the last.
        node.record(2, [flow(name).encode_to_vec(), flow("east/honest").encode_to_vec()].concat());
    }
    let mut reading = scene.read(GetFlowsRequest::default()).await.whole().await;
    reading.flows.sort();
    let expected = [("east/honest", "true"), ("east/liar", "lie"), ("west/liar", "lie")];
    assert_eq!(reading.flows, expected.map(|(node, uuid)| (node.to_owned(), uuid.to_owned())));
    assert_eq!(reading.states("east/honest"), [NodeConnected]);
    assert_eq!([reading.states("east/liar"), reading.states("west/liar")], [[NodeConnected, NodeError]; 2]);
}

#[tokio::test]
async fn flows_that_would_end_a_clients_stream_end_only_that_of_their_node() {
    let mut scene = Scene::start(&[]).await;
    scene.add(Node::named("east/honest")).await.see("true");
    scene.add(Node::named("west/huge")).await.see_at(1, "huge", 5 << 20);
    // Field 34 is a text.
    scene.add(Node::named("west/garbled")).await.record(1, vec![0x92, 0x02, 1, 0xff]);
    // JSON has no form for this year.
    let mut timeless = Flow { time: Some(time::stamp(0)), ..flow("") };
    timeless.time.as_mut().unwrap().seconds = i64::MAX;
    scene.add(Node::named("west/timeless")).await.send(response(Content::Flow(timeless.encode_to_vec().into())));
    let reading = scene.read(GetFlowsRequest::default()).await.whole().await;
    assert_eq!(reading.uuids(), ["true"]);
    for name in ["west/huge", "west/garbled", "west/timeless"] {
        assert_eq!(reading.states(name).last(), Some(&NodeError), "{name}");
    }
}

#[tokio::test]
async fn names_that_no_node_can_have_are_left_out() {
    let mut scene = Scene::start(&[]).await;
    for name in [&format!("west/{}", "x".repeat(100_000)), "west/\x1b[2J", "west/a\neast/b", ""] {
        scene.agent.tell(PeerAdded, name, None);
    }
    scene.add(Node::named("east/a")).await;
    assert_eq!(scene.until_listed(|_| true).await.len(), 1);
}

/// Each node stays within its own limits, and together they would exceed what a client takes.
#[tokio::test]
async fn another_cluster_cannot_make_the_lists_too_large_to_read() {
    let mut scene = Scene::start(&[]).await;
    let namespace = |cluster: &str, namespace: String| pb::Namespace { cluster: cluster.to_owned(), namespace };
    let store = pb::Store { cluster: "c".repeat(63), problem: "p".repeat(300) };
    let status = pb::ServerStatusResponse { stores: vec![store; 512], ..Default::default() };
    let namespaces = vec![namespace("east", "own".to_owned())];
    scene.add(Node { status: status.clone(), namespaces, ..Node::named("east/a") }).await;
    let mut servers = Vec::new();
    for number in 0..30 {
        let mut namespaces = vec![namespace("east", "invented".to_owned()), namespace("west", "\x1b[2J".to_owned())];
        namespaces.extend((0..2000).map(|at| namespace("west", format!("{number:031}-{at:031}"))));
        let status = pb::ServerStatusResponse { version: "\x1b".repeat(10_000), ..status.clone() };
        let node = std::sync::Arc::new(Node { status, namespaces, ..Node::named(&format!("west/{number}")) });
        let served = node.serve(None).await.unwrap();
        scene.agent.tell(PeerAdded, &node.name, Some(served.address));
        servers.push(served);
    }
    scene.until_listed(|node| node.name == "west/29").await;
    // All nodes share the test's one thread with the relay, so a status can be late on a busy machine.
    let nodes = scene.until_listed(|node| node.name == "east/a" && node.state() == NodeConnected).await;
    assert_eq!((nodes.len(), nodes[0].stores.len()), (31, 512));
    assert!(nodes.iter().all(|node| node.version.len() <= 256 && !node.version.contains('\x1b')));
    let namespaces = scene.client().get_namespaces(pb::Empty {}).await.unwrap().into_inner().namespaces;
    assert_eq!(namespaces[0], namespace("east", "own".to_owned()));
    assert!(
        namespaces.len() > 2000 && namespaces[1..].iter().all(|it| it.cluster == "west" && it.namespace.len() == 63)
    );
}
