//! Reads and writes the cluster membership of this host.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use anyhow::{Context, Result};
use certificates::{Authorities, authority::fingerprint};
use clustermesh::Own;
use model::{ClusterIdLayout, Defaults, NewDefault};
use netlink::{Netlink, RouteSource};

use crate::config_files::{self, Overrides};
use crate::protocol::Answer;
use crate::{Layout, files};

/// Cluster membership of a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Membership {
    /// The cluster.
    pub own: Own,
    /// Whether this host is the first, or a further server. Then it has the authority's key, and admits others.
    pub is_first: bool,
    /// SHA-256 of the authority's certificate.
    pub authority: Option<String>,
    /// The store's endpoints.
    pub endpoints: Vec<String>,
}

/// The membership of this host; `None` before `up` or `join`.
///
/// # Errors
///
/// When a file exists and cannot be read.
pub fn membership(layout: &Layout) -> Result<Option<Membership>> {
    let path = layout.cluster();
    // A package may have put a file there in which every line is a comment.
    let options: BTreeMap<String, String> = match path.exists() {
        true => runtime::read_config_file(&path)?.into_iter().collect(),
        false => BTreeMap::new(),
    };
    let Some(name) = options.get("cluster-name") else { return Ok(None) };
    let within = || format!("understand {}", path.display());
    let number = |key: &str| options.get(key).map(String::as_str);
    let layout_of = number("max-connected-clusters").map_or(Ok(ClusterIdLayout::default()), str::parse);
    let own = Own {
        name: name.parse().with_context(within)?,
        id: number("cluster-id").unwrap_or("0").parse().with_context(within)?,
        layout: layout_of.with_context(within)?,
    };
    let client = layout.store_client();
    let endpoints = if client.exists() { kvstore::load_config(&client)?.endpoints } else { Vec::new() };
    let (authority, key) = layout.pair("ca");
    let authorities =
        if authority.exists() { Authorities::read(&authority, runtime::wall())?.certificates } else { Vec::new() };
    let authority = authorities.first().map(|first| fingerprint(first));
    Ok(Some(Membership { own, is_first: key.exists(), authority, endpoints }))
}

/// The options of a process of this host: those of `cluster.yaml`, and above them those of its own file.
///
/// # Errors
///
/// When a file exists and cannot be read.
pub fn options_of(layout: &Layout, process: &str) -> Result<BTreeMap<String, String>> {
    let mut options = BTreeMap::new();
    for path in [layout.cluster(), layout.process(process)].iter().filter(|path| path.exists()) {
        options.extend(runtime::read_config_file(path)?);
    }
    Ok(options)
}

/// The address at which other hosts reach this one.
///
/// # Errors
///
/// When it has none.
pub fn node_address(layout: &Layout) -> Result<Ipv4Addr> {
    let chosen = options_of(layout, "agent")?.get("ipv4-node").and_then(|address| address.parse().ok());
    let follows_routes = crate::remembered_defaults(layout).unwrap_or_default().have(NewDefault::SourcesByRoute);
    let taken = if follows_routes { RouteSource::Always } else { RouteSource::IfPrimary };
    let address = chosen.or(Netlink::open()?.underlay_with(None, taken)?.and_then(|device| device.ipv4));
    address.context("this host has no default route with an IPv4 address: set ipv4-node in cluster.yaml")
}

/// Writes the configuration files of a member. Its certificates exist already. `cluster.yaml` is written last, so a
/// host that has it has everything.
///
/// # Errors
///
/// When a file cannot be written.
pub(crate) fn write_membership(layout: &Layout, own: &Own, answer: &Answer, overrides: Overrides) -> Result<()> {
    match &answer.etcd {
        Some(credentials) => credentials.install(layout, &answer.endpoints)?,
        None => {
            files::write(&layout.store_client(), &config_files::store_client(&answer.endpoints, layout), files::PUBLIC)?
        }
    }
    write_defaults(layout)?;
    // A new agent takes the newest by itself.
    let defaults = answer.defaults()?;
    if defaults != Defaults::NEWEST {
        crate::remember_defaults(layout, defaults)?;
    }
    let options = config_files::cluster(own, overrides, layout) + &config_files::shared(&answer.options()?);
    files::write(&layout.cluster(), &options, files::PUBLIC)
}

/// Writes the folders and option files that a package would have installed, unless they exist.
pub(crate) fn write_defaults(layout: &Layout) -> Result<()> {
    for name in ["manifests", "mesh"] {
        files::folder(&layout.config.join(name))?;
    }
    crate::hubble::write_relay_options(layout)?;
    files::write_new(&layout.process("agent"), &config_files::agent(layout), files::PUBLIC)?;
    files::write_new(&layout.process("operator"), &config_files::operator(layout), files::PUBLIC).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_knows_its_cluster_by_its_files() {
        let folder = tempfile::tempdir().unwrap();
        let layout = Layout { config: folder.path().into(), ..Default::default() };
        let check = |text: &str, expected: Result<Option<(&str, u32, u32)>, &str>| {
            files::write(&layout.cluster(), text, files::PUBLIC).unwrap();
            match (membership(&layout), expected) {
                (Ok(found), Ok(expected)) => {
                    let found = found.map(|found| found.own);
                    let found = found.as_ref().map(|own| (own.name.as_str(), own.id.get(), own.layout.max_clusters()));
                    assert_eq!(found, expected);
                }
                (Err(error), Err(part)) => assert!(format!("{error:#}").contains(part), "{error:#}"),
                (found, _) => panic!("{text}: {found:?}"),
            }
        };
        check("# cluster-name: alpha\n", Ok(None));
        check("cluster-name: \"alpha\"\ncluster-id: 7\nkvstore-opt: etcd.config=/x\n", Ok(Some(("alpha", 7, 255))));
        check("cluster-name: alpha\ncluster-id: \"300\"\nmax-connected-clusters: 511\n", Ok(Some(("alpha", 300, 511))));
        check("cluster-name: Alpha\n", Err("cluster.yaml: cluster name \"Alpha\""));
        check("cluster-name: [", Err("cluster.yaml"));
    }
}
