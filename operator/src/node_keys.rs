//! The keys of a node: its own, those of its pods' addresses, and its pod CIDRs.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use kvstore::{Backend, Cause, Compare, KEY_LEASE_TTL, KeyValue, LeaseId, Op, Range, Txn, list};
use model::{ClusterName, Node, NodeName, Prefix};
use wire::{Source, cluster_config, identity, ip, own};

/// How long a node's key says that it is removed before it is deleted, so that API servers and mirrors pass that on.
const ANNOUNCED: Duration = Duration::from_secs(1);

/// The keys of a node in the store.
#[derive(Debug, Default)]
pub struct NodeKeys {
    /// Pod addresses and references to identities. They are deleted first, so that no entry points to a node that no
    /// longer exists.
    users: Vec<Bytes>,
    addresses: usize,
    /// The node's own keys.
    own: Vec<Bytes>,
    /// The one of them that other nodes import.
    published: Option<KeyValue>,
    /// A key and a value that stand in for that one if the store lacks it. After a restore, readers still have the node.
    stand_in: Option<(Bytes, Vec<u8>)>,
    /// Then some readers may not have found the store yet.
    is_restored: bool,
    ranges: Vec<Prefix>,
    /// The key that must be updated when a pod CIDR is released.
    turn: Bytes,
    leases: BTreeSet<LeaseId>,
}

// === impl NodeKeys ===

impl NodeKeys {
    /// Reads the keys of a node.
    pub async fn find(store: &dyn Backend, cluster: &ClusterName, name: &NodeName) -> Result<Self> {
        let mut left = Self { turn: own::ipam_turn_key(cluster).into(), ..Self::default() };
        let mut hosts: BTreeSet<IpAddr> = BTreeSet::new();
        let node_key = wire::node::key(cluster, name);
        let range_key = own::ipam_node_key(cluster, name);
        let keys = [
            own::node_key(cluster, name),
            own::ipam_request_key(cluster, name),
            own::unreachable_key(cluster, name),
            own::mesh_view_key(cluster, name),
            own::kept_objects_key(cluster, name),
            range_key.clone(),
            // The node's own key comes last: other nodes need it to reach the remaining pods.
            node_key.clone(),
        ];
        for key in keys {
            let Some(kv) = store.range(Range::key(key.clone())).await?.kvs.pop() else { continue };
            if key == node_key {
                let node = wire::node::decode(&key, name.as_str(), &kv.value);
                hosts.extend(node.iter().flat_map(|node| node.addresses.iter().map(|address| address.ip)));
                left.published = Some(kv.clone());
            } else if key == range_key {
                let ranges = own::decode_ranges(&kv.value).unwrap_or_default();
                left.ranges = ranges.into_iter().map(|range| range.cidr).collect();
            } else if let Some(registration) = own::decode_registration(&kv.value) {
                hosts.extend(registration.addresses);
            }
            left.leases.extend(kv.lease);
            left.own.push(kv.key);
        }
        let first_store = store.range(Range::key(own::ipam_first_store_key(cluster))).await?;
        left.is_restored = first_store.kvs.iter().any(|kv| kv.value != format!("{:x}", first_store.header.cluster_id));
        // After a restore no other node may have been published yet, and the operator may not have run yet.
        let config_key = cluster_config::key(cluster);
        let config = store.range(Range::key(config_key.clone())).await?.kvs.pop();
        let mut cluster_id =
            config.and_then(|kv| cluster_config::decode(&config_key, &kv.value).ok()).map(|config| config.id);
        // A new node may have got the address of this one.
        let prefix = wire::node::prefix(Source::State, cluster);
        for kv in list(store, prefix.clone(), 0).await?.kvs.iter().filter(|kv| kv.key != node_key.as_bytes()) {
            let key = String::from_utf8_lossy(&kv.key);
            let other = wire::node::decode(&key, key.strip_prefix(&prefix).unwrap_or_default(), &kv.value);
            cluster_id = cluster_id.or(other.as_ref().ok().map(|other| other.cluster_id));
            hosts.retain(|ip| !other.iter().flat_map(|node| node.addresses.iter()).any(|it| it.ip == *ip));
        }
        if let (Some(cluster_id), None) = (cluster_id, &left.published) {
            let node = Node::new(name.clone(), cluster.clone(), cluster_id);
            left.stand_in = Some((node_key.into(), wire::node::encode(&node)));
        }
        if hosts.is_empty() {
            return Ok(left);
        }
        let prefix = ip::prefix(Source::State);
        for kv in list(store, prefix.clone(), 0).await?.kvs {
            let key = String::from_utf8_lossy(&kv.key).into_owned();
            let entry = key.strip_prefix(&prefix).and_then(|name| ip::decode(&key, name, &kv.value).ok());
            if entry.and_then(|entry| entry.host_ip).is_some_and(|host| hosts.contains(&host)) {
                left.addresses += 1;
                left.users.push(kv.key);
            }
        }
        for kv in list(store, identity::value_prefix_all(), 0).await?.kvs {
            let key = String::from_utf8_lossy(&kv.key).into_owned();
            let host = identity::parse_value_key(&key).and_then(|(_, host)| host.parse().ok());
            if host.is_some_and(|host: IpAddr| hosts.contains(&host)) {
                left.users.push(kv.key);
            }
        }
        Ok(left)
    }

