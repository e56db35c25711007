//! `causeway up`: creates the authority, certificates and configuration files on the first host of a cluster.
//!
//! Existing files are kept, so an interrupted run can be repeated. `cluster.yaml` is written last.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use certificates::Purpose;
use certificates::authority::{Authority, CertifiedKey};
use clustermesh::Own;
use ipnet::IpNet;
use model::{ClusterId, ClusterIdLayout, ClusterName, NodeName, Prefix};
use netlink::Netlink;

use crate::accounts::{ROOT, user};
use crate::address_change::{Move, check_store_address, lost_address, move_store};
use crate::config_files::{self, Features, Overrides};
use crate::hosts::{self, Hosts};
use crate::token::Secret;
use crate::{EtcdOptions, Layout, Membership, Token, files, hubble, membership, options_of, token};

/// The store's port on every host.
pub(crate) const STORE_PORT: u16 = 2379;

/// Options of `causeway up`.
pub struct SetupOptions {
    /// Name of the cluster; the host's own by default.
    pub name: Option<ClusterName>,
    /// Cluster ID. By default it is derived from the name, so that separately created clusters usually differ.
    pub id: Option<ClusterId>,
    /// The address at which other hosts reach this one; by default that of the default route.
    pub address: Option<Ipv4Addr>,
    /// The cluster's range of pod addresses.
    pub pool: Option<Prefix>,
    /// Whether the hosts of a new cluster encrypt.
    pub enable_wireguard: bool,
    /// The name of this host.
    pub node: NodeName,
    /// The etcd to use, if any.
    pub etcd: EtcdOptions,
    /// Whether the store has no other member. Only then can it move to another address.
    pub is_only_member: bool,
}

struct Place {
    address: String,
    moves: Option<Move>,
}

/// Result of `causeway up`.
#[derive(Debug)]
pub struct Setup {
    /// The cluster.
    pub own: Own,
    /// The files that were written now; empty if all existed.
    pub written: Vec<PathBuf>,
    /// Where other hosts join.
    pub address: String,
    /// The address that the store had until now, if it has moved. The processes must be restarted then.
    pub moved_from: Option<Ipv4Addr>,
    /// The token that they need.
    pub token: Token,
}

