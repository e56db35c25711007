//! From objects and the node's network to peers, and to what is advertised to them.

mod facts;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use model::bgp::{self, Advertisement, ImportRule, Instance, PeerAddress, PeerConfig, Spec};
use model::{Node, SecretName};
use serde::{Deserialize, Serialize};
use tables::HostRoute;

pub(crate) use self::facts::Facts;
use crate::bfd;
use crate::peer::{Address, Afi, Password, Peer, PeerId, is_link_local};

/// The kernel's limit.
const MAX_PASSWORD: usize = 80;

#[derive(Default)]
pub(crate) struct Plan {
    /// The CiliumBGPClusterConfig in force.
    pub(crate) holder: Option<String>,
    pub(crate) peers: BTreeMap<PeerId, Result<Wanted, Unusable>>,
    pub(crate) entries: Vec<Entry>,
    pub(crate) imports: BTreeMap<PeerId, Vec<ImportRule>>,
    pub(crate) secrets: BTreeSet<SecretName>,
    /// Devices at which a router is looked for.
    pub(crate) searched: BTreeSet<u32>,
    /// By the end of their alarm's name.
    pub(crate) problems: BTreeMap<String, String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Wanted {
    pub(crate) peer: Arc<Peer>,
    pub(crate) bfd: Option<bfd::Settings>,
}

/// A peer that lacks something. If it has a session, that stays.
#[derive(Debug, PartialEq)]
pub(crate) struct Unusable {
    pub(crate) local_asn: u32,
    pub(crate) asn: u32,
    pub(crate) why: String,
}

/// An advertisement for one family of the peers of one CiliumBGPPeerConfig.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Entry {
    pub(crate) group: Arc<str>,
    pub(crate) afi: Afi,
    pub(crate) advertisement: Advertisement,
}

impl Plan {
    pub(crate) fn new(facts: &Facts<'_>, holder: Option<&str>) -> Self {
        let (mut plan, mut groups, default) = (Self::default(), BTreeMap::new(), PeerConfig::default());
        for instance in plan.instances(facts, holder) {
            let mut taken = BTreeMap::new();
            for given in &instance.peers {
                let id = PeerId { instance: instance.name.as_str().into(), name: given.name.as_str().into() };
                let config = match &given.config {
                    None => Ok(&default),
                    Some(name) => match facts.spec(bgp::PEER_CONFIG, name) {
                        Some(Spec::Peer(config)) => Ok(*groups.entry(name.clone()).or_insert(&**config)),
                        _ => Err(format!("there is no valid {} {name}", bgp::PEER_CONFIG)),
                    },
                };
                let rules = config.iter().flat_map(|config| &config.families).flat_map(|family| &family.import);
                plan.imports.insert(id.clone(), rules.copied().collect());
                let wanted =
                    config.and_then(|config| plan.peer(facts, &id, &instance, given, config)).and_then(|wanted| {
                        match *taken.entry(wanted.peer.address).or_insert(&given.name) {
                            first if *first == given.name => Ok(wanted),
                            first => Err(format!("the peer {first} has the address {} too", wanted.peer.address.ip)),
                        }
                    });
                let unusable = |why| Unusable { local_asn: instance.asn.unwrap_or(0), asn: given.asn, why };
                plan.peers.insert(id, wanted.map_err(unusable));
            }
        }
        plan.imports.retain(|_, rules| !rules.is_empty());
        groups.into_iter().for_each(|(name, config)| plan.add_entries(facts, &name, config));
        plan
    }

    /// Those of the node's own object, or else of the configuration that selects it.
    fn instances(&mut self, facts: &Facts<'_>, holder: Option<&str>) -> Vec<Instance> {
        let name = facts.node.name.as_str();
        let instances = match facts.spec(bgp::NODE_CONFIG, name) {
            Some(Spec::Node(instances)) => instances,
            _ => {
                let all = facts.objects.iter().filter_map(|row| row.bgp());
                let configs =
                    all.filter_map(|(name, spec)| if let Spec::Cluster(it) = spec { Some((name, it)) } else { None });
                let selecting = bgp::select(configs, &facts.labels, holder);
                let Some(((first, config), others)) = selecting.split_first() else { return Vec::new() };
                for (other, _) in others {
                    let why = format!(
                        "{} {other} has no effect on this node, which {first} selects too",
                        bgp::CLUSTER_CONFIG
                    );
                    self.problems.insert(format!("conflict/{other}"), why);
                }
                self.holder = Some((*first).to_owned());
                &config.instances
            }
        };
        let overrides =
            if let Some(Spec::Override(all)) = facts.spec(bgp::NODE_OVERRIDE, name) { &all[..] } else { &[] };
        instances.iter().map(|instance| instance.with_overrides(overrides)).collect()
    }

