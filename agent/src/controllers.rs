//! Starts the agent's controllers, which compute the desired state from the known state.

use std::path::PathBuf;
use std::time::Duration;

use model::{ClusterIdLayout, Families, NewDefault, Node};
use runtime::Tasks;
use tables::Endpoint;

use crate::database::Tables;
use crate::local_addresses::LocalAddresses;
use crate::{Args, snapshots};

/// Longest wait for a store that does not answer, before Services get their backends without it.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts the controllers. They read tables and write tables.
pub(crate) fn start(
    tasks: &Tasks,
    args: &Args,
    own: &Node,
    tables: &Tables,
    source: k8s::Source,
    addresses: LocalAddresses,
    proxy: Option<policy::Proxy>,
) {
    let families = Families { ipv4: own.ipv4_alloc_cidr.is_some(), ipv6: own.ipv6_alloc_cidr.is_some() };
    read_objects(tasks, args, families, tables, source);
    balance_services(tasks, args, own, tables, &addresses);
    resolve_policy(tasks, args, own, families, tables, addresses, proxy);
}

fn read_objects(tasks: &Tasks, args: &Args, families: Families, tables: &Tables, source: k8s::Source) {
    let parse = k8s::ParseOptions {
        cluster: args.own.name.to_string().into(),
        default_local_cluster: args.policy_default_local_cluster,
        families,
        derive_services: true,
        serves_outside: args.traffic.kube_proxy_replacement || args.api_server.is_enabled(),
        policy: args.policy,
        gateway: Some(args.gateway.clone()),
        defaults: args.defaults(),
    };
    let objects = k8s::Tables {
        nodes: tables.node_objects.write.clone(),
        ip_pools: tables.ip_pools.write.clone(),
        traffic_objects: tables.traffic_objects.write.clone(),
        routing_objects: tables.routing_objects.write.clone(),
        pods: tables.pods.write.clone(),
        namespaces: tables.namespaces.write.clone(),
        services: tables.services.write.clone(),
        backends: tables.backends.write.clone(),
        rules: tables.rules.write.clone(),
        refused_policies: tables.refused_policies.write.clone(),
        verdicts: None,
        // Only the operator and the clustermesh API server use these objects.
        mesh_objects: statedb::table().0,
        alarms: tables.alarms.write.clone(),
    };
    let applied = k8s::Applied {
        rows: tables.applied_objects.read.clone(),
        kept: tables.kept_objects.write.clone(),
        copy: Some(args.lib_dir.join(k8s::APPLIED_COPY)),
        // An agent that has run before starts from its copy, also while the store is down.
        waits: !snapshots::exist(&snapshots::folder(args)),
    };
    tasks.spawn("k8s", k8s::run(objects, source, Some(applied), parse));
}

