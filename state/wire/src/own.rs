//! Causeway's own keys, outside Cilium's tree. They are never exported or mirrored.

mod diagnostics;
mod exposure;
mod identities;
pub(crate) mod objects;
mod services;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use model::{ClusterName, DEFAULT_POOL, NodeName, PodRange, RangeDemand, Wanted};

pub use diagnostics::{
    doctor_answer_key, doctor_answers_prefix, doctor_request_key, doctor_requests_prefix, mesh_view_key,
    mesh_views_prefix, parse_doctor_request_key,
};
pub use exposure::{
    announcers_prefix, decode_service_exposure, encode_service_exposure, exposure_prefix, exposure_turn_key,
    service_exposures_prefix,
};
pub use identities::{
    Reservation, decode_reservation, encode_reservation, freed_key, freed_prefix, identities_imported_key,
    identity_prefix, reservation_key,
};
pub use objects::{
    Kept, decode_deleted_object, decode_kept_objects, encode_deleted_object, encode_kept_objects, kept_objects_key,
    kept_objects_prefix, objects_prefix,
};
pub use services::{
    decode_service_addresses, encode_service_addresses, service_addresses_key, service_addresses_prefix,
    services_prefix, services_turn_key,
};

/// Before the name of the cluster.
pub const ROOT: &str = "causeway/v1/";

pub fn prefix(cluster: &ClusterName) -> String {
    format!("{ROOT}{cluster}/")
}

/// The path of the lock for the operators' leader election.
pub fn leader_path(cluster: &ClusterName) -> String {
    format!("{}leader", prefix(cluster))
}

/// The prefix of all keys for assigning CIDRs to nodes.
pub fn ipam_prefix(cluster: &ClusterName) -> String {
    format!("{}ipam/", prefix(cluster))
}

/// The ID of the store in which the first range was given out, in hexadecimal. Another ID tells of a restore.
pub fn ipam_first_store_key(cluster: &ClusterName) -> String {
    format!("{}first-store", ipam_prefix(cluster))
}

/// Nodes that request CIDRs. Each key is leased while its node is alive.
pub fn ipam_requests_prefix(cluster: &ClusterName) -> String {
    format!("{}requests/", ipam_prefix(cluster))
}

pub fn ipam_request_key(cluster: &ClusterName, node: &NodeName) -> String {
    format!("{}{node}", ipam_requests_prefix(cluster))
}

/// The CIDRs assigned to each node; without a lease.
pub fn ipam_nodes_prefix(cluster: &ClusterName) -> String {
    format!("{}nodes/", ipam_prefix(cluster))
}

pub fn ipam_node_key(cluster: &ClusterName, node: &NodeName) -> String {
    format!("{}{node}", ipam_nodes_prefix(cluster))
}

/// Written in each transaction that assigns or releases a CIDR. If it has changed since the operator read the state,
/// the transaction fails and the operator decides again.
pub fn ipam_turn_key(cluster: &ClusterName) -> String {
    format!("{}turn", ipam_prefix(cluster))
}

/// Encodes CIDRs, separated by commas. Those of a pool other than the default begin with `<pool>=`.
pub fn encode_ranges(ranges: &[PodRange]) -> Vec<u8> {
    let one = |range: &PodRange| match &*range.pool {
        DEFAULT_POOL => range.cidr.to_string(),
        pool => format!("{pool}={}", range.cidr),
    };
    ranges.iter().map(one).collect::<Vec<_>>().join(",").into_bytes()
}

/// Returns `None` if the value is not a list of CIDRs in our format.
pub fn decode_ranges(value: &[u8]) -> Option<Vec<PodRange>> {
    let one = |text: &str| {
        let (pool, cidr) = text.split_once('=').unwrap_or((DEFAULT_POOL, text));
        (!pool.is_empty()).then_some(PodRange::new(pool, cidr.parse().ok()?))
    };
    std::str::from_utf8(value).ok()?.split(',').map(one).collect()
}

/// Encodes how many addresses of each pool a node needs, as `pool=ipv4/ipv6`, separated by commas.
pub fn encode_demand(demand: &RangeDemand) -> Vec<u8> {
    let one = |(pool, wanted): (_, &Wanted)| format!("{pool}={}/{}", wanted.ipv4, wanted.ipv6);
    demand.iter().map(one).collect::<Vec<_>>().join(",").into_bytes()
}

/// Decodes the demand of a node. Any other value means one address of each family from the default pool.
pub fn decode_demand(value: &[u8]) -> RangeDemand {
    let one = |text: &str| {
        let (pool, wanted) = text.split_once('=')?;
        let (ipv4, ipv6) = wanted.split_once('/')?;
        let wanted = Wanted { ipv4: ipv4.parse().ok()?, ipv6: ipv6.parse().ok()? };
        (!pool.is_empty()).then(|| (Arc::from(pool), wanted))
    };
    let demand: Option<RangeDemand> =
        std::str::from_utf8(value).ok().and_then(|text| text.split(',').map(one).collect());
    demand.unwrap_or_else(|| [(DEFAULT_POOL.into(), Wanted { ipv4: 1, ipv6: 1 })].into())
}

