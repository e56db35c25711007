//! Formats one row of any map for people.

use crate::{
    MapId,
    addr::{Address, ip4, ip6},
};
use ebpf_abi::{
    Addr4, Addr6, AffinityEntry, AffinityKey, AffinityMatch, AtDevice, Backend, BackendState, CtKey, CtScope,
    EgressEntry, EgressKey, EncryptionPeer, Endpoint, EndpointFlags, FragmentEntry, FragmentKey, IpcacheEntry, Listed,
    LpmKey, MaglevKey, MaglevPart, NatEntry, Plain, PolicyEntry, PolicyLpmKey, ReverseNat, ServiceEntry, ServiceKey,
    ServiceScope, SocketKey, Uplink,
};
use model::{L3n4Addr, Prefix, Protocol};
use std::net::{IpAddr, SocketAddr};

/// What a row of a map is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowSubject {
    /// A row of the ipcache.
    Prefix(Prefix),
    /// A backend that was written; of a deleted one only its number is known.
    Backend(L3n4Addr),
}

/// Key and value; bytes in hexadecimal where they are not understood. No value: a deleted row's.
pub(crate) fn row(map: MapId, key: &[u8], value: Option<&[u8]>) -> (String, String) {
    let told = match map {
        MapId::Ipcache4 | MapId::Endpoints4 | MapId::Tunnels => address::<Addr4>(key),
        MapId::Ipcache6 | MapId::Endpoints6 => address::<Addr6>(key),
        MapId::IpcacheLpm4 => cidr::<Addr4>(key),
        MapId::IpcacheLpm6 => cidr::<Addr6>(key),
        MapId::Services4 => service::<Addr4>(key),
        MapId::Services6 => service::<Addr6>(key),
        MapId::Ct4 | MapId::CtAny4 | MapId::Nat4 | MapId::NatAny4 => flow::<Addr4>(key),
        MapId::Ct6 | MapId::CtAny6 | MapId::Nat6 | MapId::NatAny6 => flow::<Addr6>(key),
        MapId::PolicySet(set) => policy(set, key),
        MapId::Backends4 | MapId::Backends6 | MapId::Ifaces | MapId::Policy | MapId::Uplinks | MapId::Bandwidth => {
            u32::from_bytes(key).map(|number| number.to_string())
        }
        MapId::ReverseNat4 | MapId::ReverseNat6 => u16::from_bytes(key).map(|number| number.to_string()),
        MapId::Affinity => {
            AffinityKey::from_bytes(key).map(|key| format!("{} revnat={}", either(key.client), key.rev_nat))
        }
        MapId::AffinityMatch => AffinityMatch::from_bytes(key)
            .map(|key| format!("revnat={} backend={}{}", key.rev_nat, key.backend_id, scope(key.scope))),
        MapId::SourceRanges | MapId::NoMasquerade | MapId::SourceRules | MapId::EncryptedRanges => range(key),
        MapId::Auth => {
            ebpf_abi::Proof::from_bytes(key).map(|it| format!("identity={} node={}", it.identity, either(it.node)))
        }
        MapId::EncryptionPeers => Addr6::from_bytes(key).map(|addr| either(addr).to_string()),
        MapId::Sources => LpmKey::<AtDevice>::from_bytes(key).map(|LpmKey { prefix_len, addr: at }| {
            let bits = (prefix_len + if at.v6 == 0 { 32 } else { 128 }).saturating_sub(AtDevice::BITS);
            format!("{}/{bits} ifindex={}", either(at.addr), at.ifindex)
        }),
        MapId::Announced => AtDevice::from_bytes(key).map(|at| format!("{} ifindex={}", either(at.addr), at.ifindex)),
        MapId::Fragments => FragmentKey::from_bytes(key)
            .map(|key| format!("{} {} -> {} id={}", protocol(key.proto), either(key.saddr), either(key.daddr), key.id)),
        MapId::Sockets => {
            SocketKey::from_bytes(key).map(|key| format!("cookie={} {}", key.cookie, socket(key.addr, key.port)))
        }
        MapId::Maglev => MaglevKey::from_bytes(key).map(|key| format!("revnat={} part={}", key.rev_nat, key.part)),
        MapId::Egress => egress(key),
        MapId::Metrics
        | MapId::Config
        | MapId::XdpDevices
        | MapId::PodNamespaces
        | MapId::FlowCache4
        | MapId::FlowCache6
        | MapId::CacheCounts
        | MapId::Generations => None,
    };
    let value = value.map(|value| value_of(map, value).unwrap_or_else(|| hex(value)));
    (told.unwrap_or_else(|| hex(key)), value.unwrap_or_default())
}

