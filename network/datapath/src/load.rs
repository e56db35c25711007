//! Loads the programs into the kernel and pins their maps.

use crate::version;
use crate::{
    Acceleration, Config, Encryption, Error,
    addr::{addr4, addr6},
    config::{HOST_ALIAS4, HOST_ALIAS6},
    conntrack,
    devices::Devices,
    kernel::pinned::PodPrograms,
    old_conntrack::{self, OldConntrack},
    parameters, pins, socket_lb, sys,
};
use aya::{Ebpf, EbpfLoader, programs::Program as Loadable};
use ebpf_abi::{ConfigCell, MapKind, MapSpec, Plain, maps, tick_shift, ticks};
use std::{
    fs, io,
    os::fd::{AsFd, OwnedFd},
    path::Path,
    sync::Arc,
    time::Duration,
};

const ETHERNET_HEADER: u32 = 14;

/// Descriptors of the loaded programs.
#[derive(Clone)]
pub(crate) struct Programs {
    pub(crate) pod: PodPrograms,
    pub(crate) overlay_in: Arc<OwnedFd>,
    pub(crate) from_host: Arc<OwnedFd>,
    pub(crate) to_proxy: Arc<OwnedFd>,
    /// These are loaded only if the configuration needs them.
    pub(crate) overlay_out: Option<Arc<OwnedFd>>,
    pub(crate) uplink: Option<[Arc<OwnedFd>; 2]>,
    pub(crate) xdp: Option<Arc<OwnedFd>>,
    pub(crate) sockets: Option<Vec<Arc<OwnedFd>>>,
}

/// What loading a program cost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cost {
    pub program: &'static str,
    pub verified_instructions: u32,
    /// CPU time, which does not depend on what else the machine does.
    pub duration: Duration,
}

/// Loads the programs and pins the maps; attaches nothing.
pub(crate) fn load(config: &Config, devices: Devices) -> Result<(Programs, Vec<Cost>), Error> {
    let mut object = object(config, devices, ETHERNET_HEADER)?;
    let mut costs = Vec::new();
    let mut program = |name| load_program(&mut object, name, &mut costs);
    let programs = Programs {
        pod: PodPrograms { ingress: program("lxc_in")?, egress: program("lxc_out")? },
        overlay_in: program("overlay_in")?,
        from_host: program("from_host")?,
        to_proxy: program("to_proxy")?,
        overlay_out: config.bandwidth_manager.then(|| program("overlay_out")).transpose()?,
        uplink: if config.uses_uplinks() { Some([program("netdev_in")?, program("netdev_out")?]) } else { None },
        // Kernels before 5.18 refuse the first.
        xdp: (config.acceleration != Acceleration::Disabled)
            .then(|| program("xdp_in_pieces").or_else(|_| program("xdp_in")))
            .transpose()?,
        sockets: config
            .balances_sockets()
            .then(|| socket_lb::PROGRAMS.iter().map(|(name, _)| program(name)).collect())
            .transpose()?,
    };
    Ok((programs, costs))
}

/// Loads the two programs of the node's devices once more, for devices whose packets begin with the IP header.
pub(crate) fn load_without_ethernet(config: &Config, devices: Devices) -> Result<[Arc<OwnedFd>; 2], Error> {
    let mut object = object(config, devices, 0)?;
    let mut program = |name| load_program(&mut object, name, &mut Vec::new());
    Ok([program("netdev_in")?, program("netdev_out")?])
}

