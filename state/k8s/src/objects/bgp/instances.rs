//! Parses `bgpInstances`, which three kinds have.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use model::bgp::{Instance, InstanceOverride, Peer, PeerAddress, PeerOverride};

use super::{device_name, family, limited};
use crate::Refused;
use crate::strict::{Fields, PathValue};

const MAX_INSTANCES: usize = 16;
const MAX_PEERS: usize = 256;

/// Only the object of one node has a router ID and local addresses.
pub(super) fn parse(spec: &mut Fields<'_>, is_of_node: bool) -> Result<Vec<Instance>, Refused> {
    let instances = named(spec, "bgpInstances", MAX_INSTANCES, |fields, name| {
        Ok(Instance {
            name,
            asn: fields.number("localASN", 1..=u32::MAX)?,
            port: fields.number("localPort", 1..=u16::MAX)?,
            router_id: if is_of_node { router_id(fields)? } else { None },
            peers: named(fields, "peers", MAX_PEERS, |fields, name| peer(fields, name, is_of_node))?,
        })
    })?;
    if instances.is_empty() { spec.refuse("bgpInstances needs at least one entry") } else { Ok(instances) }
}

pub(super) fn parse_overrides(spec: &mut Fields<'_>) -> Result<Vec<InstanceOverride>, Refused> {
    named(spec, "bgpInstances", MAX_INSTANCES, |fields, name| {
        Ok(InstanceOverride {
            name,
            asn: fields.number("localASN", 1..=u32::MAX)?,
            port: fields.number("localPort", 1..=u16::MAX)?,
            router_id: router_id(fields)?,
            peers: named(fields, "peers", MAX_PEERS, |fields, name| {
                let (local_address, local_port) = source(fields)?;
                Ok(PeerOverride { name, local_address, local_port })
            })?,
        })
    })
}

/// Takes a list of objects with different names.
fn named<'a, T>(
    fields: &mut Fields<'a>,
    list: &'static str,
    limit: usize,
    item: impl Fn(&mut Fields<'a>, String) -> Result<T, Refused>,
) -> Result<Vec<T>, Refused> {
    let mut names = BTreeSet::new();
    limited(fields, list, limit, |at| {
        at.object(|fields| {
            let at = fields.require("name")?;
            match at.text()? {
                name if !(1..=255).contains(&name.len()) => at.refuse("a name has 1 to 255 letters"),
                name if !names.insert(name) => at.refuse(format!("an earlier entry is named {name:?} too")),
                name => item(fields, name.to_owned()),
            }
        })
    })
}

fn peer(fields: &mut Fields<'_>, name: String, is_of_node: bool) -> Result<Peer, Refused> {
    let given = fields.take("peerAddress").map(|at| address(&at)).transpose()?;
    let discovered = fields.object("autoDiscovery", |discovery| {
        let mode = discovery.require("mode")?;
        if mode.text()? != "DefaultGateway" {
            return mode.refuse("the only mode is DefaultGateway; for a peer without a number, name its interface");
        }
        discovery.require("defaultGateway")?.object(|gateway| family(&gateway.require("addressFamily")?))
    })?;
    let interface = fields.take("interface").map(|at| device_name(&at, at.text()?)).transpose()?;
    let asn = fields.number("peerASN", 0..=u32::MAX)?.unwrap_or(0);
    let config = fields.object("peerConfigRef", |reference| {
        // Older versions have these two, with one possible value.
        let _ = ["group", "kind"].map(|field| reference.take(field));
        Ok(reference.require("name")?.text()?.to_owned())
    })?;
    let (local_address, local_port) = if is_of_node { source(fields)? } else { (None, None) };
    let address = match (given, discovered, interface) {
        // As in Cilium, an address has precedence over discovery.
        (Some(address), _, None) => address,
        (None, Some(family), None) => PeerAddress::DefaultGateway(family),
        (None, None, Some(device)) => PeerAddress::Interface(device),
        _ => return fields.refuse("a peer has one of peerAddress, autoDiscovery and interface"),
    };
    Ok(Peer { name, address, asn, config, local_address, local_port })
}

fn address(at: &PathValue<'_>) -> Result<PeerAddress, Refused> {
    let text = at.text()?.trim();
    let (ip, device) = text.split_once('%').map_or((text, None), |(ip, device)| (ip, Some(device)));
    let ip = ip.parse::<IpAddr>().ok().filter(|ip| !ip.is_unspecified() && !ip.is_multicast());
    let Some(ip) = ip else {
        return at.refuse(format!("{text:?} is not the address of a router; write it without a length"));
    };
    if matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local()) != device.is_some() {
        return at.refuse("a link-local IPv6 address, and no other, names its device: fe80::1%eth0");
    }
    Ok(PeerAddress::Given(ip.to_canonical(), device.map(|name| device_name(at, name)).transpose()?))
}

fn source(fields: &mut Fields<'_>) -> Result<(Option<IpAddr>, Option<u16>), Refused> {
    let address = fields.take("localAddress").map(|at| at.parse()).transpose()?;
    Ok((address, fields.number("localPort", 1..=u16::MAX)?))
}

fn router_id(fields: &mut Fields<'_>) -> Result<Option<Ipv4Addr>, Refused> {
    let Some(at) = fields.take("routerID") else { return Ok(None) };
    match at.parse::<Ipv4Addr>()? {
        Ipv4Addr::UNSPECIFIED => at.refuse("a router ID must not be 0.0.0.0"),
        id => Ok(Some(id)),
    }
}