/// Creates the cluster on this host, or completes what an interrupted run left. `default_pool` returns the operator's
/// default pod CIDR for a cluster ID.
///
/// # Errors
///
/// When this host belongs to another cluster, its address is not known, or a file cannot be written.
pub fn set_up(layout: &Layout, options: &SetupOptions, default_pool: fn(ClusterId) -> Option<Prefix>) -> Result<Setup> {
    let mut netlink = Netlink::open().context("reach the kernel's routing tables")?;
    let found = netlink.underlay(None)?;
    let networks: Vec<IpNet> = netlink.addresses(None)?.into_iter().map(|(_, net)| net).collect();
    let mut writer = Writer::new(layout);
    let mut moved_from = None;
    let (own, address) = match membership(layout)? {
        Some(member) => {
            check_member(layout, options, &member)?;
            crate::renew_early_certificates(layout)?;
            if layout.has_own_etcd() {
                let address = with_own_etcd(layout, options)?;
                return Ok(Setup {
                    own: member.own,
                    written: Vec::new(),
                    address,
                    moved_from,
                    token: token::current(layout)?,
                });
            }
            let Place { address, moves } = find_place(layout, options, &member, &networks)?;
            if let Some(Move { old, new }) = moves {
                move_store(&mut writer, layout, &options.node, Move { old, new })?;
                moved_from = Some(old);
            }
            if let Ok(address) = address.parse() {
                crate::servers::issue_lost(&mut writer, layout, &options.node, address)?;
            }
            // A cluster without users in its store gets them once an administrator has created the list of its hosts,
            // because nothing else knows all of them.
            if hosts::place(&layout.pki()).exists() {
                let authority = writer.authority(&member.own.name)?;
                writer.users(&authority, &options.node)?;
                hosts::tell_store_of_revoked(&layout.pki())?;
                if !layout.store_admin().exists() {
                    let endpoints = kvstore::load_config(&layout.store_client())?.endpoints;
                    writer.put(layout.store_admin(), &config_files::store_admin(&endpoints, layout))?;
                }
            }
            if hubble::is_wanted(layout)? {
                let authority = writer.authority(&member.own.name)?;
                writer.hubble(&authority, &member.own.name)?;
            }
            (member.own, address)
        }
        None => {
            let own = choose_name_and_id(options, &networks, default_pool)?;
            let default = found.and_then(|found| found.ipv4);
            let address = options.address.or(default);
            let address = address.context("this host has no default route with an IPv4 address: give --address")?;
            check_own_address(address, &networks)?;
            ensure!(
                options.etcd.is_given() || layout.pair("ca").1.exists() || !layout.store_data.join("wal").exists(),
                "nothing is changed: {} has the data of a cluster whose {} is gone, and a new authority would shut its hosts out. Put \
                 a copy of that directory back, or move the data away to begin a new cluster",
                layout.store_data.display(),
                layout.config.display()
            );
            writer.write_files(&own, options, address, &networks)?;
            // The pool is written down, or an IPv6 pool that is added later would take the default's place.
            let operator = options_of(layout, "operator")?;
            let is_chosen = operator
                .keys()
                .any(|key| key == "ipam" || key.starts_with("cluster-pool-ipv") && key.ends_with("-cidr"));
            let overrides = Overrides {
                address: Some(address).filter(|address| Some(*address) != default),
                pool: options.pool.or_else(|| default_pool(own.id).filter(|_| !is_chosen)),
                features: Features { enable_wireguard: options.enable_wireguard, ..Features::USUAL },
            };
            writer.put(layout.cluster(), &config_files::cluster(&own, overrides, layout))?;
            (own, address.to_string())
        }
    };
    Ok(Setup { own, written: writer.written, address, moved_from, token: token::current(layout)? })
}

/// Fails where [`set_up`] would refuse a cluster that exists with the built-in store. Changes nothing.
///
/// # Errors
///
/// Also when this host is in no cluster.
pub fn check_set_up(layout: &Layout, options: &SetupOptions) -> Result<()> {
    let member = membership(layout)?.context("this host is in no cluster")?;
    let networks: Vec<IpNet> = Netlink::open()?.addresses(None)?.into_iter().map(|(_, net)| net).collect();
    check_member(layout, options, &member)?;
    find_place(layout, options, &member, &networks).map(drop)
}

fn check_member(layout: &Layout, options: &SetupOptions, member: &Membership) -> Result<()> {
    check_same_cluster(options, &member.own)?;
    ensure!(
        !options.enable_wireguard
            || options_of(layout, "agent")?.get("enable-wireguard").is_some_and(|it| it == "true"),
        "cluster {} runs already: to encrypt, add `enable-wireguard: true` to {} on each host and restart its agent, \
                 as docs/encryption.md says",
        member.own.name,
        layout.process("agent").display()
    );
    ensure!(
        member.is_first,
        "this host has joined cluster {}, which began on another host: nothing is changed; `causeway leave` takes \
                 it out",
        member.own.name
    );
    Ok(())
}

/// Where the built-in store is to be.
fn find_place(layout: &Layout, options: &SetupOptions, member: &Membership, networks: &[IpNet]) -> Result<Place> {
    ensure!(
        !options.etcd.is_given(),
        "cluster {} has the built-in store: leave out --etcd-endpoints, or move its data first, as docs/store.md says",
        member.own.name
    );
    let endpoint = member.endpoints.first();
    let address = host_of(endpoint.with_context(|| format!("{} names no endpoint", layout.store_client().display()))?);
    match (lost_address(layout)?, options.address) {
        (Some(old), Some(new)) => {
            ensure!(
                options.is_only_member,
                "the other servers look for this one at {old}: give it that address again, or run `causeway join SERVER \
                 TOKEN --server --address {new}`. If they are lost, run `causeway recover --address {new}`"
            );
            check_own_address(new, networks)?;
            Ok(Place { address: new.to_string(), moves: Some(Move { old, new }) })
        }
        (None, Some(given)) if given.to_string() != address => bail!(
            "the store of cluster {} is at {address} already, not at {given}: leave out --address, or take {address} from \
             this host first to move the store",
            member.own.name
        ),
        _ => check_store_address(layout).map(|()| Place { address: address.to_owned(), moves: None }),
    }
}