/// The prefix of node registrations, which show which machine holds a node name.
pub fn nodes_prefix(cluster: &ClusterName) -> String {
    format!("{}nodes/", prefix(cluster))
}

pub fn node_key(cluster: &ClusterName, node: &NodeName) -> String {
    format!("{}{node}", nodes_prefix(cluster))
}

pub fn cluster_of_node_key(key: &str) -> Option<ClusterName> {
    let cluster = key.strip_prefix(ROOT)?.split('/').next()?.parse().ok()?;
    key.starts_with(&nodes_prefix(&cluster)).then_some(cluster)
}

/// The machine that holds a node name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Registration {
    /// The ID of the installation. It stays the same when the machine reboots or changes its name or address.
    pub id: String,
    pub boot_id: String,
    /// The machine's addresses.
    pub addresses: Vec<IpAddr>,
}

/// Encodes three words: ID, boot ID, and addresses separated by commas. An empty word is written as `-`.
pub fn encode_registration(registration: &Registration) -> Vec<u8> {
    let word = |text: &str| if text.is_empty() { "-".to_owned() } else { text.to_owned() };
    let addresses = registration.addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    format!("{} {} {}", word(&registration.id), word(&registration.boot_id), word(&addresses)).into_bytes()
}

/// Returns `None` if the value is not a registration in our format.
pub fn decode_registration(value: &[u8]) -> Option<Registration> {
    let mut words = std::str::from_utf8(value).ok()?.split(' ').map(|word| if word == "-" { "" } else { word });
    let (id, boot_id, addresses) = (words.next()?, words.next()?, words.next()?);
    let addresses = addresses.split(',').filter(|ip| !ip.is_empty()).map(|ip| ip.parse().ok());
    let addresses = addresses.collect::<Option<Vec<IpAddr>>>()?;
    let registration = Registration { id: id.to_owned(), boot_id: boot_id.to_owned(), addresses };
    words.next().is_none().then_some(registration)
}

/// A key without a value for each node that has had a Node object in Kubernetes. No lease.
pub fn kubernetes_nodes_prefix(cluster: &ClusterName) -> String {
    format!("{}kubernetes-nodes/", prefix(cluster))
}

/// Keys without a value by which nodes say what their cluster was called before. Leased.
pub fn former_prefix(cluster: &ClusterName) -> String {
    format!("{}former/", prefix(cluster))
}

/// The key by which a node says that its cluster had this name and id.
pub fn former_key(cluster: &ClusterName, former: &str, id: u32, node: &str) -> String {
    format!("{}{former}/{id}/{node}", former_prefix(cluster))
}

/// The name and id in what follows [`former_prefix`].
pub fn parse_former(rest: &str) -> Option<(ClusterName, u32)> {
    let mut parts = rest.split('/');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

/// For each node, the names of the nodes that do not respond to it. Leased.
pub fn unreachable_prefix(cluster: &ClusterName) -> String {
    format!("{}unreachable/", prefix(cluster))
}

pub fn unreachable_key(cluster: &ClusterName, node: &NodeName) -> String {
    format!("{}{node}", unreachable_prefix(cluster))
}

/// The nodes that most other nodes cannot reach, as determined by the operator. Leased.
pub fn lost_key(cluster: &ClusterName) -> String {
    format!("{}lost", prefix(cluster))
}

/// Encodes node names, separated by commas.
pub fn encode_nodes<'a>(nodes: impl Iterator<Item = &'a NodeName>) -> Vec<u8> {
    nodes.map(NodeName::as_str).collect::<Vec<_>>().join(",").into_bytes()
}

/// Decodes node names; invalid ones are skipped.
pub fn decode_nodes(value: &[u8]) -> BTreeSet<NodeName> {
    let text = std::str::from_utf8(value).unwrap_or_default();
    text.split(',').filter_map(|name| NodeName::try_new(name).ok()).collect()
}

/// Remote clusters that all hosts of this cluster connect to, each with its connection settings. An empty value means
/// that they should disconnect.
pub fn mesh_prefix(cluster: &ClusterName) -> String {
    format!("{}mesh/", prefix(cluster))
}

pub fn mesh_key(cluster: &ClusterName, remote: &ClusterName) -> String {
    format!("{}{remote}", mesh_prefix(cluster))
}

/// The text of the [`model::ClusterOptions`] that all nodes of the cluster last had in common. No lease.
pub fn options_key(cluster: &ClusterName) -> String {
    format!("{}options", prefix(cluster))
}

/// The [ranges](encode_ranges) of the operator's default pool. No lease.
pub fn pod_pools_key(cluster: &ClusterName) -> String {
    format!("{}pod-pools", prefix(cluster))
}