fn balance_services(tasks: &Tasks, args: &Args, own: &Node, tables: &Tables, addresses: &LocalAddresses) {
    let backends = loadbalancer::BackendInputs {
        services: tables.services.read.clone(),
        ips: tables.ips.read.clone(),
        identities: tables.identities.read.clone(),
        backends: tables.backends.write.clone(),
        cluster: args.own.name.clone(),
        store_timeout: Some(STORE_TIMEOUT),
    };
    tasks.spawn("selector-backends", loadbalancer::run_selector_backends(backends));
    let (present, left) = statedb::table();
    let backends = loadbalancer::PresentInputs {
        backends: tables.backends.read.clone(),
        departed: tables.departed.read.clone(),
        present,
    };
    tasks.spawn("present-backends", loadbalancer::run_present(backends));
    let own_node = || loadbalancer::OwnNode {
        follows_topology: args.enable_service_topology,
        floating_ips: addresses.floating.clone(),
        port_ranges: args.traffic.nodeport_addresses.clone(),
        serves_outside: args.traffic.kube_proxy_replacement,
        serves_cluster_ips: args.traffic.bpf_lb_external_clusterip,
        serves_host_ports: args.traffic.serves_host_ports(),
        balancing: args.traffic.balancing.get(),
        defaults: args.defaults(),
        nodes: tables.nodes.read.clone(),
        key: (own.cluster.clone(), own.name.clone()),
    };
    if args.gateway.uses_configs() {
        let for_envoy = loadbalancer::EnvoyInputs {
            configs: tables.routing_objects.read.clone(),
            services: tables.services.read.clone(),
            backends: left.clone(),
            remote: tables.global_services.read.clone(),
            remote_slices: tables.remote_slices.read.clone(),
            own_node: own_node(),
            chosen: tables.envoy_backends.write.clone(),
        };
        tasks.spawn("envoy-backends", loadbalancer::run_envoy_backends(for_envoy));
    }
    let frontends = loadbalancer::FrontendInputs {
        listeners: tables.service_listeners.read.clone(),
        redirects: args.traffic.enable_local_redirect_policy.then(|| loadbalancer::RedirectInputs {
            objects: tables.traffic_objects.read.clone(),
            pods: tables.pods.read.clone(),
            allowed: args.traffic.lrp_address_matcher_cidrs.clone(),
        }),
        linger: args.bgp.linger(),
        services: tables.services.read.clone(),
        addresses: tables.service_addresses.read.clone(),
        exposures: tables.service_exposures.read.clone(),
        endpoints: tables.endpoints.read.clone(),
        backends: left,
        remote: tables.global_services.read.clone(),
        remote_slices: tables.remote_slices.read.clone(),
        frontends: tables.frontends.write.clone(),
        alarms: tables.alarms.write.clone(),
        sizes: service_sizes(args),
        precedence: args.lib_dir.join("service-precedence.snap"),
        own_node: Some(own_node()),
    };
    tasks.spawn("frontends", loadbalancer::run_frontends(frontends));
}

/// Starts the identities of address ranges, the policy maps and the ipcache.
fn resolve_policy(
    tasks: &Tasks,
    args: &Args,
    own: &Node,
    families: Families,
    tables: &Tables,
    addresses: LocalAddresses,
    proxy: Option<policy::Proxy>,
) {
    let further = addresses.all;
    let ranges = identity_allocator::LocalInputs {
        rules: tables.rules.read.clone(),
        names: tables.fqdn_addresses.read.clone(),
        nodes: tables.nodes.read.clone(),
        backends: tables.backends.read.clone(),
        further: further.clone(),
        identities: tables.identities.write.clone(),
        cidrs: tables.cidr_identities.write.clone(),
        own: (own.cluster.clone(), own.name.clone()),
        families,
        file: args.lib_dir.join("cidr-identities.snap"),
    };
    // Start this before the tasks that wait for complete tables: it reads its rows from disk at once.
    tasks.spawn("cidr-identities", identity_allocator::run_local(ranges));
    let inputs = policy::Inputs {
        rules: tables.rules.read.clone(),
        identities: tables.identities.read.clone(),
        endpoints: tables.endpoints.read.clone(),
        ipcache: tables.ipcache.read.clone(),
        ips: tables.ips.read.clone(),
        map: tables.policy_map.write.clone(),
        progress: tables.progress.write.clone(),
        selectors: tables.selectors.write.clone(),
        host: args.enable_host_firewall.then(|| host(own, tables)),
        has_ingress: args.gateway.uses_configs(),
        proxy,
        mesh_sync: args.clustermesh_sync_timeout,
    };
    tasks.spawn("policy", policy::run(inputs, policy_options(args)));
    let claims = ipcache::Inputs {
        endpoints: tables.endpoints.read.clone(),
        nodes: tables.nodes.read.clone(),
        ips: tables.ips.read.clone(),
        cidrs: tables.cidr_identities.read.clone(),
        identities: tables.identities.read.clone(),
        progress: tables.progress.read.clone(),
        ipcache: tables.ipcache.write.clone(),
        sizes: ipcache_sizes(args),
        alarms: tables.alarms.write.clone(),
        own: ipcache::Own {
            cluster: own.cluster.clone(),
            name: own.name.clone(),
            ips: own.addresses.iter().map(|address| address.ip).collect(),
            ipv6_underlay: args.has_ipv6_underlay(),
            dual_stack: families.ipv4 && families.ipv6,
            tunnels_to: tunnels_to(args),
            floating: args.encryption.floating_cover(args.defaults(), args.traffic.routing.is_native()),
        },
        further,
    };
    tasks.spawn("ipcache", ipcache::run(claims));
}

