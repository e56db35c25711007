//! Runs driver, core and responder together, on this host's loopback addresses.

use std::sync::Arc;

use model::{AddressKind, Node, NodeAddress};
use tables::Reach;
use tokio::net::TcpListener;

use super::*;

fn node(name: &str, ip: &str, health: Option<&str>) -> NodeRow {
    let mut node = Node::new(name.parse().unwrap(), "east".parse().unwrap(), Default::default());
    node.addresses.push(NodeAddress { kind: AddressKind::InternalIp, ip: ip.parse().unwrap() });
    node.ipv4_health_ip = health.map(|ip| ip.parse().unwrap());
    NodeRow { node: Arc::new(node) }
}

/// Without root there is no ping, so that only the answer to `GET /hello` decides.
#[tokio::test]
async fn nodes_are_probed_until_they_go_and_answers_are_counted() {
    let listener = TcpListener::bind("0.0.0.0:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let ((nodes, read), (health, found), (alarms, _)) = (statedb::table(), statedb::table(), statedb::table());
    let own = ("east".parse().unwrap(), "a".parse().unwrap());
    let inputs = Inputs { own, nodes: read, health, alarms };
    let options = Options { port, pings: 3, frequency: "0".parse().unwrap(), tunnel_port: 8472 };
    let registry = Registry::new();
    let story = async {
        nodes.upsert(node("a", "127.0.0.1", Some("127.0.0.2")));
        nodes.upsert(node("b", "127.0.0.3", None));
        let rows = found.wait_for(|rows| rows.len() == 2 && rows.iter().all(|row| row.is_reachable())).await;
        let endpoints: Vec<_> = rows.iter().map(|row| row.endpoint.as_ref().map(|path| path.reach)).collect();
        assert_eq!(endpoints, [Some(Reach::Reachable), None]);
        nodes.delete(&("east".parse().unwrap(), "b".parse().unwrap()));
        found.wait_for(|rows| rows.len() == 1).await;
        let text = runtime::metrics::text(&registry).unwrap();
        assert!(
            text.contains("seconds_count{address_type=\"primary\",protocol=\"http\",source_cluster=\"east\""),
            "{text}"
        );
    };
    tokio::select! {
        () = run(inputs, options, registry.clone()) => {}
        () = crate::answer(listener) => {}
        done = tokio::time::timeout(Duration::from_secs(10), story) => done.unwrap(),
    }
}
