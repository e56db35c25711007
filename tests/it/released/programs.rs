//! Runs the BPF programs of a release on this machine. While an agent is stopped, they and their maps replace today's,
//! as if that release had been running.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;

use anyhow::{Context, Result};
use aya::programs::links::{FdLink, PinnedLink};
use aya::programs::tc::SchedClassifierLink;
use aya::programs::{ProgramError, SchedClassifier};
use aya::{Ebpf, EbpfLoader};
use netlink::{Namespace, Netlink};
use nix::time::{ClockId, clock_getres};
use testbed::NodePlan;

use super::maps::Maps;
use super::mesh::{RANGE4_BITS, RANGE6_BITS};

/// The ELF machine type `EM_BPF`.
const BPF: [u8; 2] = 247u16.to_le_bytes();
const DEVICES: [(&str, &str); 2] = [("causeway_vxlan_ingress", "overlay_in"), ("causeway_host_egress", "from_host")];

/// Extracts the BPF object from a binary.
pub(super) fn object(causeway: &Path) -> Vec<u8> {
    let binary = std::fs::read(causeway).unwrap();
    let number = |at: usize, length: usize| {
        binary[at..at + length].iter().rev().fold(0, |number, byte| number << 8 | usize::from(*byte))
    };
    let mut starts =
        binary.windows(20).enumerate().filter(|(_, head)| head.starts_with(b"\x7fELF") && head[18..] == BPF);
    let (start, _) = starts.next().expect("the binary carries an object for BPF");
    // The section header table is at the end of the object.
    let length = number(start + 40, 8) + number(start + 58, 2) * number(start + 60, 2);
    binary[start..start + length].to_vec()
}

/// Replaces the programs and maps of a node by those of a release. The node's agent must be stopped.
pub(super) fn run_again(node: &NodePlan, object: &[u8], maps: &Maps) -> Result<()> {
    let constants = constants(node)?;
    let (pins, links) = (node.bpf_root.join("maps"), node.bpf_root.join("links"));
    for pin in std::fs::read_dir(&pins)? {
        std::fs::remove_file(pin?.path())?;
    }
    let mut object = pin_maps(object, &constants, maps, &pins)?;
    for name in ["overlay_in", "from_host", "lxc_in", "lxc_out"] {
        program(&mut object, name)?.load().with_context(|| format!("load {name} of the release"))?;
    }
    for link in std::fs::read_dir(links)? {
        let path = link?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        // The health endpoint was removed with its agent, and the release had none.
        if name.starts_with("lxc_health") {
            continue;
        }
        let of_pods = if name.ends_with("_ingress") { "lxc_in" } else { "lxc_out" };
        let program_name = DEVICES.iter().find(|(device, _)| *device == name).map_or(of_pods, |(_, program)| program);
        let link = FdLink::from(PinnedLink::from_pin(&path).with_context(|| format!("open {}", path.display()))?);
        // The link stays alive through its pin when this process closes it.
        program(&mut object, program_name)?.attach_to_link(SchedClassifierLink::try_from(link)?)?;
    }
    Ok(())
}

/// Creates the maps of a release's object in a folder, and fills them. Its programs are not loaded yet.
pub(super) fn pin_maps(object: &[u8], constants: &[(&str, Vec<u8>)], maps: &Maps, folder: &Path) -> Result<Ebpf> {
    let mut loader = EbpfLoader::new();
    for (name, value) in constants {
        // An older release has only some of them.
        loader.override_global(name, &value[..], false);
    }
    for pin in maps.0.keys().filter(|pin| !pin.contains('/')) {
        let (name, _) = pin.rsplit_once("_v").context("a pin has its map's name and a version")?;
        loader.map_pin_path(name, folder.join(pin));
    }
    let object = loader.load(object).context("load the release's object")?;
    maps.fill(folder);
    Ok(object)
}

fn program<'a>(object: &'a mut Ebpf, name: &str) -> Result<&'a mut SchedClassifier> {
    let program = object.program_mut(name).with_context(|| format!("the release has no program {name}"))?;
    program.try_into().map_err(|error: ProgramError| error.into())
}

/// Returns the constants that the agents of releases write into its programs: addresses in network byte order,
/// and times in ticks.
fn constants(node: &NodePlan) -> Result<Vec<(&'static str, Vec<u8>)>> {
    let ([vxlan, host, net], addresses) = Namespace::open(&node.netns)?.enter(|| -> netlink::Result<_> {
        let mut netlink = Netlink::open()?;
        let links = [netlink.link("causeway_vxlan")?, netlink.link("causeway_host")?, netlink.link("causeway_net")?];
        let addresses = netlink.addresses(Some(links[1].index))?;
        Ok((links, addresses))
    })??;
    let mut constants = vec![
        ("VXLAN_IFINDEX", vxlan.index.to_ne_bytes().to_vec()),
        ("HOST_IFINDEX", host.index.to_ne_bytes().to_vec()),
        ("NET_IFINDEX", net.index.to_ne_bytes().to_vec()),
        ("HOST_MAC", host.mac.context("causeway_host has no MAC address")?.0.to_vec()),
        // The nodes are those of the cluster with id 1.
        ("FIRST_IDENTITY", (1u32 << 16).to_ne_bytes().to_vec()),
        ("LAST_IDENTITY", ((2u32 << 16) - 1).to_ne_bytes().to_vec()),
        ("USES_TUNNEL", vec![1]),
        ("TUNNEL_PORT", 8472u16.to_ne_bytes().to_vec()),
        ("LOOPBACK4", Ipv4Addr::new(169, 254, 42, 1).octets().to_vec()),
        ("LOOPBACK6", Ipv6Addr::new(0xfd42, 0xa9fe, 0x2a, 0, 0, 0, 0, 1).octets().to_vec()),
        ("DUAL_STACK", vec![1]),
    ];
    for router in addresses.iter().map(|(_, address)| address.addr()) {
        let (names, bits, octets) = match router {
            IpAddr::V4(ip) => (["ROUTER4", "POD_NET4", "POD_MASK4"], RANGE4_BITS, ip.octets().to_vec()),
            IpAddr::V6(ip) if ip.is_unicast_link_local() => continue,
            IpAddr::V6(ip) => (["ROUTER6", "POD_NET6", "POD_MASK6"], RANGE6_BITS, ip.octets().to_vec()),
        };
        // Prefix lengths are multiples of 8.
        let mask: Vec<u8> = (0..octets.len()).map(|at| if at < bits / 8 { 0xff } else { 0 }).collect();
        let network = octets.iter().zip(&mask).map(|(octet, mask)| octet & mask).collect();
        constants.extend(names.into_iter().zip([octets, network, mask]));
    }
    // A conntrack tick has a power of two of jiffies, which is about one second.
    let hz = 1_000_000_000 / clock_getres(ClockId::CLOCK_MONOTONIC_COARSE)?.tv_nsec() as u64;
    let shift = (hz * 14 / 10).ilog2();
    constants.push(("HZ", (hz as u32).to_ne_bytes().to_vec()));
    constants.push(("CT_TICK_SHIFT", shift.to_ne_bytes().to_vec()));
    for (name, secs) in [("CT_TCP", 8000), ("CT_SYN", 60), ("CT_CLOSE", 10), ("CT_ANY", 60), ("CT_REPORT", 5)] {
        constants.push((name, (((secs * hz) >> shift) as u32 + 1).to_ne_bytes().to_vec()));
    }
    Ok(constants)
}