/// What a row is about, for those who wait for it.
pub(crate) fn subject(map: MapId, key: &[u8], value: Option<&[u8]>) -> Option<RowSubject> {
    fn exact<A: Address>(key: &[u8]) -> Option<RowSubject> {
        Some(RowSubject::Prefix(Prefix::host(A::from_bytes(key)?.ip())))
    }
    fn covering<A: Address>(key: &[u8]) -> Option<RowSubject>
    where
        LpmKey<A>: Plain,
    {
        let key = LpmKey::<A>::from_bytes(key)?;
        Some(RowSubject::Prefix(Prefix::try_new(key.addr.ip(), u8::try_from(key.prefix_len).ok()?).ok()?))
    }
    fn at<A: Address>(value: &[u8]) -> Option<RowSubject>
    where
        Backend<A>: Plain,
    {
        let backend = Backend::<A>::from_bytes(value)?;
        let proto = Protocol::from_number(backend.proto)?;
        Some(RowSubject::Backend(L3n4Addr::new(backend.addr.ip(), u16::from_be(backend.port), proto)))
    }
    match map {
        MapId::Ipcache4 => exact::<Addr4>(key),
        MapId::Ipcache6 => exact::<Addr6>(key),
        MapId::IpcacheLpm4 => covering::<Addr4>(key),
        MapId::IpcacheLpm6 => covering::<Addr6>(key),
        MapId::Backends4 => at::<Addr4>(value?),
        MapId::Backends6 => at::<Addr6>(value?),
        _ => None,
    }
}