/// Takes new endpoints and certificates for a cluster that exists. Returns the address at which hosts join.
fn with_own_etcd(layout: &Layout, options: &SetupOptions) -> Result<String> {
    if let Some(credentials) = options.etcd.credentials()? {
        credentials.install(layout, &options.etcd.etcd_endpoints)?;
    }
    let address = crate::node_address(layout)?;
    ensure!(
        options.address.is_none_or(|given| given == address),
        "this host has the address {address} in its cluster: leave out --address"
    );
    Ok(address.to_string())
}

fn check_own_address(address: Ipv4Addr, networks: &[IpNet]) -> Result<()> {
    let is_here = networks.iter().any(|net| net.addr() == IpAddr::V4(address));
    ensure!(is_here, "no device of this host has the address {address}: check --address");
    Ok(())
}

/// Issues the certificate of the store and the join server, for every name and address of this host.
pub(crate) fn store_certificate(
    authority: &Authority,
    address: Ipv4Addr,
    node: &NodeName,
    networks: &[IpNet],
) -> Result<CertifiedKey> {
    let mut hosts = vec![address.to_string(), "localhost".to_owned(), node.to_string()];
    hosts.extend(networks.iter().map(IpNet::addr).filter(|other| *other != address).map(|other| other.to_string()));
    Ok(authority.issue("store", &hosts, Purpose::Server)?)
}

/// Refuses to change name or ID of an existing cluster.
fn check_same_cluster(options: &SetupOptions, own: &Own) -> Result<()> {
    let other =
        options.name.as_ref().is_some_and(|name| *name != own.name) || options.id.is_some_and(|id| id != own.id);
    ensure!(
        !other,
        "this host belongs to cluster {} with number {} already, and a running cluster keeps both: leave out --cluster-name and --cluster-id",
        own.name,
        own.id
    );
    Ok(())
}

/// Chooses name and ID of a new cluster, so that its pod addresses do not overlap networks of this host.
fn choose_name_and_id(
    options: &SetupOptions,
    networks: &[IpNet],
    default_pool: fn(ClusterId) -> Option<Prefix>,
) -> Result<Own> {
    let name = match &options.name {
        Some(name) => name.clone(),
        None => {
            let host = options.node.as_str().split('.').next().unwrap_or_default().to_lowercase();
            ClusterName::try_new(&host)
                .with_context(|| format!("{host:?} cannot name the cluster: give --cluster-name"))?
        }
    };
    let overlapped = |pool: Prefix| {
        let network = |net: &&IpNet| {
            let network = Prefix::try_new(net.addr(), net.prefix_len());
            network.is_ok_and(|network| pool.covers(network) || network.covers(pool))
        };
        networks.iter().find(network)
    };
    let pool = |id: ClusterId| options.pool.or_else(|| default_pool(id));
    let id = match options.id {
        Some(id) => id,
        // The first ID, starting with the name's hash, whose pod CIDR does not overlap a network of this host.
        None => (0..255)
            .filter_map(|step| ClusterId::try_new((hash_of(&name) + step) % 255 + 1).ok())
            .find(|id| pool(*id).is_none_or(|pool| overlapped(pool).is_none()))
            .context(
                "every default range of pod addresses overlaps a network of this host: give --cluster-pool-ipv4-cidr",
            )?,
    };
    if let Some((pool, net)) = pool(id).and_then(|pool| Some((pool, overlapped(pool)?))) {
        bail!(
            "the pods' addresses {pool} overlap this host's network {net}: give --cluster-pool-ipv4-cidr with a range that no host has"
        );
    }
    let own = Own { name, id, layout: ClusterIdLayout::default() };
    own.check()?;
    Ok(own)
}

