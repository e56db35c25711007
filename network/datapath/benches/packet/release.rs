//! The program for pods of an earlier release, on the tables of a node of today. It has its own maps of flows.

use crate::fixture::Node;
use aya::{EbpfLoader, programs::SchedClassifier};
use ebpf_abi::{MapKind, maps};
use std::{
    net::{Ipv4Addr, Ipv6Addr},
    os::fd::{AsFd, OwnedFd},
    path::Path,
};

pub(crate) fn load(object: &Path, node: &Node) -> OwnedFd {
    let (config, tunnel) = (node.datapath.config(), node.datapath.devices().vxlan);
    let ipv4 = [("POD_NET4", "10.1.0.0"), ("POD_MASK4", "255.255.255.0"), ("ROUTER4", "10.1.0.1")];
    let ipv6 = [("POD_NET6", "fd01::"), ("POD_MASK6", "ffff:ffff:ffff:ffff::"), ("ROUTER6", "fd01::1")];
    let ipv4 = ipv4.map(|(name, ip)| (name, ip.parse::<Ipv4Addr>().unwrap().octets().to_vec()));
    let ipv6 = ipv6.map(|(name, ip)| (name, ip.parse::<Ipv6Addr>().unwrap().octets().to_vec()));
    let shift = ebpf_abi::tick_shift(datapath::conntrack::hz().unwrap());
    let mut loader = EbpfLoader::new();
    loader.override_global("VXLAN_IFINDEX", &tunnel, true).override_global("CT_TICK_SHIFT", &shift, true);
    for (name, bytes) in ipv4.iter().chain(&ipv6) {
        loader.override_global(name, bytes.as_slice(), true);
    }
    for spec in maps::ALL.iter().filter(|spec| spec.kind != MapKind::LruHash && spec.pin.ends_with("_v1")) {
        loader.map_pin_path(spec.name, config.bpf_root.join("maps").join(spec.pin));
    }
    let mut object = loader.load_file(object).unwrap();
    let program: &mut SchedClassifier = object.program_mut("lxc_in").unwrap().try_into().unwrap();
    program.load().unwrap();
    program.fd().unwrap().as_fd().try_clone_to_owned().unwrap()
}
