//! More flows than a client may have, or takes.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use hubble_flows::time;

use crate::scene::{Reading, Scene};
use crate::simulated::Node;

fn of_cluster(reading: &Reading, cluster: &str) -> usize {
    reading.flows.iter().filter(|flow| flow.0.starts_with(cluster)).count()
}

/// The relay drops nothing itself. It reads more slowly, and each node counts what its ring has forgotten meanwhile.
#[tokio::test]
async fn a_flood_of_another_cluster_is_slowed_down_and_what_is_missing_is_counted() {
    // What is left in the two rings takes 3 s, well beyond the second for which the relay holds any flow.
    const RATE: usize = 500;
    let mut scene = Scene::start(&[&format!("--remote-flows-per-second={RATE}")]).await;
    let floods = [scene.add(Node::named("west/a")).await, scene.add(Node::named("west/b")).await];
    let others = [scene.add(Node::named("east/a")).await, scene.add(Node::named("north/a")).await];
    let (mut reading, began) = (scene.follow().await, Instant::now());
    floods.iter().for_each(|node| (0..5000).for_each(|_| node.see("flood")));
    others.iter().for_each(|node| node.see("other"));
    reading.until(|it| it.flows.len() as u64 + it.lost == 10_002).await;
    // A second's worth passes at once.
    let (passed, allowed) = (of_cluster(&reading, "west"), RATE as f64 * (1.0 + began.elapsed().as_secs_f64()));
    assert!(reading.lost > 0 && passed as f64 <= allowed, "{passed} of {allowed}");
    assert_eq!(reading.uuids().last(), Some(&"flood"), "the others have waited for the flood");
}

#[tokio::test]
async fn large_flows_of_another_cluster_count_as_several() {
    let mut scene = Scene::start(&["--remote-flows-per-second=1000"]).await;
    let node = scene.add(Node::named("west/a")).await;
    let (mut reading, began) = (scene.follow().await, Instant::now());
    (0..100).for_each(|_| node.see_at(time::now(), "large", 60_000));
    reading.until(|it| it.flows.len() == 100).await;
    assert!(began.elapsed().as_millis() >= 400);
}

/// What the relay has taken from the node and not passed on is all that it can hold in memory.
#[tokio::test]
async fn a_client_that_stops_reading_costs_little_memory_and_holds_up_nobody() {
    const EACH_ROUND: usize = 500;
    const ALL: usize = 10 * EACH_ROUND;
    let mut scene = Scene::start(&[]).await;
    let node = scene.add(Node::named("east/a")).await;
    let (mut stopped, mut other) = (scene.follow().await, scene.follow().await);
    for sent in (EACH_ROUND..=ALL).step_by(EACH_ROUND) {
        (0..EACH_ROUND).for_each(|_| node.see_at(time::now(), "flow", 8000));
        other.until(|it| it.flows.len() == sent).await;
    }
    let on_their_way = node.taken.load(Relaxed) - ALL;
    assert!(other.lost == 0 && on_their_way < ALL / 3, "{on_their_way}");
    stopped.until(|it| it.flows.len() + it.lost as usize == ALL).await;
    assert!(stopped.lost > 0);
}

#[tokio::test]
async fn clients_that_have_left_make_room_for_others() {
    let mut scene = Scene::start(&[]).await;
    scene.add(Node::named("east/a")).await;
    let follow = async || {
        scene.client().get_flows(hubble_flows::pb::GetFlowsRequest { follow: true, ..Default::default() }).await
    };
    let mut streams = Vec::new();
    while let Ok(stream) = follow().await {
        streams.push(stream);
        assert!(streams.len() <= 32);
    }
    drop(streams);
    let began = Instant::now();
    while follow().await.is_err() {
        assert!(began.elapsed().as_secs() < 30);
    }
}