fn value_of(map: MapId, value: &[u8]) -> Option<String> {
    Some(match map {
        MapId::Ipcache4 | MapId::Ipcache6 | MapId::IpcacheLpm4 | MapId::IpcacheLpm6 => {
            let entry = IpcacheEntry::from_bytes(value)?;
            format!("identity={} encryptkey={} tunnelendpoint={}", entry.identity, entry.key, ip4(entry.tunnel))
        }
        MapId::Endpoints4 | MapId::Endpoints6 | MapId::Ifaces => {
            let entry = Endpoint::from_bytes(value)?;
            let locked = if entry.flags & EndpointFlags::LOCKDOWN != 0 { " locked-down" } else { "" };
            format!("id={} identity={} ifindex={}{locked}", entry.id, entry.identity, entry.ifindex)
        }
        MapId::PolicySet(_) => {
            let entry = PolicyEntry::from_bytes(value)?;
            let verdict = if entry.is_deny() { "deny" } else { "allow" };
            format!("{verdict} precedence={:#x} l4-prefix={}", entry.precedence, entry.l4_prefix())
        }
        MapId::Services4 | MapId::Services6 => {
            let entry = ServiceEntry::from_bytes(value)?;
            match entry.affinity_secs().filter(|_| entry.rev_nat != 0) {
                Some(secs) => format!("affinity={secs}s count={} revnat={}", entry.count, entry.rev_nat),
                None => format!("backend={} count={} revnat={}", entry.backend_id, entry.count, entry.rev_nat),
            }
        }
        MapId::Backends4 => backend::<Addr4>(value)?,
        MapId::Backends6 => backend::<Addr6>(value)?,
        MapId::ReverseNat4 => reverse::<Addr4>(value)?,
        MapId::ReverseNat6 | MapId::Sockets => reverse::<Addr6>(value)?,
        MapId::Nat4 | MapId::NatAny4 => ends(NatEntry::<Addr4>::from_bytes(value)?.to),
        MapId::Nat6 | MapId::NatAny6 => ends(NatEntry::<Addr6>::from_bytes(value)?.to),
        MapId::Affinity => format!("backend={}", AffinityEntry::from_bytes(value)?.backend_id),
        MapId::AffinityMatch
        | MapId::SourceRanges
        | MapId::NoMasquerade
        | MapId::SourceRules
        | MapId::EncryptedRanges => String::new(),
        MapId::EncryptionPeers => {
            let EncryptionPeer { sent, received, number } = EncryptionPeer::from_bytes(value)?;
            let name = |limit: u8| ["nothing", "pods", "pods-and-nodes", "all"].get(usize::from(limit)).copied();
            format!("sent={} received={} number={number}", name(sent)?, name(received)?)
        }
        MapId::Sources => either(Addr6::from_bytes(value)?).to_string(),
        MapId::Announced => netlink::Mac(*value.first_chunk()?).to_string(),
        MapId::Fragments => match FragmentEntry::from_bytes(value)? {
            FragmentEntry { waiting: 0, sport, dport, .. } => {
                format!("{} -> {}", u16::from_be(sport), u16::from_be(dport))
            }
            FragmentEntry { waiting, .. } => format!("unknown: {waiting} came without the first fragment"),
        },
        MapId::Uplinks => {
            Uplink::from_bytes(value).map(|uplink| format!("{} {}", ip4(uplink.addr4), ip6(uplink.addr6)))?
        }
        MapId::Ct4 | MapId::Ct6 | MapId::CtAny4 | MapId::CtAny6 => {
            let entry = crate::conntrack::read_entry(value)?;
            let (packets, bytes, source) = (entry.packets, entry.bytes, entry.src_identity);
            format!("packets={packets} bytes={bytes} source-identity={source} revnat={}", entry.rev_nat)
        }
        MapId::Auth => format!("expires={}", u64::from_bytes(value)?),
        MapId::Bandwidth => {
            let ebpf_abi::Bandwidth { egress, ingress } = Plain::from_bytes(value)?;
            format!("egress={} ingress={} bytes/s", egress.bytes_per_second, ingress.bytes_per_second)
        }
        MapId::Maglev => format!("{:?}", MaglevPart::from_bytes(value)?.0),
        MapId::Tunnels => address::<Addr6>(value)?,
        MapId::Egress => match EgressEntry::from_bytes(value)? {
            EgressEntry { action: EgressEntry::VIA, addr, .. } => format!("gateway {}", either(addr)),
            EgressEntry { action: EgressEntry::HERE, addr, .. } => format!("egress IP {}", either(addr)),
            EgressEntry { action: EgressEntry::EXCLUDED, .. } => "excluded".to_owned(),
            _ => "no gateway".to_owned(),
        },
        MapId::Policy => format!("map-id={}", u32::from_bytes(value)?),
        MapId::Metrics
        | MapId::Config
        | MapId::XdpDevices
        | MapId::PodNamespaces
        | MapId::FlowCache4
        | MapId::FlowCache6
        | MapId::CacheCounts
        | MapId::Generations => return None,
    })
}

fn address<A: Address>(key: &[u8]) -> Option<String> {
    Some(A::from_bytes(key)?.ip().to_string())
}

fn cidr<A: Address>(key: &[u8]) -> Option<String>
where
    LpmKey<A>: Plain,
{
    let key = LpmKey::<A>::from_bytes(key)?;
    Some(format!("{}/{}", key.addr.ip(), key.prefix_len))
}

fn service<A: Address>(key: &[u8]) -> Option<String>
where
    ServiceKey<A>: Plain,
{
    let key = ServiceKey::<A>::from_bytes(key)?;
    let at = SocketAddr::new(key.addr.ip(), u16::from_be(key.port));
    Some(format!("{at}/{} slot={}{}", protocol(key.proto), key.slot, scope(key.scope)))
}