    fn peer(
        &mut self,
        facts: &Facts<'_>,
        id: &PeerId,
        instance: &Instance,
        given: &bgp::Peer,
        config: &PeerConfig,
    ) -> Result<Wanted, String> {
        let password = config.secret.as_ref().map(|name| self.password(facts, name)).transpose();
        let address = self.address(facts, &given.address)?;
        let source = config.source_interface.as_ref().filter(|_| given.local_address.is_none());
        let local_address = source.map(|name| facts.source(name, address.ip)).transpose()?.or(given.local_address);
        if let Some(local) = local_address.filter(|local| local.is_ipv4() != address.ip.is_ipv4()) {
            return Err(format!("localAddress {local} is of another family than the peer's address"));
        }
        let peer = Peer {
            id: id.clone(),
            local_asn: instance.asn.ok_or("its instance has no localASN")?,
            router_id: instance.router_id.unwrap_or_else(|| router_id(facts.node)),
            listen_port: instance.port,
            asn: given.asn,
            address,
            port: config.port,
            local_address,
            local_port: given.local_port,
            group: given.config.as_deref().unwrap_or_default().into(),
            connect_retry_secs: config.connect_retry_secs,
            hold_secs: config.hold_secs,
            keepalive_secs: config.keepalive_secs,
            restart_secs: config.restart_secs,
            multihop: config.multihop,
            families: config.families.iter().map(|it| (it.family.into(), it.max_prefixes)).collect(),
            password: password?,
        };
        let bfd = config.bfd.map(|bgp::Bfd { transmit_millis, receive_millis, multiplier }| bfd::Settings {
            transmit_millis,
            receive_millis,
            multiplier,
            local_address,
            restart_secs: config.restart_secs,
        });
        Ok(Wanted { peer: Arc::new(peer), bfd })
    }

    fn address(&mut self, facts: &Facts<'_>, address: &PeerAddress) -> Result<Address, String> {
        match address {
            PeerAddress::Given(ip, None) => Ok(Address { ip: *ip, scope: 0 }),
            PeerAddress::Given(ip, Some(device)) => Ok(Address { ip: *ip, scope: facts.device(device)? }),
            PeerAddress::Interface(device) => {
                let scope = facts.device(device)?;
                self.searched.insert(scope);
                let ip = facts
                    .neighbors
                    .get(&scope)
                    .ok_or_else(|| format!("no router answers at {device}: check that IPv6 is on at both ends"))?;
                Ok(Address { ip: (*ip).into(), scope })
            }
            PeerAddress::DefaultGateway(family) => {
                // A gateway that was learnt from the peer would keep its own session alive.
                let is_default = |route: &HostRoute| {
                    (route.table, route.destination.bits(), route.destination.family()) == (HostRoute::MAIN, 0, *family)
                        && route.metric != netlink::TableRoute::LEARNED_METRIC
                };
                let mut routes = facts.routes.iter().filter(|route| is_default(route));
                let found = routes.find_map(|route| {
                    route.via.map(|ip| Address { ip, scope: if is_link_local(ip) { route.device } else { 0 } })
                });
                found.ok_or_else(|| format!("the node has no default gateway for {family}"))
            }
        }
    }

    fn password(&mut self, facts: &Facts<'_>, name: &str) -> Result<Password, String> {
        let name = SecretName::try_new(facts.secrets_namespace, name)?;
        self.secrets.insert(name.clone());
        match facts.secrets.get(&name).map(|secret| secret.data.as_ref().map(|data| data.get("password"))) {
            None => Err(format!("Secret {name} has not been read yet")),
            Some(Err(why)) => Err(format!("Secret {name}: {why}")),
            Some(Ok(Some(key))) if (1..=MAX_PASSWORD).contains(&key.len()) => Ok(Password(key.clone())),
            Some(Ok(_)) => Err(format!("Secret {name} needs the key password, with 1 to {MAX_PASSWORD} bytes")),
        }
    }

    fn add_entries(&mut self, facts: &Facts<'_>, group: &str, config: &PeerConfig) {
        for (family, selector) in config.families.iter().filter_map(|it| Some((it.family, it.advertisements.as_ref()?)))
        {
            // Any of them may meet in one route.
            let (mut standard, mut large) = (BTreeSet::new(), BTreeSet::new());
            for (name, spec) in facts.objects.iter().filter_map(|row| row.bgp()) {
                let Spec::Advertisements(labels, all) = spec else { continue };
                for advertisement in all.iter().filter(|_| selector.matches(labels)) {
                    let attributes = &advertisement.attributes;
                    let wider = (&standard | &attributes.communities, &large | &attributes.large_communities);
                    if wider.0.len().max(wider.1.len()) > bgp::Attributes::MAX_COMMUNITIES {
                        let (kind, limit) = (bgp::ADVERTISEMENT, bgp::Attributes::MAX_COMMUNITIES);
                        let why = format!(
                            "an entry of {kind} {name} is left out: the peers of {group} would get more than {limit} communities of one size"
                        );
                        self.problems.insert(format!("communities/{name}"), why);
                        continue;
                    }
                    (standard, large) = wider;
                    self.entries.push(Entry {
                        group: group.into(),
                        afi: family.into(),
                        advertisement: advertisement.clone(),
                    });
                }
            }
        }
    }
}

/// Without IPv4, a number from the node's names, which some routers want to look like a unicast address.
fn router_id(node: &Node) -> Ipv4Addr {
    let hash = || crc32c::crc32c(format!("{}/{}", node.cluster, node.name).as_bytes());
    node.internal_ipv4().unwrap_or_else(|| (hash() & 0x3fff_ffff | 0x8000_0000).into())
}