fn tunnels_to(args: &Args) -> ipcache::TunnelsTo {
    // Only the tunnel is encrypted, and no node of 0.2.0 encrypts.
    if matches!(args.encryption.kind(), Ok(Some(_))) {
        ipcache::TunnelsTo::All
    } else if args.defaults().have(NewDefault::PublishedAbilitiesOnly) {
        ipcache::TunnelsTo::Able
    } else if args.defaults().have(NewDefault::SymmetricWaysToNodes) {
        ipcache::TunnelsTo::All
    } else {
        ipcache::TunnelsTo::None
    }
}

/// The kernel allocates these rows as they are needed, so smaller maps would save next to nothing.
pub(crate) fn service_sizes(args: &Args) -> loadbalancer::MapSizes {
    let entries = args.bpf_lb_map_max.max(datapath::MapId::Services4.spec().max_entries) as usize;
    loadbalancer::MapSizes { entries, maglev: datapath::MAGLEV_ENTRIES }
}

/// How many rows of the ipcache the kernel holds.
pub(crate) fn ipcache_sizes(args: &Args) -> ipcache::MapSizes {
    let rows = |map: datapath::MapId| map.spec().max_entries as usize;
    let addresses = match args.own.layout {
        // Room for 511 clusters with 1,000 pods and 100 nodes each.
        ClusterIdLayout::Max511 => 1 << 20,
        ClusterIdLayout::Max255 => rows(datapath::MapId::Ipcache4),
    };
    ipcache::MapSizes { addresses, ranges: rows(datapath::MapId::IpcacheLpm4) }
}

/// This node, as selectors see it.
pub(crate) fn host(own: &Node, tables: &Tables) -> policy::Host {
    policy::Host { name: own.name.clone(), objects: tables.node_objects.read.clone() }
}

/// Returns the options for computing and explaining policy.
pub(crate) fn policy_options(args: &Args) -> policy::Options {
    let limits = match args.defaults().have(NewDefault::LimitsForLargePolicies) {
        true => policy::Limits::default(),
        false => policy::Limits::NONE,
    };
    policy::Options {
        enable: args.enable_policy,
        http: if args.policy.enable_l7_proxy { policy::HttpRules::Proxied } else { policy::HttpRules::Closed },
        allow_localhost: args.allow_localhost != "policy",
        limits: policy::Limits { rows: args.bpf_policy_map_max, ..limits },
        ..policy::Options::new(args.own.name.as_str(), model::Aggregates::new(args.own.layout, args.own.id))
    }
}

/// Starts the lifecycle of endpoints, with those of an earlier run. Returns the handle for the API.
pub(crate) fn endpoints(
    tasks: &Tasks,
    args: &Args,
    tables: &Tables,
    folder: PathBuf,
    rows: Vec<Endpoint>,
) -> endpoint::Manager {
    let (manager, driver) = endpoint::Manager::new();
    let inputs = endpoint::Tables {
        pods: tables.pods.read.clone(),
        namespaces: tables.namespaces.read.clone(),
        grants: tables.grants.read.clone(),
        realized: tables.realized.read.clone(),
        endpoints: tables.endpoints.write.clone(),
        requests: tables.requests.write.clone(),
    };
    let restored = endpoint::Restored { rows, announced: tables.endpoints.write.announce("restored") };
    let labelling = endpoint::Labelling {
        requires_objects: args.api_server.is_enabled(),
        cluster: args.own.name.clone(),
        filter: args.labels.clone(),
        fixed: args.fixed_identity_mapping.clone(),
    };
    tasks.spawn("endpoints", endpoint::run(driver, inputs, labelling, folder, restored));
    manager
}
