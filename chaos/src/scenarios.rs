//! Every scenario. To add one, write its function in a file below `scenarios/`, and add a line to [`SCENARIOS`] and one to
//! the tables of docs/outages.md.

mod agent;
mod api_server;
mod bgp;
mod broken_datapath;
mod clock;
mod envoy;
mod lease;
mod limits;
mod link;
mod machine;
mod mesh;
mod operator;
mod replaced_api_server;
mod store;
mod store_data;
mod upgrade;

use crate::scenario::Expected::{ChecksFail, Healthy, SameState};
use crate::scenario::Scenario;

pub(crate) use self::agent::{COLD_POLICY, TAKER};

/// Every scenario, in the order of `causeway chaos run all`.
pub const SCENARIOS: &[Scenario] = &[
    Scenario::new(
        "agent-killed",
        "agents are killed and started 100 times while labels and rules change",
        80,
        agent::killed,
        Healthy,
    ),
    Scenario::new(
        "agent-stopped",
        "one agent is stopped and one is paused, while the other cluster changes for a minute",
        35,
        agent::stopped,
        Healthy,
    ),
    Scenario::new("agent-without-store", "an agent starts while etcd is down", 20, agent::without_store, SameState),
    Scenario::new(
        "agent-upgraded",
        "agents are upgraded to a version with another conntrack layout, and downgraded again",
        30,
        upgrade::and_back,
        SameState,
    )
    .needs_next_version(),
    Scenario::new(
        "machine-restarted",
        "a node comes back without maps, links and state; its pods are added again",
        25,
        machine::restarted,
        Healthy,
    ),
    Scenario::new(
        "envoy-killed",
        "HTTP rules change, then the agent and Envoy are killed, under requests",
        20,
        envoy::killed,
        Healthy,
    )
    .only_long(),
    Scenario::new(
        "bgp-router-restart",
        "a node's router is killed and restarts gracefully, under its client's traffic",
        20,
        bgp::router_restart,
        Healthy,
    )
    .only_long(),
    Scenario::new(
        "bgp-link-cut",
        "one of a node's two links to its router goes silent; BFD moves the traffic within a second",
        20,
        bgp::link_cut,
        Healthy,
    )
    .only_long(),
    Scenario::new("operator-killed", "the operator is killed and started", 10, operator::killed, SameState),
    Scenario::new(
        "operator-doubled",
        "two operators run; the leader is killed, and the other takes over",
        45,
        operator::doubled,
        SameState,
    ),
    Scenario::new(
        "operator-gone",
        "no operator runs for a day of scaled time; then it collects garbage",
        70,
        operator::gone,
        SameState,
    )
    .needs_next_version(),
    Scenario::new("clock-jumped", "the clocks of a cluster's processes jump by an hour", 60, clock::jumped, SameState)
        .needs_next_version(),
    Scenario::new(
        "heartbeat-lost",
        "the heartbeat stops, becomes invalid, and is deleted",
        20,
        operator::heartbeat_lost,
        SameState,
    ),
    Scenario::new("store-killed", "the local store is killed and started", 20, store::killed, SameState),
    Scenario::new("store-paused", "the local store is paused", 25, store::paused, SameState),
    Scenario::new("store-slow", "the local store answers only every two seconds", 15, store::slow, SameState),
    Scenario::new("store-blackholed", "the local store's link drops everything", 25, link::blackholed, SameState),
    Scenario::new(
        "store-half-open",
        "the local store restarts, and its clients' connections are not reset",
        10,
        link::half_open,
        SameState,
    ),
    Scenario::new("store-flapping", "the local store's link flaps", 35, link::flapping, SameState),
    Scenario::new(
        "store-wiped",
        "the local store comes back empty, with the same cluster id",
        15,
        store_data::wiped,
        SameState,
    ),
    Scenario::new(
        "store-refilled",
        "the local store comes back empty, with the same cluster id and a higher revision",
        60,
        store_data::refilled,
        SameState,
    ),
    Scenario::new(
        "store-restored",
        "the local store is restored from an old snapshot",
        20,
        store_data::restored,
        SameState,
    ),
    Scenario::new(
        "watch-compacted",
        "events are compacted before a watch has delivered them",
        20,
        store_data::compacted,
        SameState,
    ),
    Scenario::new("requests-limited", "an agent is limited to two requests a second", 30, limits::requests, SameState),
    Scenario::new("leases-revoked", "every lease of a cluster's store is revoked", 15, lease::all_revoked, SameState),
    Scenario::new("lease-revoked", "one agent's lease is revoked", 10, lease::one_revoked, SameState),
    Scenario::new("lease-outlived", "an agent is paused until its lease has expired", 60, lease::outlived, SameState)
        .only_long(),
    Scenario::new("mesh-cut", "the link between the clusters is cut both ways", 15, mesh::cut, SameState),
    Scenario::new(
        "mesh-cut-one-way",
        "the link between the clusters is cut in one direction, then in the other",
        40,
        mesh::cut_one_way,
        SameState,
    ),
    Scenario::new(
        "remote-store-killed",
        "the other cluster's etcd is killed and started",
        25,
        mesh::store_killed,
        SameState,
    ),
    Scenario::new(
        "remote-store-wiped",
        "the other cluster's etcd comes back empty, with the same cluster id",
        40,
        mesh::store_wiped,
        SameState,
    ),
    Scenario::new(
        "remote-unreachable",
        "the other cluster's store is unreachable for an hour of scaled time, while agents restart",
        45,
        link::remote_unreachable,
        SameState,
    )
    .needs_next_version(),
    Scenario::new(
        "cluster-removed",
        "the other cluster's configuration is removed and added again",
        15,
        mesh::cluster_removed,
        SameState,
    ),
    Scenario::new(
        "apiserver-restarted",
        "the other cluster's API server comes back with an empty store, and is killed while it fills it",
        20,
        api_server::remote,
        SameState,
    )
    .needs_api_servers(),
    Scenario::new(
        "own-apiserver-restarted",
        "the local API server comes back with an empty store, and is killed while it fills it",
        20,
        api_server::own,
        SameState,
    )
    .needs_api_servers(),
    Scenario::new("mirror-killed", "kvstoremesh is killed and started", 40, api_server::mirror, SameState)
        .needs_api_servers(),
    Scenario::new(
        "apiserver-gone",
        "agents start while the other cluster's API server is gone",
        30,
        api_server::gone,
        SameState,
    )
    .needs_api_servers(),
    Scenario::new(
        "apiserver-lying",
        "the other cluster's API server reports that it is synchronized, but has only the nodes",
        30,
        replaced_api_server::lying::lies,
        SameState,
    )
    .needs_api_servers(),
    Scenario::new(
        "apiserver-balanced",
        "a load balancer sends clients to the replicas of the other cluster's API server in turn",
        30,
        replaced_api_server::balanced::in_turns,
        SameState,
    )
    .needs_api_servers(),
    Scenario::new(
        "cluster-renumbered",
        "the other cluster changes its id to ours, which is refused, and then to a free one",
        30,
        replaced_api_server::renumbered::live,
        SameState,
    )
    .needs_api_servers(),
    Scenario::new(
        "datapath-broken",
        "the datapath itself is broken: every check must notice",
        15,
        broken_datapath::every_check_fails,
        ChecksFail,
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    /// A promise that nobody tests, or a test that no promise names.
    #[test]
    fn the_page_on_outages_names_every_scenario() {
        let page = include_str!("../../docs/outages.md");
        let rows = page.lines().filter_map(|line| line.strip_suffix("` |")?.rsplit_once("| `"));
        let named: Vec<&str> = rows.map(|(_, name)| name).collect();
        for scenario in SCENARIOS.iter().filter(|scenario| scenario.expected != ChecksFail) {
            assert!(named.contains(&scenario.name), "docs/outages.md lacks {}", scenario.name);
        }
        for name in named {
            assert!(SCENARIOS.iter().any(|scenario| scenario.name == name), "there is no scenario {name}");
        }
    }
}
