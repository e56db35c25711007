//! Loads the datapath, and connects it to the tables.

use anyhow::{Context, Result};
use datapath::Datapath;
use datapath::events::{EventReader, Events};
use model::NewDefault;
use netlink::Netlink;
use runtime::Process;
use tokio::sync::watch;
use traffic::Traffic;

use super::Base;
use crate::{Args, controllers, node, optional_features};

/// What other parts need to know of the datapath.
pub(super) struct Kernel {
    pub(super) config: datapath::Config,
    /// For new pods.
    pub(super) congestion_control: Option<String>,
    pub(super) attachment: String,
    pub(super) journal: datapath::Journal,
}

impl Kernel {
    pub(super) fn start(Base { args, own, tables, .. }: Base<'_>, netlink: &mut Netlink) -> Result<(Self, Datapath)> {
        let device = node::underlay(args, netlink)?;
        let mut config = datapath_config(args, own, device.mtu)?;
        let optional_features::Found { congestion_control, notices } = optional_features::apply(args, &mut config);
        let notices = notices.into_iter().chain(args.fast_paths.apply(&mut config, &device));
        notices.for_each(|notice| _ = tables.alarms.write.upsert(notice));
        let datapath = Datapath::start(config.clone()).context("start the datapath")?;
        let (attachment, journal) = (datapath.attachment().to_string(), datapath::Journal::default());
        Ok((Self { config, congestion_control, attachment, journal }, datapath))
    }

    /// Starts the task that writes the tables to the kernel, and those that read packet events and counters from it.
    pub(super) fn drive(
        &self,
        base: Base<'_>,
        datapath: Datapath,
        egress: Option<watch::Receiver<u64>>,
    ) -> Result<(watch::Receiver<datapath::Status>, Events)> {
        let Base { process: Process { tasks, registry, .. }, args, tables, .. } = base;
        let (sender, status) = watch::channel(datapath::Status::default());
        let inputs = datapath::driver::Inputs {
            datapath,
            tables: datapath::Tables {
                endpoints: tables.endpoints.read.clone(),
                ipcache: tables.ipcache.read.clone(),
                policy: tables.policy_map.read.clone(),
                progress: tables.progress.read.clone(),
                frontends: tables.frontends.read.clone(),
            },
            nodes: tables.nodes.read.clone(),
            realized: tables.realized.write.clone(),
            journal: self.journal.clone(),
            egress,
        };
        tasks.spawn("datapath", datapath::driver::run(inputs, sender));
        let events = Events::default();
        events.set_level(args.monitor_aggregation);
        tasks.spawn("datapath-events", EventReader::open(&args.bpf_root, events.clone())?.run());
        registry.register(Box::new(datapath::PacketMetrics::new(&args.bpf_root)?))?;
        Ok((status, events))
    }
}

/// `devices` is that option as it was given.
pub(super) fn attach_traffic(base: Base<'_>, devices: Option<String>, datapath: &Datapath) -> Result<Traffic> {
    let Base { process, args, own, tables, .. } = base;
    let config = traffic::Config {
        options: args.traffic.clone(),
        own: own.clone(),
        devices,
        // No device may let out in the clear what should be encrypted.
        serves_all_devices: args.defaults().have(NewDefault::AllDevices) || datapath.config().encryption.is_some(),
        defaults: args.defaults(),
        has_ipv6_underlay: args.has_ipv6_underlay(),
        has_host_firewall: args.enable_host_firewall,
        has_kubernetes: args.api_server.is_enabled(),
        has_asymmetric_routes: args.encryption.enable_wireguard
            && (args.encryption.encrypt_node || datapath.config().native_routing),
        has_bgp: args.bgp.enable_bgp_control_plane,
        bpf_root: args.bpf_root.clone(),
        state_dir: args.state_dir.clone(),
    };
    let tables = traffic::Tables {
        network: tables.network().follow(&process.tasks, tables.alarms.write.clone())?,
        nodes: tables.nodes.read.clone(),
        node_objects: tables.node_objects.read.clone(),
        identities: tables.identities.read.clone(),
        ips: tables.ips.read.clone(),
        endpoints: tables.endpoints.read.clone(),
        services: tables.services.read.clone(),
        service_exposures: tables.service_exposures.read.clone(),
        frontends: tables.frontends.read.clone(),
        rules: tables.rules.read.clone(),
        traffic_objects: tables.traffic_objects.read.clone(),
        alarms: tables.alarms.write.clone(),
    };
    Ok(Traffic::attach(&process.tasks, config, tables, datapath))
}

fn datapath_config(args: &Args, own: &model::Node, mtu: u32) -> Result<datapath::Config> {
    let mut config = datapath::Config::new(&args.bpf_root);
    config.router_ipv4 = own.cilium_internal_ipv4();
    config.router_ipv6 = own.cilium_internal_ipv6();
    config.pod_cidrs = own.pod_cidrs().collect();
    config.device_mtu = mtu;
    config.tunnel_port = args.tunnel_port();
    config.enable_tcx = args.enable_tcx;
    args.traffic.apply(&mut config);
    args.traffic
        .flows
        .apply(&mut config, nix::sys::sysinfo::sysinfo().context("ask for the size of the memory")?.ram_total());
    args.encryption.apply(&mut config)?;
    config.masquerades_to_nodes = args.defaults().have(NewDefault::SymmetricWaysToNodes);
    config.xdp_selects = args.defaults().have(NewDefault::XdpSelectsBackends);
    config.ipv6_underlay = args.has_ipv6_underlay();
    config.host_firewall = args.enable_host_firewall;
    config.envoy_config = args.gateway.uses_configs();
    config.refuses_envoy_loops = config.envoy_config && args.defaults().have(NewDefault::EnvoyLimitsForNamespaces);
    config.aggregates = controllers::policy_options(args).aggregates;
    config.audit = args.policy_audit_mode;
    config.lb_max = controllers::service_sizes(args).entries.try_into()?;
    config.policy_max = args.bpf_policy_map_max;
    config.ipcache_max = controllers::ipcache_sizes(args).addresses.try_into()?;
    Ok(config)
}