/// The object with its globals set and its maps pinned.
fn object(config: &Config, devices: Devices, link_header: u32) -> Result<Ebpf, Error> {
    let router4 = config.router_ipv4.map_or(0, addr4);
    let router6 = config.router_ipv6.map_or([0; 4], addr6);
    let loopback4 = addr4(config.loopback_ipv4);
    let loopback6 = addr6(config.loopback_ipv6);
    let (alias4, alias6) = (addr4(HOST_ALIAS4), addr6(HOST_ALIAS6));
    let (pod_net4, pod_mask4) = config.pod_cidr4().map_or((0, 0), |(net, mask)| (addr4(net), addr4(mask)));
    let (pod_net6, pod_mask6) = config.pod_cidr6().map_or(([0; 4], [0; 4]), |(net, mask)| (addr6(net), addr6(mask)));
    let hz = conntrack::hz().map_err(Error::Clock)?;
    let shift = tick_shift(hz);
    let life = |secs| ticks(secs, hz);
    let times = &config.timeouts;
    let (tcp, syn, close) = (life(times.tcp_secs), life(times.syn_secs), life(times.close_secs));
    let (any, report) = (life(times.any_secs), life(times.report_secs));
    let (service_tcp, service_any) = (life(times.service_tcp_secs), life(times.service_any_secs));
    let hz = hz as u32;
    let netns = if config.balances_sockets() { sys::netns_cookie(&config.cgroup_root).unwrap_or(0) } else { 0 };
    let clear_ports = config.clear_ports.map(u16::to_be);
    let (cache_sets, source_ports) =
        (config.flow_cache_sets(), parameters::tunnel_source_ports(config.geneve).map_err(Error::Sysctl)?);
    let mut loader = EbpfLoader::new();
    loader
        .override_global("LINK_HEADER", &link_header, true)
        .override_global("VXLAN_IFINDEX", &devices.vxlan, true)
        .override_global("HOST_IFINDEX", &devices.host, true)
        .override_global("NET_IFINDEX", &devices.net, true)
        .override_global("HOST_MAC", &devices.host_mac, true)
        .override_global("HOST_ALIAS4", &alias4, true)
        .override_global("HOST_ALIAS6", &alias6, true)
        .override_global("MAGLEV_SIZE", &config.maglev_size, true)
        .override_global("TUNNEL_PORT", &config.tunnel_port, true)
        .override_global("TUNNEL_SOURCE_PORTS", &source_ports, true)
        .override_global("FLOW_CACHE_SETS", &cache_sets, true)
        .override_global("CLEAR_PORTS", &clear_ports, true)
        .override_global("ROUTER4", &router4, true)
        .override_global("ROUTER6", &router6, true)
        .override_global("POD_NET4", &pod_net4, true)
        .override_global("POD_MASK4", &pod_mask4, true)
        .override_global("POD_NET6", &pod_net6, true)
        .override_global("POD_MASK6", &pod_mask6, true)
        .override_global("LOOPBACK4", &loopback4, true)
        .override_global("LOOPBACK6", &loopback6, true)
        .override_global("FIRST_IDENTITY", &config.aggregates.first, true)
        .override_global("LAST_IDENTITY", &config.aggregates.last, true)
        .override_global("HZ", &hz, true)
        .override_global("NETNS_COOKIE", &netns, true)
        .override_global("CT_TICK_SHIFT", &shift, true)
        .override_global("CT_TCP", &tcp, true)
        .override_global("CT_SYN", &syn, true)
        .override_global("CT_CLOSE", &close, true)
        .override_global("CT_ANY", &any, true)
        .override_global("CT_SERVICE_TCP", &service_tcp, true)
        .override_global("CT_SERVICE_ANY", &service_any, true)
        .override_global("CT_REPORT", &report, true);
    for (name, is_on) in switches(config) {
        loader.override_global(name, if is_on { &1u8 } else { &0 }, true);
    }
    for spec in version::all_maps() {
        loader.map_pin_path(spec.name, pins::map(&config.bpf_root, spec));
        loader.map_max_entries(spec.name, max_entries(config, spec));
    }
    ensure_policy(&config.bpf_root)?;
    loader.load(version::object()).map_err(|source| Error::Object(Box::new(source)))
}