/// The text of the cluster's [`model::GlobalNamespaces`]. No lease.
pub fn global_namespaces_key(cluster: &ClusterName) -> String {
    format!("{}global-namespaces", prefix(cluster))
}

/// Below it, each server whose operator exports only annotated namespaces has an empty key with its host name. No lease.
pub fn private_by_default_prefix(cluster: &ClusterName) -> String {
    format!("{}private-by-default/", prefix(cluster))
}

/// The answer that an access has ended.
pub const MESH_REVOKED: &str = "revoked";

/// An empty key for each revoked user of the API server at this URL.
pub fn mesh_revoked_prefix(cluster: &ClusterName, url: &str) -> String {
    format!("{}mesh-revoked/{url}/", prefix(cluster))
}

/// Remote clusters whose access the API server shall end. Whoever asks writes an empty value, and deletes the key when
/// the API server has answered in it: [`MESH_REVOKED`], or another text if there was no access.
pub fn mesh_revocations_prefix(cluster: &ClusterName) -> String {
    format!("{}mesh-revocations/", prefix(cluster))
}

/// For the URL of each API server on plain hosts, the clusters that may read it. No lease, because an API server that is down
/// serves them again when it returns.
pub fn mesh_readers_prefix(cluster: &ClusterName) -> String {
    format!("{}mesh-readers/", prefix(cluster))
}

/// Encodes cluster names, separated by commas.
pub fn encode_clusters(clusters: &BTreeSet<ClusterName>) -> Vec<u8> {
    clusters.iter().map(ClusterName::as_str).collect::<Vec<_>>().join(",").into_bytes()
}

/// Decodes cluster names; invalid ones are skipped.
pub fn decode_clusters(value: &[u8]) -> BTreeSet<ClusterName> {
    String::from_utf8_lossy(value).split(',').filter_map(|name| name.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use model::NumericIdentity;

    use super::*;

    #[test]
    fn ours_stand_outside_ciliums_tree() {
        let east: ClusterName = "east".parse().unwrap();
        assert_eq!(leader_path(&east), "causeway/v1/east/leader");
        assert_eq!(freed_key(&east, NumericIdentity::new(7)), "causeway/v1/east/identity/freed/7");
        assert_eq!(ipam_request_key(&east, &"n".parse().unwrap()), "causeway/v1/east/ipam/requests/n");
        assert_eq!(ipam_node_key(&east, &"n".parse().unwrap()), "causeway/v1/east/ipam/nodes/n");
        assert_eq!(ipam_turn_key(&east), "causeway/v1/east/ipam/turn");
        let range = |pool: &str, cidr: &str| PodRange::new(pool, cidr.parse().unwrap());
        let ranges = [range("default", "10.0.0.0/24"), range("default", "fd00::/112"), range("blue", "10.5.0.0/28")];
        assert_eq!(encode_ranges(&ranges), b"10.0.0.0/24,fd00::/112,blue=10.5.0.0/28");
        assert_eq!(decode_ranges(&encode_ranges(&ranges)).unwrap(), ranges);
        for bad in ["10.0.0.0/24,", "=10.0.0.0/24", "blue=", ""] {
            assert_eq!(decode_ranges(bad.as_bytes()), None, "{bad}");
        }
        let demand: RangeDemand =
            [("blue".into(), Wanted { ipv4: 9, ipv6: 0 }), ("default".into(), Wanted { ipv4: 8, ipv6: 8 })].into();
        assert_eq!(encode_demand(&demand), b"blue=9/0,default=8/8");
        assert_eq!(decode_demand(&encode_demand(&demand)), demand);
        assert_eq!(decode_demand(b"cluster-pool")["default"], Wanted { ipv4: 1, ipv6: 1 });
        let registration = Registration {
            id: "1f".to_owned(),
            boot_id: String::new(),
            addresses: vec!["192.0.2.1".parse().unwrap(), "fd00::1".parse().unwrap()],
        };
        let bytes = encode_registration(&registration);
        assert_eq!(bytes, b"1f - 192.0.2.1,fd00::1");
        assert_eq!(decode_registration(&bytes), Some(registration));
        let empty = Registration::default();
        assert_eq!(decode_registration(&encode_registration(&empty)), Some(empty));
        for bad in ["", "a b", "a b c", "a b 192.0.2.1 d", "a b 192.0.2.1,x"] {
            assert_eq!(decode_registration(bad.as_bytes()), None, "{bad}");
        }
        assert_eq!(node_key(&east, &"n".parse().unwrap()), "causeway/v1/east/nodes/n");
        assert_eq!(unreachable_key(&east, &"n".parse().unwrap()), "causeway/v1/east/unreachable/n");
        let nodes: BTreeSet<NodeName> = ["a", "b"].map(|name| name.parse().unwrap()).into();
        assert_eq!(encode_nodes(nodes.iter()), b"a,b");
        assert_eq!(decode_nodes(b"a,,b,/,\n"), nodes);
        assert!(decode_nodes(b"").is_empty() && decode_nodes(b"\xff").is_empty());
    }
}