/// Hashes a cluster name (FNV-1a) to a number below 255.
fn hash_of(name: &ClusterName) -> u32 {
    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    name.as_str().bytes().fold(0x811c_9dc5, step) % 255
}

/// The host in a URL of the store.
pub(crate) fn host_of(endpoint: &str) -> &str {
    let rest = endpoint.split_once("://").map_or(endpoint, |(_, rest)| rest);
    rest.rsplit_once(':').map_or(rest, |(host, _)| host)
}

pub(crate) struct Writer<'a> {
    layout: &'a Layout,
    written: Vec<PathBuf>,
}

// === impl Writer ===

impl<'a> Writer<'a> {
    pub(crate) fn new(layout: &'a Layout) -> Self {
        Self { layout, written: Vec::new() }
    }

    /// Writes all files except `cluster.yaml`.
    fn write_files(&mut self, own: &Own, options: &SetupOptions, address: Ipv4Addr, networks: &[IpNet]) -> Result<()> {
        let layout = self.layout;
        files::folder(&layout.pki())?;
        let authority = self.authority(&own.name)?;
        self.pair("store", || store_certificate(&authority, address, &options.node, networks))?;
        self.pair("client", || Ok(authority.issue(&user(&options.node), &[], Purpose::Client)?))?;
        self.hubble(&authority, &own.name)?;
        if files::write_new(&layout.secret(), &format!("{}\n", Secret::random().text()), files::PRIVATE)? {
            self.written.push(layout.secret());
        }
        crate::member::write_defaults(layout)?;
        if let Some(credentials) = options.etcd.credentials()? {
            self.written.push(layout.store_client());
            return credentials.install(layout, &options.etcd.etcd_endpoints);
        }
        ensure!(!layout.has_own_etcd(), "an earlier `causeway up` on this host had --etcd-endpoints: give them again");
        let url = format!("https://{address}:{STORE_PORT}");
        self.users(&authority, &options.node)?;
        self.put(layout.store_admin(), &config_files::store_admin(std::slice::from_ref(&url), layout))?;
        self.put(layout.store_client(), &config_files::store_client(std::slice::from_ref(&url), layout))?;
        self.put(layout.store(), &config_files::store(&url, STORE_PORT, layout))
    }

    /// Writes what the join server needs to maintain the store's users.
    fn users(&mut self, authority: &Authority, node: &NodeName) -> Result<()> {
        let pki = self.layout.pki();
        let is_new = !hosts::place(&pki).exists();
        Hosts::change(&pki, |hosts| hosts.admit(node))?;
        if is_new {
            self.written.push(hosts::place(&pki));
        }
        self.pair(ROOT, || Ok(authority.issue(ROOT, &[], Purpose::Client)?))
    }

    fn hubble(&mut self, authority: &Authority, cluster: &ClusterName) -> Result<()> {
        let names = [hubble::server_name(cluster.as_str())];
        self.pair(hubble::PAIR, || Ok(authority.issue(&names[0], &names, Purpose::Server)?))?;
        hubble::write_relay_options(self.layout)
    }

    fn authority(&mut self, name: &ClusterName) -> Result<Authority> {
        let (certificate, key) = self.layout.pair("ca");
        if let (Some(made), Some(key)) = (files::read(&certificate)?, files::read(&key)?) {
            return Ok(Authority::load(&CertifiedKey { certificate: made, key })?);
        }
        let (store, _) = self.layout.pair("store");
        ensure!(
            !store.exists(),
            "{} was issued by an authority whose certificate or key is gone: restore {} and {}, or remove {} to begin anew",
            store.display(),
            certificate.display(),
            key.display(),
            self.layout.pki().display()
        );
        self.pair("ca", || Ok(Authority::create(name.as_str())?.1))?;
        self.authority(name)
    }

    /// Creates certificate and key, unless both exist.
    pub(crate) fn pair(&mut self, name: &str, make: impl FnOnce() -> Result<CertifiedKey>) -> Result<()> {
        let (certificate, key) = self.layout.pair(name);
        if certificate.exists() && key.exists() {
            return Ok(());
        }
        self.replace_pair(name, &make()?)
    }