/// The globals that turn a part of the programs on.
fn switches(config: &Config) -> [(&'static str, bool); 29] {
    [
        ("DUAL_STACK", config.dual_stack()),
        ("AUDIT", config.audit),
        ("ANNOUNCES", config.announces),
        ("REJECT", config.rejects_without_backend),
        ("REJECT_DENIED", config.rejects_denied),
        ("CHECKS_SOURCE", config.checks_source),
        ("MARKS_IDENTITY", config.marks_identity),
        ("SERVES_OUTSIDE", config.serves_outside()),
        ("REPLACES_KUBE_PROXY", config.replaces_kube_proxy),
        ("MASQUERADE4", config.masquerade.ipv4),
        ("MASQUERADE6", config.masquerade.ipv6),
        ("MASQUERADES_TO_NODES", config.masquerades_to_nodes),
        ("XDP_SELECTS", config.xdp_selects),
        ("NATIVE_ROUTING", config.native_routing),
        ("USES_TUNNEL", config.uses_tunnel()),
        ("DIRECT_RETURN", config.direct_return),
        ("EGRESS_GATEWAY", config.egress_gateway),
        ("HOST_FIREWALL", config.host_firewall),
        ("ENVOY_CONFIG", config.envoy_config),
        ("REFUSES_ENVOY_LOOPS", config.refuses_envoy_loops),
        ("BANDWIDTH", config.bandwidth_manager),
        ("ENCAPSULATES", config.encapsulates),
        ("HOST_ROUTING", config.host_routing),
        ("BALANCES_POD_SOCKETS", config.balances_pod_sockets),
        ("GENEVE", config.geneve),
        ("GENEVE_OPTION", config.geneve_option),
        ("ENCRYPTS", config.encryption.is_some()),
        ("WIREGUARD", config.encryption == Some(Encryption::Wireguard)),
        ("IPSEC", config.encryption == Some(Encryption::Ipsec)),
    ]
}

pub(crate) fn set_cell(root: &Path, cell: ConfigCell, value: u64) -> Result<(), Error> {
    let path = pins::map(root, &maps::CONFIG);
    sys::object_get(&path)
        .and_then(|map| sys::update_elem(&map, (cell as u32).as_bytes(), value.as_bytes()))
        .map_err(|source| Error::CheckPin { path, source })
}

/// Makes the map of policy sets before the loader does, which finds it at its pin.
///
/// The loader describes the sets in it by BTF. Linux 5.15 to 6.1 then refuse sets without BTF, such as ours: they take "has
/// no timer" and "has no BTF" for different kinds of value.
fn ensure_policy(root: &Path) -> Result<(), Error> {
    let (path, outer, set) = (pins::map(root, &maps::POLICY), &maps::POLICY, &maps::POLICY_SET);
    if path.exists() {
        return Ok(());
    }
    let made = sys::create_map(set.kind as u32, set.key, set.value, set.max_entries, set.flags)
        .and_then(|inner| sys::create_hash_of_maps(outer.name, outer.max_entries, inner))
        .and_then(|map| sys::object_pin(&map, &path));
    made.map_err(|source| Error::CreateMap { path, source })
}

fn load_program(object: &mut Ebpf, name: &'static str, costs: &mut Vec<Cost>) -> Result<Arc<OwnedFd>, Error> {
    let program = object.program_mut(name).ok_or(Error::NoProgram(name))?;
    let failed = |source| Error::Program { name, source: Box::new(source) };
    let (loaded, duration) = runtime::with_cpu_time(|| match program {
        Loadable::SchedClassifier(program) => program.load().map_err(failed),
        Loadable::Xdp(program) => program.load().map_err(failed),
        Loadable::CgroupSockAddr(program) => program.load().map_err(failed),
        _ => Err(Error::NoProgram(name)),
    });
    loaded?;
    let info = program.info().map_err(failed)?;
    let verified_instructions = info.verified_instruction_count().unwrap_or_default();
    costs.push(Cost { program: name, verified_instructions, duration });
    let fd = program.fd().map_err(failed)?.as_fd().try_clone_to_owned();
    fd.map(Arc::new).map_err(|source| Error::Attach { interface: name.to_owned(), source })
}

/// The directories below the root.
pub(crate) fn prepare(root: &Path) -> Result<(), Error> {
    let made = sys::ensure_bpffs(root)
        .and_then(|()| fs::create_dir_all(pins::maps(root)))
        .and_then(|()| fs::create_dir_all(pins::links(root)));
    made.map_err(|source| Error::PinDirectory { path: root.to_owned(), source })
}

/// The free entries that each CPU takes from an LRU map at once are 128. A map that is too small for them evicts entries
/// that are in use long before it is full.
const LRU_ENTRIES_PER_CPU: u32 = 256;

fn max_entries(config: &Config, spec: &MapSpec) -> u32 {
    // Without translation at the node's devices, NAT is only for what kube-proxy sends into the tunnel.
    let nat = config.flows.nat.div_ceil(if config.translates() { 1 } else { 8 });
    let wanted = match spec.name {
        // The kernel allocates all rows of these at once.
        "nat4" | "nat_any4" | "flow_cache4" if config.router_ipv4.is_none() => return 1,
        "nat6" | "nat_any6" | "flow_cache6" if config.router_ipv6.is_none() => return 1,
        "sockets" if !config.balances_sockets() => return 1,
        "gateway_flows" if !config.egress_gateway => return 1,
        "flow_cache4" | "flow_cache6" => config.flow_cache_sets().max(1),
        "ct4" | "ct6" => config.flows.tcp,
        "ct_any4" | "ct_any6" => config.flows.any,
        "nat4" | "nat6" => nat,
        "nat_any4" | "nat_any6" => nat.div_ceil(2),
        "ipcache4" | "ipcache6" => config.ipcache_max,
        name if crate::MapId::OF_SERVICES.iter().any(|map| map.spec().name == name) => config.lb_max,
        _ => spec.max_entries,
    };
    let cpus = || aya::util::online_cpus().map_or(1, |cpus| cpus.len() as u32);
    if spec.kind == MapKind::LruHash { wanted.max(LRU_ENTRIES_PER_CPU * cpus()) } else { wanted }
}

/// Removes pins that this program version cannot use: a map reused with another layout would be
/// read wrongly, and the loader does not look. Old programs keep the old map until they are replaced.
///
/// Maps of flows are kept open instead, so that their flows can be copied: no table could fill them again.
pub(crate) fn remove_unusable_pins(
    config: &Config,
    old_conntrack_maps: &mut Vec<OldConntrack>,
) -> Result<Vec<&'static str>, Error> {
    let mut dropped = Vec::new();
    for spec in version::all_maps() {
        let path = pins::map(&config.bpf_root, spec);
        let failed = |source| Error::CheckPin { path: path.clone(), source };
        let (map, info) = match sys::object_get(&path) {
            Ok(map) => {
                let info = sys::map_info(&map).map_err(failed)?;
                (map, info)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(failed(error)),
        };
        let found = (info.kind, info.key, info.value, info.max_entries, info.flags);
        let wanted = (spec.kind as u32, spec.key, spec.value, max_entries(config, spec), spec.flags);
        if found != wanted {
            let shown = |(kind, key, value, entries, flags): (u32, u32, u32, u32, u32)| {
                format!("kind {kind}, {key} bytes to {value}, {entries} entries, flags {flags:#x}")
            };
            let (found, wanted) = (shown(found), shown(wanted));
            tracing::warn!(
                map = spec.name,
                found,
                wanted,
                "pinned map has another layout: it is replaced by a new one"
            );
            fs::remove_file(&path).map_err(failed)?;
            if old_conntrack::is_conntrack(spec) {
                old_conntrack_maps.extend(OldConntrack::new(spec, map, None).map_err(failed)?);
            } else if spec.kind != MapKind::LruHash {
                // Tables fill it, and the programs wait for that.
                dropped.push(spec.name);
            }
        }
    }
    Ok(dropped)
}
