//! The row of table `remote-clusters` that shows one remote cluster's state.

use kvstore::ConnectionStatus;
use model::ClusterName;
use tables::{RemoteCluster, RemoteConfig, Synced};

use crate::{Core, Phase};

/// The status of a cluster that is ready, but whose store is read without TLS.
const PLAIN: &str = "ready, but without TLS: its data can be changed on the network";

/// The cluster's row, without its count of failures.
pub(super) fn row(
    name: &ClusterName,
    core: &Core,
    synced: Synced,
    connection: Option<ConnectionStatus>,
    tls: bool,
) -> RemoteCluster {
    let connected = connection.as_ref().is_some_and(|status| status.connected);
    let config = core.config().map(|config| RemoteConfig {
        id: config.id,
        cached: config.cached,
        synced_canaries: config.synced_canaries,
        service_exports: config.service_exports_enabled,
        endpoint_slices: config.endpoint_slices.as_str(),
    });
    let mut row = RemoteCluster {
        name: name.clone(),
        connected,
        status: "".into(),
        config: config.filter(|_| *core.phase() == Phase::Running),
        synced,
        failures: 0,
        last_failure: None,
    };
    let lost = connection.and_then(|status| status.last_error).filter(|_| !connected);
    row.status = line(core.phase(), lost, &row, tls).into();
    row
}

fn line(phase: &Phase, lost: Option<String>, row: &RemoteCluster, tls: bool) -> String {
    match phase {
        Phase::Waiting { why: Some(why), .. } | Phase::Configuring { why: Some(why), .. } => why.to_string(),
        Phase::Waiting { why: None, .. } | Phase::Connecting => "connecting".to_owned(),
        Phase::Configuring { why: None, .. } => "reading the cluster configuration".to_owned(),
        Phase::Running => match lost {
            Some(error) => format!("connection lost: {error}"),
            None if row.is_ready() => if tls { "ready" } else { PLAIN }.to_owned(),
            None if row.connected => "syncing".to_owned(),
            None => "connecting".to_owned(),
        },
    }
}