fn flow<A: Address>(key: &[u8]) -> Option<String>
where
    CtKey<A>: Plain,
{
    let key = CtKey::<A>::from_bytes(key)?;
    let scope = match key.scope {
        CtScope::IN => "IN",
        CtScope::SERVICE => "SVC",
        CtScope::PORT => "PORT",
        CtScope::ASKED => "ASKED",
        _ => "OUT",
    };
    Some(format!("{} {scope} {}", protocol(key.proto), ends(key)))
}

fn ends<A: Address>(tuple: CtKey<A>) -> String {
    format!("{} -> {}", socket(tuple.saddr, tuple.sport), socket(tuple.daddr, tuple.dport))
}

fn socket<A: Address>(addr: A, port: u16) -> SocketAddr {
    SocketAddr::new(addr.ip().to_canonical(), u16::from_be(port))
}

/// An address from a map of both families.
fn either(addr: Addr6) -> IpAddr {
    ip6(addr).to_canonical()
}

fn scope(scope: u8) -> &'static str {
    match scope {
        ServiceScope::OUTSIDE => " outside",
        ServiceScope::SKIPPED => " skipped",
        _ => "",
    }
}

fn range(key: &[u8]) -> Option<String> {
    let LpmKey { prefix_len, addr: listed } = LpmKey::<Listed>::from_bytes(key)?;
    let bits = (prefix_len + if listed.v6 == 0 { 32 } else { 128 }).checked_sub(Listed::BITS)?;
    let frontend = if listed.rev_nat == 0 { String::new() } else { format!(" revnat={}", listed.rev_nat) };
    Some(format!("{}/{bits}{frontend}", either(listed.addr)))
}

fn egress(key: &[u8]) -> Option<String> {
    let LpmKey { prefix_len, addr: EgressKey { pod, destination } } = LpmKey::<EgressKey>::from_bytes(key)?;
    let bits = (prefix_len + if either(pod).is_ipv4() { 32 } else { 128 }).checked_sub(EgressKey::BITS)?;
    Some(format!("{} -> {}/{bits}", either(pod), either(destination)))
}

fn policy(set: u32, key: &[u8]) -> Option<String> {
    let PolicyLpmKey { key, .. } = PolicyLpmKey::from_bytes(key)?;
    let direction = if key.egress == 1 { "egress" } else { "ingress" };
    let port = u16::from_be(key.dport);
    Some(format!("set={set} {direction} identity={} port={port}/{}", key.identity, protocol(key.proto)))
}

fn backend<A: Address>(value: &[u8]) -> Option<String>
where
    Backend<A>: Plain,
{
    let backend = Backend::<A>::from_bytes(value)?;
    let at = SocketAddr::new(backend.addr.ip(), u16::from_be(backend.port));
    let state = if backend.state == BackendState::ACTIVE { "active" } else { "terminating" };
    Some(format!("{at}/{} {state}", protocol(backend.proto)))
}

fn reverse<A: Address>(value: &[u8]) -> Option<String>
where
    ReverseNat<A>: Plain,
{
    let row = ReverseNat::<A>::from_bytes(value)?;
    Some(socket(row.addr, row.port).to_string())
}

fn protocol(number: u8) -> String {
    Protocol::from_number(number).map_or_else(|| number.to_string(), |protocol| protocol.to_string())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_told_in_words_and_odd_ones_in_bytes() {
        let entry =
            IpcacheEntry { identity: 70_001, ..IpcacheEntry::from_bytes(&[0; size_of::<IpcacheEntry>()]).unwrap() };
        let (key, value) = row(MapId::Ipcache4, &[10, 1, 2, 3], Some(entry.as_bytes()));
        assert_eq!((key.as_str(), value.as_str()), ("10.1.2.3", "identity=70001 encryptkey=0 tunnelendpoint=0.0.0.0"));
        assert_eq!(row(MapId::Ipcache4, &[10, 1], None), ("0a01".to_owned(), String::new()));
        assert_eq!(row(MapId::Ipcache4, &[10, 1, 2, 3], Some(&[1])).1, "01");
    }
}
