//! Starts Hubble, if it is wanted. Nothing that goes wrong in it stops the agent.

use std::sync::Arc;

use datapath::events::Events;
use model::{DnsEvent, HttpEvent};
use tokio::sync::broadcast;

use super::Base;
use crate::store::Store;
use crate::{api_server, controllers};

pub(super) fn start(
    base: Base<'_>,
    packets: &Events,
    queries: &broadcast::Sender<Arc<DnsEvent>>,
    requests: &broadcast::Sender<Arc<HttpEvent>>,
    names: &dns::Names,
    store: &Store,
) {
    let Base { process, args, own, tables, .. } = base;
    if !args.hubble.enable_hubble {
        return;
    }
    let config = hubble_recorder::Config {
        options: args.hubble.clone(),
        own: own.clone(),
        policy: controllers::policy_options(args),
        agent_socket: args.socket_path.clone(),
        bind: api_server::bind,
        lib_dir: args.lib_dir.clone(),
        store_problem: store_problem(store),
    };
    let sources = hubble_recorder::Sources {
        packets: packets.subscribe(),
        queries: queries.subscribe(),
        requests: requests.subscribe(),
        resolved: names.lookups().into_iter().map(|it| (it.endpoint, it.address, it.name)).collect(),
    };
    let tables = hubble_recorder::Tables {
        devices: tables.devices.read.clone(),
        nodes: tables.nodes.read.clone(),
        remote_clusters: tables.remote_clusters.read.clone(),
        identities: tables.identities.read.clone(),
        ips: tables.ips.read.clone(),
        ipcache: tables.ipcache.read.clone(),
        pods: tables.pods.read.clone(),
        endpoints: tables.endpoints.read.clone(),
        frontends: tables.frontends.read.clone(),
        rules: tables.rules.read.clone(),
        policy_map: tables.policy_map.read.clone(),
        host: controllers::host(own, tables),
        alarms: tables.alarms.write.clone(),
    };
    hubble_recorder::start(&process.tasks, config, tables, sources);
}

/// The two cases in which `causeway status` says that the store has failed.
fn store_problem(store: &Store) -> Box<dyn Fn() -> Option<String> + Send + Sync> {
    let (client, quorum, max_errors) = (Arc::clone(&store.client), Arc::clone(&store.quorum), store.max_quorum_errors);
    Box::new(move || {
        let (connection, quorum) = (client.connection_status(), quorum.status());
        if !connection.connected {
            return Some(connection.last_error.unwrap_or_else(|| "not connected yet".to_owned()));
        }
        (quorum.consecutive_errors > max_errors)
            .then(|| format!("no quorum: {}", quorum.last_error.unwrap_or_default()))
    })
}
