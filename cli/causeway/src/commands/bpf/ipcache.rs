//! The ipcache map: addresses with identities.

use std::net::IpAddr;

use anyhow::{Context, Result};
use cli_support::output::Output;
use datapath::dump;
use model::Prefix;
use serde::Serialize;

#[derive(clap::Subcommand)]
pub(super) enum Ipcache {
    /// List all entries
    List,
    /// Show the entry that applies to an address: the one with the longest matching prefix
    Get {
        /// IP address
        ip: IpAddr,
    },
    /// Show the entry of exactly this prefix
    Match {
        /// IP prefix in CIDR notation
        prefix: Prefix,
    },
}

pub(super) fn run(output: Output, command: &Ipcache, mut rows: Vec<dump::IpcacheDump>) -> Result<()> {
    let found = match command {
        Ipcache::List => return show(output, rows),
        Ipcache::Get { ip } => longest(rows, *ip)
            .with_context(|| format!("no prefix contains {ip}: it is outside the cluster (identity world)"))?,
        Ipcache::Match { prefix } => {
            rows.retain(|row| row.prefix == *prefix);
            rows.pop()
                .with_context(|| format!("there is no entry for {prefix}; `causeway bpf ipcache list` shows all"))?
        }
    };
    show(output, vec![found])
}

fn longest(rows: Vec<dump::IpcacheDump>, ip: IpAddr) -> Option<dump::IpcacheDump> {
    rows.into_iter().filter(|row| row.prefix.contains(ip)).max_by_key(|row| row.prefix.bits())
}

#[derive(Serialize)]
struct IpcacheRow {
    prefix: String,
    identity: u32,
    tunnel_endpoint: Option<String>,
    encrypt_key: u8,
}

fn show(output: Output, rows: Vec<dump::IpcacheDump>) -> Result<()> {
    let row = |row: dump::IpcacheDump| IpcacheRow {
        prefix: format!("{}/{}", row.prefix.addr(), row.prefix.bits()),
        identity: row.identity,
        tunnel_endpoint: row.tunnel_endpoint.map(|ip| ip.to_string()),
        encrypt_key: row.encrypt_key,
    };
    let rows: Vec<_> = rows.into_iter().map(row).collect();
    output.list(&["IP PREFIX", "IDENTITY", "ENCRYPTKEY", "TUNNELENDPOINT"], &rows, |row| {
        let tunnel = row.tunnel_endpoint.clone().unwrap_or_else(|| "0.0.0.0".to_owned());
        vec![row.prefix.clone(), row.identity.to_string(), row.encrypt_key.to_string(), tunnel]
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_prefix_has_an_address() {
        let row = |prefix: &str, identity| dump::IpcacheDump {
            prefix: prefix.parse().unwrap(),
            identity,
            tunnel_endpoint: None,
            encrypt_key: 0,
        };
        let rows = || vec![row("10.0.0.0/8", 1), row("10.1.0.0/16", 2), row("10.1.1.1", 3), row("fd00::/8", 4)];
        for (ip, identity) in [("10.1.1.1", 3), ("10.1.1.2", 2), ("10.2.0.0", 1), ("fd00::1", 4)] {
            assert_eq!(longest(rows(), ip.parse().unwrap()).unwrap().identity, identity, "{ip}");
        }
        assert_eq!(longest(rows(), "192.0.2.1".parse().unwrap()), None);
    }
}
