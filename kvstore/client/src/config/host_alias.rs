//! `cilium-host-aliases`: Cilium's addition to etcd's file, for clusters whose names are in no DNS.

use std::{collections::BTreeSet, net::IpAddr};

use serde::Deserialize;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HostAlias {
    pub hostname: String,
    pub ips: Vec<IpAddr>,
}

/// What is wrong with them.
pub(super) fn check(aliases: &[HostAlias]) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for HostAlias { hostname, ips } in aliases {
        if hostname.is_empty() {
            return Err("one of them has no hostname".to_owned());
        }
        if ips.is_empty() {
            return Err(format!("{hostname} has no ips"));
        }
        if !seen.insert(hostname) {
            return Err(format!("{hostname} is listed twice: give all its ips in one entry"));
        }
    }
    Ok(())
}
