use serde_json::{Value, json};

use super::*;

/// A cluster of one node, with a ready agent and these changes to an operator that is ready.
fn report(change: Value, pods: &[Value]) -> Report {
    let agents = json!({
        "metadata": {"name": "causeway"}, "spec": {"selector": {"matchLabels": {"k8s-app": "causeway"}}},
        "status": {"desiredNumberScheduled": 1, "numberReady": 1, "numberAvailable": 1},
    });
    let mut operator = json!({
        "metadata": {"name": "causeway-operator", "generation": 1}, "spec": {"replicas": 1},
        "status": {"observedGeneration": 1, "replicas": 1, "readyReplicas": 1, "availableReplicas": 1, "updatedReplicas": 1},
    });
    cli_support::kubernetes::helm::merge(&mut operator, change);
    Report::new(
        vec![Workload::new("DaemonSet", &agents, pods, 1), Workload::new("Deployment", &operator, pods, 1)],
        None,
    )
}

#[test]
fn ready_pods_of_an_older_version_are_not_enough() {
    let problem = |change| report(change, &[]).first_problem(false).unwrap_or_default();
    assert_eq!(problem(json!({})), "");
    assert!(problem(json!({"metadata": {"generation": 2}})).contains("has not begun"));
    assert!(problem(json!({"status": {"updatedReplicas": 0}})).contains("0 of 1 pods are new"));
    assert!(problem(json!({"status": {"availableReplicas": 0}})).contains("1 of 1 pods are not ready"));
    assert!(Report::new(Vec::new(), None).first_problem(true).unwrap().starts_with("causeway: it does not exist"));
}

/// Regression: after an upgrade, `status --wait` waited for pods that nothing replaces.
#[test]
fn older_pods_of_wireguard_are_named_and_not_waited_for() {
    let counts = json!({"desiredNumberScheduled": 1, "currentNumberScheduled": 1, "numberAvailable": 1});
    let of = |name| Workload::new("DaemonSet", &json!({"metadata": {"name": name}, "status": counts}), &[], 1);
    let wireguard = of("causeway-wireguard");
    assert!(wireguard.errors.0.is_empty() && wireguard.warnings.0.is_empty());
    assert!(wireguard.notices.0.keys().any(|notice| notice.contains("drained")));
    assert!(!of("causeway").errors.0.is_empty());
}

#[test]
fn a_second_operator_on_one_node_is_not_waited_for() {
    let pending = [json!({"metadata": {"name": "b"}, "status": {"phase": "Pending"}})];
    let two = report(json!({"spec": {"replicas": 2}}), &pending);
    assert_eq!(two.first_problem(false), None);
    assert!(two.text(false).contains("the cluster has fewer nodes"));
    let one = report(json!({}), &pending);
    assert!(one.first_problem(false).unwrap().contains("pending") && one.first_problem(true).is_none());
}

#[test]
fn pods_that_crash_alike_share_a_line_with_their_last_words() {
    let pod = |name: &str| {
        let container = json!({
            "name": "operator", "state": {"waiting": {"reason": "CrashLoopBackOff"}},
            "lastState": {"terminated": {"message": "starting\nerror: no store\n"}},
        });
        json!({"metadata": {"name": name}, "spec": {"nodeName": "n1"}, "status": {"containerStatuses": [container]}})
    };
    let text = report(json!({}), &[pod("a"), pod("b")]).text(false);
    assert!(text.contains("a on n1 and 1 more: container operator: CrashLoopBackOff: error: no store\n"), "{text}");
}

/// Regression: the errors of agents had pushed the announcement of a loss off the screen.
#[test]
fn the_placers_error_is_shown_first() {
    let mut workload = Workload::new("Deployment", &json!({}), &[], 1);
    (0..SHOWN).for_each(|at| workload.errors.add("agent", format!("error {at}")));
    workload.errors.add(PLACER, "the data is given up".to_owned());
    let text = Report::new(vec![workload], None).text(false);
    assert!(text.contains("causeway-store-placer: the data is given up"), "{text}");
}