    /// Whether the store has nothing of the node.
    pub fn is_empty(&self) -> bool {
        self.own.is_empty() && self.users.is_empty()
    }

    /// Whether agents may know the node although the store has nothing of it.
    pub fn is_of_restored_store(&self) -> bool {
        self.is_restored
    }

    /// Whether the node's agent still writes to the store. It takes some seconds to find out that it does not.
    pub async fn is_agent_running(store: &dyn Backend, cluster: &ClusterName, name: &NodeName) -> Result<bool> {
        Ok(reflector::is_agent_running(store, cluster, name, reflector::AGENT_ANSWERS_WITHIN).await?)
    }

    /// The longest remaining time of its leases; `None` if it has no lease.
    pub async fn lease_time_left(&self, store: &dyn Backend) -> Result<Option<Duration>> {
        let mut longest = None;
        for lease in &self.leases {
            match store.lease_time_left(*lease).await {
                Ok(left) => longest = longest.max(Some(left)),
                Err(error) if error.cause == Cause::LeaseNotFound => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(longest)
    }

    /// Deletes all keys, and returns a description. One key at a time: agents treat keys that disappear together as the
    /// end of a lease, and keep them.
    pub async fn remove(mut self, store: &dyn Backend) -> Result<String> {
        for key in &self.users {
            store.delete(key.clone()).await?;
        }
        // Without the mark, readers take the delete of a node for the end of its lease.
        if let Some(kv) = &self.published
            && let Some(marked) = wire::node::mark_removed(&kv.value)
        {
            let on_its_lease = Compare::CreateRevision(kv.key.clone(), kv.create_revision);
            store.txn(Txn::when([on_its_lease]).then([Op::put(kv.key.clone(), marked, kv.lease)])).await?;
            runtime::sleep(ANNOUNCED).await;
        }
        if let Some((key, value)) = &self.stand_in
            && let Some(marked) = wire::node::mark_removed(value)
        {
            // The lease takes the key away also if this process dies, and leaves one that an agent has written meanwhile.
            let lease = store.lease_grant(KEY_LEASE_TTL).await?.id;
            let is_absent = Compare::Version(key.clone(), 0);
            store.txn(Txn::when([is_absent]).then([Op::put(key.clone(), marked, Some(lease))])).await?;
            // In a restored store it stays for as long as readers would keep the node.
            if !self.is_restored {
                runtime::sleep(ANNOUNCED).await;
                self.leases.insert(lease);
            }
        }
        for key in &self.own {
            // Makes a concurrent allocation of pod CIDRs fail and start again.
            let ops = [Op::delete(key.clone()), Op::put(self.turn.clone(), "", None)];
            let ranges = !self.ranges.is_empty();
            store.txn(Txn::when([]).then(ops.into_iter().take(if ranges { 2 } else { 1 }))).await?;
        }
        for lease in &self.leases {
            match store.lease_revoke(*lease).await {
                Err(error) if error.cause != Cause::LeaseNotFound => return Err(error.into()),
                _ => {}
            }
        }
        let mut what =
            vec![format!("{} keys of its own", self.own.len()), format!("{} addresses of pods", self.addresses)];
        if !self.ranges.is_empty() {
            let ranges = self.ranges.iter().map(ToString::to_string).collect::<Vec<_>>();
            what.push(format!("the pod ranges {}, which other nodes may get now", ranges.join(", ")));
        }
        Ok(what.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use kvstore::fake::Fake;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn everything_of_the_node_goes_and_nothing_of_others() {
        let fake = Fake::new();
        let (cluster, name): (ClusterName, NodeName) = ("east".parse().unwrap(), "n2".parse().unwrap());
        let lease = fake.lease_grant(KEY_LEASE_TTL).await.unwrap().id;
        let node = |name: &str, ip: &str| {
            format!(
                r#"{{"Name":"{name}","Cluster":"east","IPAddresses":[{{"Type":"InternalIP","IP":"{ip}"}}],"ClusterID":1,"Source":"local"}}"#
            )
        };
        let address =
            |ip: &str, host: &str| format!(r#"{{"IP":"{ip}","Mask":null,"HostIP":"{host}","ID":70000,"Key":0}}"#);
        let of_n2 = [
            ("cilium/state/nodes/v1/east/n2", node("n2", "192.0.2.2")),
            ("causeway/v1/east/nodes/n2", "id boot 192.0.2.2".to_owned()),
            ("cilium/state/ip/v1/default/10.0.2.2", address("10.0.2.2", "192.0.2.2")),
            ("cilium/state/identities/v1/value/k8s:app=web;/192.0.2.2", "70000".to_owned()),
        ];
        let others = [
            ("cilium/state/nodes/v1/east/n22", node("n22", "192.0.2.22")),
            ("cilium/state/ip/v1/default/10.0.22.2", address("10.0.22.2", "192.0.2.22")),
            ("cilium/state/identities/v1/value/k8s:app=web;/192.0.2.22", "70000".to_owned()),
            ("causeway/v1/east/ipam/nodes/n22", "10.0.22.0/24".to_owned()),
        ];
        for (key, value) in of_n2 {
            fake.put(key.into(), value.into(), Some(lease)).await.unwrap();
        }
        fake.put("causeway/v1/east/ipam/nodes/n2".into(), "10.0.2.0/24".into(), None).await.unwrap();
        for (key, value) in others.clone() {
            fake.put(key.into(), value.into(), None).await.unwrap();
        }
        let left = NodeKeys::find(&fake, &cluster, &name).await.unwrap();
        assert_eq!(left.lease_time_left(&fake).await.unwrap(), Some(KEY_LEASE_TTL));
        let text = left.remove(&fake).await.unwrap();
        let expected =
            "3 keys of its own, 1 addresses of pods, the pod ranges 10.0.2.0/24, which other nodes may get now";
        assert_eq!(text, expected);
        let mut kept: Vec<_> = others.iter().map(|(key, _)| *key).chain(["causeway/v1/east/ipam/turn"]).collect();
        kept.sort_unstable();
        let found = list(&fake, "c", 0).await.unwrap().kvs;
        assert_eq!(found.iter().map(|kv| String::from_utf8_lossy(&kv.key)).collect::<Vec<_>>(), kept);
        assert!(NodeKeys::find(&fake, &cluster, &name).await.unwrap().is_empty());
    }

    /// Regression: the command said "removed", and agents kept the node.
    #[tokio::test(start_paused = true)]
    async fn a_restored_store_without_any_node_announces_the_removal() {
        let fake = Fake::new();
        let (cluster, name): (ClusterName, NodeName) = ("east".parse().unwrap(), "n2".parse().unwrap());
        fake.put(own::ipam_first_store_key(&cluster).into(), "abc".into(), None).await.unwrap();
        fake.put(cluster_config::key(&cluster).into(), r#"{"id":7}"#.into(), None).await.unwrap();
        NodeKeys::find(&fake, &cluster, &name).await.unwrap().remove(&fake).await.unwrap();
        let node = wire::node::encode(&Node::new(name.clone(), cluster.clone(), "7".parse().unwrap()));
        let announced = fake.range(Range::key(wire::node::key(&cluster, &name))).await.unwrap().kvs.pop();
        assert_eq!(announced.map(|kv| kv.value.to_vec()), wire::node::mark_removed(&node));
    }
}
