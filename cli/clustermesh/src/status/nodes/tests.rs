use api::{ClusterView, MeshView};

use super::*;

fn west() -> ClusterView {
    ClusterView { name: "west".into(), connected: true, complete: true, since: 400, ..ClusterView::default() }
}

fn node(name: &str, agent: AgentState, clusters: Vec<ClusterView>) -> NodeView {
    let ready = clusters.iter().filter(|cluster| cluster.is_ready()).count();
    NodeView { name: name.into(), agent, view: Some(MeshView { configured: clusters.len(), ready, clusters }) }
}

#[test]
fn each_kind_of_problem_is_in_the_table_and_fails() {
    let lost = ClusterView { connected: false, since: 990, problem: "refused\x1b".into(), ..west() };
    let well = node("a", AgentState::Running, vec![west()]);
    let others = [
        (node("b", AgentState::Running, vec![lost]), "node b: cluster west: refused\\u{1b}"),
        (
            node("c", AgentState::Unknown, vec![ClusterView { last_heard: Some(900), ..west() }]),
            "node c: cluster west is late",
        ),
        (node("d", AgentState::Unreachable, vec![west()]), "node d: its agent is unreachable"),
        (node("e", AgentState::Running, Vec::new()), "node e: cluster west is not configured"),
        (NodeView { view: None, ..node("f", AgentState::Running, Vec::new()) }, "node f: it has published no view"),
    ];
    let views = |nodes: Vec<NodeView>| MeshViews { nodes, nodes_error: None };
    assert_eq!(unready(&views(vec![well.clone()])), None);
    for (other, expected) in &others {
        assert_eq!(unready(&views(vec![well.clone(), other.clone()])).as_deref(), Some(*expected));
    }
    let expected = "
Nodes:         1/6 are up to date with every remote cluster
NODE  AGENT        CLUSTER  CONNECTED  COMPLETE  LATE    SINCE       PROBLEM
b     running      west     no         yes       -       10 s ago    refused\\u{1b}
c     unknown      west     yes        yes       100 s   10 min ago
d     unreachable  west     yes        yes       < 90 s  10 min ago
e     running      west     -          -         -       -           not configured
f     running      -        -          -         -       -           it has published no view
a     running      west     yes        yes       < 90 s  10 min ago
";
    let all = views([well].into_iter().chain(others.map(|(node, _)| node)).collect());
    assert_eq!(
        text(&all, false, 1000).split_whitespace().collect::<Vec<_>>(),
        expected.split_whitespace().collect::<Vec<_>>()
    );
}

#[test]
fn a_large_cluster_fits_on_a_screen_with_its_problems_first() {
    let mut nodes: Vec<_> = (0..5000).map(|n| node(&format!("n{n}"), AgentState::Running, vec![west()])).collect();
    nodes[4321].agent = AgentState::Stopped;
    let views = MeshViews { nodes, nodes_error: None };
    let short = text(&views, false, 1000);
    assert!(short.lines().nth(3).unwrap().starts_with("n4321") && short.contains("and 4970 more rows"), "{short}");
    assert!(!short.contains("ready"), "scripts would take it for this node's state");
}
