//! Gives the encryption what it must know of the node.

use anyhow::{Context, Result};
use encryption::Encryption;
use model::{AddressKind, Prefix};

use super::Base;

pub(super) fn prepare(base: Base<'_>, datapath: &datapath::Config) -> Result<Option<Encryption>> {
    let Base { args, own, .. } = base;
    let config = encryption::Config {
        options: args.encryption.clone(),
        own: own.clone(),
        datapath: datapath.clone(),
        pools: pools(base),
        state_dir: args.state_dir.clone(),
        lib_dir: args.lib_dir.clone(),
    };
    Encryption::prepare(config).context("set up encryption")
}

/// The ranges from which the operator serves this cluster. One that holds the node's own address is not only for pods.
fn pools(Base { args, own, .. }: Base<'_>) -> Vec<Prefix> {
    let mut pools = [&args.encryption.cluster_pool_ipv4_cidr[..], &args.encryption.cluster_pool_ipv6_cidr].concat();
    pools.retain(|pool| !own.ips(AddressKind::InternalIp).any(|ip| pool.contains(ip)));
    pools
}
