//! The output fits on one screen, whatever the state.

use api::{
    AlarmGroup, AlarmSummary, ClusterMesh, Controller, HealthSummary, HostHealth, IpamStatus, KvstoreDetail, MapUse,
    NodeHealth, PathHealth, RejectedCount, RemoteCluster, SourceStaleness, Versions,
};

use cli_support::abridge;

use super::*;

fn status(state: State, msg: &str) -> Status {
    Status { state, msg: msg.to_owned() }
}

fn well() -> Healthz {
    Healthz {
        cilium: status(State::Ok, "causeway 0.1.0"),
        kvstore: status(State::Ok, "etcd: 1/1 connected"),
        node: "east/a".to_owned(),
        ipam: Vec::new(),
        cluster_mesh: ClusterMesh::default(),
        cluster_health: None,
        controllers: Vec::new(),
        staleness: Vec::new(),
        identity_range: "min 256, max 65535".to_owned(),
        attachment: String::new(),
        alarms: Vec::new(),
        alarm_summary: None,
        waiting_for: Vec::new(),
        kvstore_detail: KvstoreDetail::default(),
        maps: Vec::new(),
        rejected: Vec::new(),
        tasks: 40,
        versions: Versions::default(),
    }
}

/// `count` alarms of one cause each, as the agent tells them.
fn with_alarms(causes: usize, count: usize, message: &str) -> Healthz {
    let group = |cause: usize| AlarmGroup {
        count,
        degrading: count,
        name: format!("k8s/{cause}.yaml:1"),
        message: message.to_owned(),
    };
    let total = causes * count;
    let groups = (0..causes.min(10)).map(group).collect();
    Healthz {
        cilium: status(State::Warning, message),
        alarms: (0..total).map(|n| format!("k8s/{}.yaml:{}: {message}", n / count, n % count)).collect(),
        alarm_summary: Some(AlarmSummary { total, degrading: total, groups }),
        ..well()
    }
}

/// Everything that grows with a cluster, at its worst.
fn storm(alarms: Healthz) -> Healthz {
    let long = "connection refused, ".repeat(200);
    let path = |reach: &str| PathHealth { ip: "10.0.0.1".to_owned(), reach: reach.to_owned(), icmp: None, http: None };
    let node = |n: usize| NodeHealth {
        name: format!("east/{n}"),
        host: HostHealth { primary_address: path("unreachable") },
        health_endpoint: None,
    };
    let cluster = |n: usize| RemoteCluster { name: format!("c{n}"), status: long.clone(), ..RemoteCluster::default() };
    let controller =
        |n: usize| Controller { name: format!("loop-{n}"), backlog: n, failing: 1, last_error: Some(long.clone()) };
    Healthz {
        kvstore: status(State::Failure, &long),
        ipam: (0..300)
            .map(|n| IpamStatus { cidr: format!("10.{n}.0.0/24"), used: 1, total: "253".to_owned() })
            .collect(),
        cluster_mesh: ClusterMesh { clusters: (0..511).map(cluster).collect(), num_global_services: 9 },
        cluster_health: Some(HealthSummary {
            reachable: 0,
            unknown: 0,
            total: 5000,
            timestamp: String::new(),
            unreachable: (0..10).map(node).collect(),
        }),
        controllers: (0..9).map(controller).collect(),
        staleness: (0..900).map(|n| SourceStaleness { source: format!("s{n}"), seconds: 1.0 }).collect(),
        maps: (0..12).map(|n| MapUse { name: format!("map{n}"), entries: 99, capacity: 100 }).collect(),
        rejected: (0..511).map(|n| RejectedCount { cluster: format!("c{n}"), keys: n }).collect(),
        ..alarms
    }
}

/// 200 policies with one typing mistake printed over 200 lines and 148 kB.
#[test]
fn alarms_of_one_cause_are_one_line_with_a_count_and_an_example() {
    let text = text(&with_alarms(1, 500, "unknown field fromEndpoint"), false, "");
    let alarms: Vec<&str> = text.lines().filter(|line| line.starts_with("Alarm:")).collect();
    let expected = "Alarm:         500 like this: k8s/0.yaml:1: unknown field fromEndpoint";
    assert_eq!(alarms, [expected], "{text}");
    assert!(!text.contains("more"), "nothing is left out: {text}");
}

#[test]
fn one_screen_holds_any_number_of_alarms_and_causes() {
    let message = "spec.ingress[0].fromEndpoint: unknown field, ".repeat(100);
    for (causes, count) in [(1, 500), (3, 100), (500, 1), (10_000, 3)] {
        let health = with_alarms(causes, count, &message);
        let text = text(&health, false, "");
        assert!(
            abridge::rows(&text) <= 50 && text.len() < 5_000,
            "{causes} causes, {} rows:\n{text}",
            abridge::rows(&text)
        );
        let more = causes > 8;
        assert_eq!(text.contains(" more: causeway status --verbose"), more, "{text}");
        let brief = brief(&health);
        assert!(brief.len() < 300 && brief.lines().count() == 1, "{brief}");
    }
}

#[test]
fn one_screen_holds_a_large_cluster_in_which_everything_is_wrong() {
    let health = storm(with_alarms(500, 3, &"unknown field, ".repeat(50)));
    let text = text(&health, false, "");
    assert!(abridge::rows(&text) <= 50, "{} rows:\n{text}", abridge::rows(&text));
    for part in [
        "and 508 more clusters: causeway clustermesh status",
        "and 6 more controllers: causeway status --verbose",
        "and 9 more maps that are half full: causeway status --verbose",
        "297 more ranges, 300 addresses in use in all",
        "Rejected keys: c510: 510 (causeway statedb show rejected)",
        "more of 508 clusters",
        "and 4995 more: causeway status --all-health",
    ] {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
    let alarms = text.lines().filter(|line| line.starts_with("Alarm:")).count();
    assert!(alarms >= 2, "alarms keep their place: {text}");
}

#[test]
fn verbose_leaves_nothing_out() {
    let health = storm(with_alarms(20, 25, &"unknown field, ".repeat(50)));
    let text = text(&health, true, "every node\n");
    assert!(health.alarms.iter().all(|alarm| text.contains(alarm.as_str())), "{text}");
    assert!(!text.contains(" more") && !text.contains(" ... "), "{text}");
}

/// After an upgrade the command is newer than the agent that still runs.
#[test]
fn alarms_of_an_earlier_agent_fit_too() {
    let health = Healthz { alarm_summary: None, ..with_alarms(500, 1, &"unknown field, ".repeat(50)) };
    let text = text(&health, false, "");
    assert!(abridge::rows(&text) <= 50 && text.contains("and 492 more: causeway status --verbose"), "{text}");
    assert!(text.contains("Alarm:         k8s/0.yaml:0: unknown field"), "{text}");
}
