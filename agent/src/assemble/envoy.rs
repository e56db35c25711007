//! Connects the node's Envoy to policy, to CiliumEnvoyConfigs, to Secrets and to Hubble.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener};
use std::sync::Arc;

use anyhow::{Context, Result};
use envoy::{Folder, Provider};
use model::{Families, HttpEvent};
use tokio::sync::{broadcast, watch};

use super::Base;
use crate::local_addresses::LocalAddresses;
use crate::{api_server, controllers};

/// Requests that Hubble may lag behind. Envoy reports a tenth of a second at once.
const BACKLOG: usize = 8192;

/// What policy needs, the requests that Envoy reports, and its task. That must start after the sources of its tables.
type Prepared<Task> = (Option<policy::Proxy>, broadcast::Sender<Arc<HttpEvent>>, Option<Task>);

pub(super) fn prepare(
    base: Base<'_>,
    objects: &k8s::Source,
    addresses: &LocalAddresses,
) -> Result<Prepared<impl Future<Output = ()> + Send + use<>>> {
    let Base { process, args, own, tables, .. } = base;
    let (tasks, folder) = (&process.tasks, Folder::beside(&args.socket_path));
    let provider = args.envoy.provider().filter(|_| args.policy.enable_l7_proxy);
    let events = broadcast::Sender::new(if provider.is_some() { BACKLOG } else { 1 });
    let Some(provider) = provider else {
        if !args.envoy.external_envoy_proxy {
            tasks.spawn_finite("envoy-stop", async move { _ = envoy::admin::stop(&folder).await });
        }
        return Ok((None, events, None));
    };
    let socket = folder.xds();
    let listener = api_server::bind(&socket).with_context(|| format!("listen for Envoy at {}", socket.display()))?;
    let (serving, streams) = envoy::serve(listener, events.clone());
    tasks.spawn("envoy-server", serving);
    let ((wanted_secrets, wanted), (secrets_writer, secrets)) = (watch::channel([].into()), statedb::table());
    tasks.spawn("secrets", k8s::follow_secrets(objects.clone(), wanted, secrets_writer));
    let settings = envoy::Settings {
        families: Families { ipv4: own.ipv4_alloc_cidr.is_some(), ipv6: own.ipv6_alloc_cidr.is_some() },
        marks: datapath::proxy::marks,
        upstream_marks: datapath::proxy::UPSTREAM_MARKS,
        folder: folder.clone(),
        secret_copies: objects.connection().map(|_| args.gateway.secret_copies()).unwrap_or_default(),
        normalizes_paths: args.envoy.http_normalize_path,
        audit: args.policy_audit_mode,
        logs: args.hubble.enable_hubble,
        metrics_port: args.envoy.proxy_prometheus_port,
        namespace_limit: args.envoy.namespace_limit(args.defaults()),
    };
    let (listeners, alarms, (answered, heard)) = (&tables.policy_listeners, &tables.alarms.write, watch::channel(0));
    let restored = datapath::proxy::listener_ports(&args.bpf_root).context("read the ports of Envoy's listeners")?;
    let proxy = policy::Proxy {
        ports: policy::Listeners::new(datapath::proxy::LISTENER_PORTS, restored, settings.namespace_limit),
        is_free,
        announced: Some(listeners.write.announce("policy")),
        listeners: listeners.write.clone(),
        answered: heard,
        alarms: alarms.clone(),
        raised: BTreeSet::new(),
    };
    let configs = args.gateway.uses_configs().then(|| envoy::ConfigInputs {
        objects: tables.routing_objects.read.clone(),
        backends: tables.envoy_backends.read.clone(),
        nodes: tables.nodes.read.clone(),
        own: (own.cluster.clone(), own.name.clone()),
        labels: |node| policy::host_labels(&node.name, &node.labels),
        addresses: addresses.all.clone(),
        policy: tables.policy_map.read.clone(),
        aggregates: controllers::policy_options(args).aggregates,
        ports: envoy::Ports::open(datapath::proxy::CONFIG_PORTS, is_free, args.state_dir.join("envoy-ports.snap")),
        redirects: tables.service_listeners.write.clone(),
    });
    let (is_needed, need) = watch::channel(false);
    let inputs = envoy::Inputs {
        listeners: listeners.read.clone(),
        configs,
        is_needed,
        secrets,
        wanted_secrets,
        answered,
        alarms: alarms.clone(),
        settings,
    };
    if let Provider::Agent(program) = provider {
        tasks.spawn("envoy-process", envoy::supervise(program, folder, need));
    }
    Ok((Some(proxy), events, Some(envoy::run(inputs, streams))))
}

fn is_free(port: u16) -> bool {
    let is_taken =
        |bound: std::io::Result<TcpListener>| bound.is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse);
    model::node_service_at(port).is_none()
        && !is_taken(TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)))
        && !is_taken(TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)))
}

#[cfg(test)]
mod tests {
    /// Regression: a kubelet that was down did not get its port back.
    #[test]
    fn the_ports_of_the_nodes_services_are_never_free() {
        assert!(![10248, 10250, 10256, 12379].into_iter().any(super::is_free));
    }
}