    pub(crate) fn replace_pair(&mut self, name: &str, made: &CertifiedKey) -> Result<()> {
        let (certificate, key) = self.layout.pair(name);
        files::write(&key, &made.key, files::PRIVATE)?;
        files::write(&certificate, &made.certificate, files::PUBLIC)?;
        self.written.extend([certificate, key]);
        Ok(())
    }

    /// Writes a file. It may exist from an interrupted run: without `cluster.yaml` the cluster does not exist yet.
    fn put(&mut self, path: PathBuf, text: &str) -> Result<()> {
        // Users that cannot read root's key must not find the file that names it: their commands then use the host's
        // own certificate.
        let mode = if path == self.layout.store_admin() { files::PRIVATE } else { files::PUBLIC };
        files::write(&path, text, mode)?;
        self.written.push(path);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pool(id: ClusterId) -> Option<Prefix> {
        format!("10.{id}.0.0/16").parse().ok()
    }

    fn options(name: Option<&str>, id: Option<&str>) -> SetupOptions {
        let node = "A1.example.org".parse().unwrap();
        SetupOptions {
            name: name.map(|name| name.parse().unwrap()),
            id: id.map(|id| id.parse().unwrap()),
            address: None,
            pool: None,
            enable_wireguard: false,
            node,
            etcd: EtcdOptions::default(),
            is_only_member: true,
        }
    }

    #[test]
    fn clusters_that_are_set_up_apart_can_meet() {
        let chosen = |name| choose_name_and_id(&options(name, None), &[], pool).unwrap();
        let (alpha, beta) = (chosen(Some("alpha")), chosen(Some("beta")));
        assert_ne!(alpha.id, beta.id);
        assert_eq!(alpha, chosen(Some("alpha")), "a second run chooses the same");
        assert_eq!(chosen(None).name.as_str(), "a1");
    }

    #[test]
    fn pods_get_no_addresses_of_the_hosts_networks() {
        let free = choose_name_and_id(&options(Some("alpha"), None), &[], pool).unwrap().id;
        let net: IpNet = format!("10.{free}.3.4/24").parse().unwrap();
        assert_ne!(choose_name_and_id(&options(Some("alpha"), None), &[net], pool).unwrap().id, free);
        let error =
            choose_name_and_id(&options(Some("alpha"), Some(&free.to_string())), &[net], pool).unwrap_err().to_string();
        assert!(error.contains("overlap this host's network") && error.contains("--cluster-pool-ipv4-cidr"), "{error}");
        let everything: IpNet = "10.0.0.1/8".parse().unwrap();
        assert!(choose_name_and_id(&options(Some("alpha"), None), &[everything], pool).is_err());
    }

    fn at(folder: &tempfile::TempDir) -> Layout {
        Layout { config: folder.path().join("etc"), store_data: folder.path().join("data") }
    }

    /// A first run that was cut short anywhere goes on where it ended, with the same authority and token.
    #[test]
    fn a_half_finished_run_is_repeated() {
        let folder = tempfile::tempdir().unwrap();
        let layout = at(&folder);
        let options = options(Some("alpha"), None);
        let own = choose_name_and_id(&options, &[], pool).unwrap();
        let write_files = |layout: &Layout| {
            let mut writer = Writer::new(layout);
            writer.write_files(&own, &options, "192.0.2.1".parse().unwrap(), &[])?;
            anyhow::Ok((writer.written, token::current(layout)?))
        };
        let (_, first) = write_files(&layout).unwrap();
        assert!(membership(&layout).unwrap().is_none(), "cluster.yaml is not there yet");
        std::fs::remove_file(layout.pair("store").0).unwrap();
        let (written, second) = write_files(&layout).unwrap();
        assert!(
            first == second && written.contains(&layout.pair("store").0) && !written.contains(&layout.pair("ca").0)
        );
        assert!(token::renew(&layout).unwrap() != first);
        std::fs::remove_file(layout.pair("ca").0).unwrap();
        let error = write_files(&layout).unwrap_err().to_string();
        assert!(error.contains("whose certificate or key is gone"), "{error}");
    }
}
