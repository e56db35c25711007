//! Reports the results of this node's probes of other nodes.

use std::time::SystemTime;

use tables::{Answer, NodeHealth, PathHealth, Reach};

use super::Health;

/// Maximum number of unreachable nodes in the status, the same as in Cilium.
const SHOWN: usize = 10;

// === impl Health ===

impl Health {
    /// Returns all nodes, our own first.
    pub(crate) fn cluster(&self) -> api::ClusterHealth {
        let rows = self.tables.node_health.snapshot();
        let (own, others): (Vec<_>, Vec<_>) = rows.iter().map(|row| node(row)).partition(|row| row.name == self.node);
        let interval = self.probes.map(|frequency| frequency.interval(rows.len()));
        api::ClusterHealth {
            local: api::SelfName { name: self.node.clone() },
            nodes: own.into_iter().chain(others).collect(),
            timestamp: time(rows.iter().filter_map(|row| row.probed).max()),
            probe_interval: interval.map(|interval| format!("{:.0}s", interval.as_secs_f64())).unwrap_or_default(),
        }
    }

    /// Returns the counts and the unreachable nodes; `None` if nodes are not probed.
    pub(super) fn cluster_summary(&self) -> Option<api::HealthSummary> {
        self.probes?;
        let rows = self.tables.node_health.snapshot();
        let down = |row: &NodeHealth| {
            let endpoint = row.endpoint.as_ref().map(|path| path.reach);
            row.host.reach == Reach::Unreachable || endpoint == Some(Reach::Unreachable)
        };
        let reachable = rows.iter().filter(|row| row.is_reachable()).count();
        let unreachable = rows.iter().filter(|row| down(row)).count();
        Some(api::HealthSummary {
            reachable,
            unknown: rows.len() - reachable - unreachable,
            total: rows.len(),
            timestamp: time(rows.iter().filter_map(|row| row.probed).max()),
            unreachable: rows.iter().filter(|row| down(row)).take(SHOWN).map(|row| node(row)).collect(),
        })
    }
}

fn node(row: &NodeHealth) -> api::NodeHealth {
    api::NodeHealth {
        name: format!("{}/{}", row.cluster, row.name),
        host: path(&row.host),
        health_endpoint: row.endpoint.as_ref().map(path),
    }
}

fn path(path: &PathHealth) -> api::HostHealth {
    let (ip, reach) = (path.ip.to_string(), path.reach.to_string());
    let (icmp, http) = (path.icmp.as_ref().map(answer), path.http.as_ref().map(answer));
    api::HostHealth { primary_address: api::PathHealth { ip, reach, icmp, http } }
}

fn answer(answer: &Answer) -> api::Connectivity {
    let (latency, status) = match answer {
        Answer::Good(took) => (u64::try_from(took.as_nanos()).unwrap_or(u64::MAX), String::new()),
        Answer::Refused => (0, "Connection refused".to_owned()),
        Answer::Failed(why) => (0, why.to_string()),
    };
    api::Connectivity { latency, status }
}

/// Formats a time in whole seconds, as Cilium does.
fn time(time: Option<SystemTime>) -> String {
    let time = time.and_then(|time| jiff::Timestamp::try_from(time).ok());
    time.map(|time| format!("{time:.0}")).unwrap_or_default()
}
