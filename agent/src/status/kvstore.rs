//! Reports the state of the store.

use std::time::Duration;

use api::{KvstoreDetail, State, Status};
use kvstore::Address;

use super::Health;

/// Time within which an endpoint of the store must accept a connection to count as reachable.
const ACCEPT: Duration = Duration::from_millis(500);

// === impl Health ===

impl Health {
    /// Returns the store's status line in Cilium's format, and the numbers in it.
    pub(super) async fn kvstore(&self) -> (Status, KvstoreDetail) {
        let connection = self.store.client.connection_status();
        let server = self.store.probed.lock().clone();
        let quorum = self.store.quorum.status();
        // A member that was learned may stand in for a configured one that is long gone.
        let learned =
            server.as_ref().and_then(|it| it.endpoint.clone()).filter(|it| !self.store.endpoints.contains(it));
        let endpoints = learned.map_or_else(|| self.store.endpoints.clone(), |endpoint| vec![endpoint]);
        // With one endpoint, the agent's own connection is enough. A new one would add a line to the server's log.
        let connected = match endpoints.len() {
            0 | 1 => usize::from(connection.connected),
            _ => reachable(&endpoints).await,
        };
        let heartbeats = self.store.cluster.freshness.heartbeats(runtime::now());
        let heartbeat = heartbeats.into_iter().find(|(cluster, _)| *cluster == self.cluster).map(|(_, age)| age);
        let detail = KvstoreDetail {
            connected,
            quorum: connection.connected
                && quorum.consecutive_errors == 0
                && server.as_ref().is_none_or(|server| server.has_leader),
            version: server.map(|server| server.version),
            cluster_id: (connection.header.cluster_id != 0).then(|| format!("{:x}", connection.header.cluster_id)),
            leases: self.store.cluster.leases.count(),
            lock_leases: self.store.cluster.lock_leases.count(),
            heartbeat_age: heartbeat.map(|age| age.as_secs_f64()),
            last_answer_age: connection.last_success.map(|at| at.elapsed().as_secs_f64()),
            failures: connection.failures,
            endpoints,
        };
        let total = detail.endpoints.len().max(1);
        let counts =
            format!("{connected}/{total} connected, leases={}, lock leases={}", detail.leases, detail.lock_leases);
        if !connection.connected {
            let why = connection.last_error.unwrap_or_else(|| "not connected yet".to_owned());
            let since = match detail.last_answer_age {
                Some(age) => format!("last answer {age:.0} s ago"),
                None => "never answered".to_owned(),
            };
            return (Status { state: State::Failure, msg: format!("etcd: {counts}, {since}: {why}") }, detail);
        }
        let beat = match detail.heartbeat_age {
            Some(age) => format!("heartbeat {age:.0} s ago"),
            None => "no heartbeat seen".to_owned(),
        };
        let stale = detail.heartbeat_age.is_some_and(|age| age > wire::heartbeat::STALE_SECS as f64);
        if quorum.consecutive_errors > self.store.max_quorum_errors {
            let (failed, why) = (quorum.consecutive_errors, quorum.last_error.unwrap_or_default());
            let msg = format!("etcd: {counts}, has-quorum=false: quorum check failed {failed} times in a row: {why}");
            return (Status { state: State::Failure, msg }, detail);
        }
        let state = if !detail.quorum || stale { State::Warning } else { State::Ok };
        let hint = if stale { ": does the cluster's operator run?" } else { "" };
        let msg = format!(
            "etcd: {counts}, has-quorum={}: {} - {}, ID: {}, {beat}{hint}",
            detail.quorum,
            detail.endpoints.join(" "),
            detail.version.as_deref().unwrap_or("version not known yet"),
            detail.cluster_id.as_deref().unwrap_or("0"),
        );
        (Status { state, msg }, detail)
    }
}

/// Counts the endpoints that accept a connection.
async fn reachable(endpoints: &[String]) -> usize {
    let mut asked = tokio::task::JoinSet::new();
    for endpoint in endpoints {
        let address = Address::of(endpoint);
        let accepts = async move {
            match address {
                Address::Tcp { authority, .. } => kvstore::dial(authority).await.map(drop),
                Address::Unix(path) => tokio::net::UnixStream::connect(path).await.map(drop),
            }
        };
        asked.spawn(async move { tokio::time::timeout(ACCEPT, accepts).await.is_ok_and(|tried| tried.is_ok()) });
    }
    asked.join_all().await.into_iter().filter(|reached| *reached).count()
}
