//! Decides which keys of a cluster are copied: by the key and, for addresses and
//! identities, by a few bytes of the value.
//!
//! Agents check everything again and know more. The checks here save them work, and protect stock
//! Cilium agents, which do not check.

use std::sync::Arc;

use clustermesh::{ClaimRegistry, quota};
use model::{ClusterId, ClusterIdLayout, ClusterName, NumericIdentity, Prefix};
use wire::key::Resource;

/// The longest name of a key, in bytes: at most two names of 253 characters each.
const MAX_NAME: usize = 512;

/// The largest value of a node, an address or an identity, in bytes. Agents have the same limit.
const MAX_VALUE: usize = 64 << 10;

/// The largest value of a service or an endpoint slice, in bytes: enough for thousands of backends.
/// etcd refuses requests of 1.5 MiB.
const MAX_LARGE_VALUE: usize = 1 << 20;

/// The rules for one cluster.
pub(super) struct Rules {
    pub(super) cluster: ClusterName,
    pub(super) id: ClusterId,
    pub(super) layout: ClusterIdLayout,
    /// What to check addresses against. `None` without `--kvstoremesh-validate`: values are not checked.
    pub(super) claims: Option<Arc<ClaimRegistry>>,
}

/// A key that is not copied.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Refused {
    /// The broken rule, in one word.
    pub(super) rule: &'static str,
    pub(super) why: String,
}

// === impl Rules ===

impl Rules {
    /// Checks whether a key may be copied.
    ///
    /// # Errors
    ///
    /// The rule that the key breaks.
    pub(super) fn check(&self, resource: Resource, name: &str, value: &[u8]) -> Result<(), Refused> {
        let refused = |rule, why| Err(Refused { rule, why });
        let large = matches!(resource, Resource::Services | Resource::ServiceExports | Resource::EndpointSlices);
        let limit = if large { MAX_LARGE_VALUE } else { MAX_VALUE };
        if value.len() > limit || name.len() > MAX_NAME {
            return refused("size", format!("{} bytes are more than {limit}", value.len().max(name.len())));
        }
        match resource {
            Resource::Ip => {
                if name.parse::<Prefix>().is_err() {
                    return refused("key", "it names no address".to_owned());
                }
                self.claims.as_ref().map_or(Ok(()), |claims| self.check_ip(claims, name, value))
            }
            Resource::Identities => {
                let Ok(id) = name.parse::<NumericIdentity>() else {
                    return refused("key", "it names no identity".to_owned());
                };
                if id.is_reserved() || !self.layout.owns(self.id, id) {
                    return refused("identity", format!("{id} is not in the range of {}", self.cluster));
                }
                if self.claims.is_some() && !wire::labels::is_of(value, &self.cluster) {
                    let label = model::keys::POLICY_CLUSTER;
                    return refused("labels", format!("label k8s:{label} is not {}", self.cluster));
                }
                Ok(())
            }
            _ => {
                let parts = if resource == Resource::Nodes { 1 } else { 2 };
                let right = name.split('/').count() == parts && name.split('/').all(|part| !part.is_empty());
                if right { Ok(()) } else { refused("key", format!("it must have {parts} parts")) }
            }
        }
    }

    fn check_ip(&self, claims: &ClaimRegistry, name: &str, value: &[u8]) -> Result<(), Refused> {
        let refused = |rule, why| Err(Refused { rule, why });
        let (prefix, id) = match wire::ip::claim("value", name, value) {
            Ok(claim) => claim,
            Err(error) => return refused("value", error.to_string()),
        };
        if !id.is_reserved() && !self.layout.owns(self.id, id) {
            return refused("identity", format!("{id} is not in the range of {}", self.cluster));
        }
        match claims.check(&self.cluster, prefix, id) {
            Ok(()) => Ok(()),
            Err(why) => refused("address", why.to_string()),
        }
    }

    /// The most keys that are copied of a resource.
    pub(super) fn quota(&self, resource: Resource) -> usize {
        quota(resource, self.layout)
    }

    /// Whether a refused value also deletes the key's previous value. This is so for addresses, whose owner has given
    /// up the old claim. For other resources, the last valid value stays, as in agents.
    pub(super) fn refusal_withdraws(resource: Resource) -> bool {
        resource == Resource::Ip
    }
}

#[cfg(test)]
mod tests {
    use model::{AddressKind, Node, NodeAddress};
    use tables::NodeRow;

    use super::*;

    /// The rules of east for west. East has one node, with address 192.0.2.1 and pod CIDR 10.1.1.0/24.
    fn rules(validate: bool) -> Rules {
        let (nodes, reader) = statedb::table();
        let mut node = Node::new("e1".parse().unwrap(), "east".parse().unwrap(), ClusterId::try_new(1).unwrap());
        node.addresses.push(NodeAddress { kind: AddressKind::InternalIp, ip: "192.0.2.1".parse().unwrap() });
        node.ipv4_alloc_cidr = Some("10.1.1.0/24".parse().unwrap());
        nodes.upsert(NodeRow { node: Arc::new(node) });
        Rules {
            cluster: "west".parse().unwrap(),
            id: ClusterId::try_new(2).unwrap(),
            layout: ClusterIdLayout::Max255,
            claims: validate.then(|| ClaimRegistry::new("east".parse().unwrap(), reader, None)),
        }
    }

    fn check(rules: &Rules, resource: Resource, name: &str, value: &str, expected: &str) {
        let got = rules.check(resource, name, value.as_bytes());
        assert_eq!(got.as_ref().map_or_else(|refused| refused.rule, |()| "ok"), expected, "{name} {value}: {got:?}");
    }

    #[test]
    fn attacks_on_stock_agents_are_not_copied() {
        let rules = rules(true);
        let ip = |name: &str, id: u64, expected: &str| {
            check(&rules, Resource::Ip, name, &format!(r#"{{"IP":"{name}","ID":{id}}}"#), expected);
        };
        ip("10.2.1.7", 131_072, "ok");
        ip("10.2.1.7", 196_607, "ok");
        for other in [196_608, 65_536, 256, 4_294_967_295] {
            ip("10.2.1.7", other, "identity");
        }
        ip("10.2.1.7", 1 << 32, "value");
        for allowed in [1, 4, 6, 8] {
            ip("10.2.1.7", allowed, "ok");
        }
        for reserved in [0, 2, 3, 5, 7, 9, 128] {
            ip("10.2.1.7", reserved, "address");
        }
        for ours in ["10.1.1.9", "192.0.2.1", "169.254.1.1", "127.0.0.1", "224.0.0.1", "0.0.0.0", "::1", "fe80::1"] {
            ip(ours, 131_072, "address");
        }
        let wide = |name: &str, mask: &str, expected: &str| {
            let ip = name.split('/').next().unwrap();
            let value = format!(r#"{{"IP":"{ip}","Mask":"{mask}","ID":131072}}"#);
            check(&rules, Resource::Ip, name, &value, expected);
        };
        wide("0.0.0.0/0", "AAAAAA==", "address");
        wide("10.0.0.0/8", "/wAAAA==", "address");
        wide("10.2.0.0/16", "//8AAA==", "ok");
        check(&rules, Resource::Ip, "10.2.1.7", r#"{"IP":"10.1.1.9","ID":131072}"#, "value");
        check(&rules, Resource::Identities, "131073", "k8s:io.cilium.k8s.policy.cluster=west;", "ok");
        check(&rules, Resource::Identities, "131073", "k8s:io.cilium.k8s.policy.cluster=east;", "labels");
        check(&rules, Resource::Identities, "131073", "k8s:app=a;", "labels");
    }

    #[test]
    fn keys_are_judged_without_their_values() {
        let rules = rules(false);
        check(&rules, Resource::Ip, "10.2.1.7", "anything", "ok");
        check(&rules, Resource::Ip, "ours", "", "key");
        check(&rules, Resource::Ip, "10.2.1.7/99", "", "key");
        check(&rules, Resource::Identities, "131073", "anything", "ok");
        for (name, expected) in [("65537", "identity"), ("1", "identity"), ("x", "key"), ("id/131073", "key")] {
            check(&rules, Resource::Identities, name, "", expected);
        }
        for (resource, name, expected) in [
            (Resource::Nodes, "n1", "ok"),
            (Resource::Nodes, "n1/x", "key"),
            (Resource::Nodes, "", "key"),
            (Resource::Services, "ns/s", "ok"),
            (Resource::Services, "s", "key"),
            (Resource::ServiceExports, "ns/", "key"),
            (Resource::EndpointSlices, "ns/s/x", "key"),
        ] {
            check(&rules, resource, name, "", expected);
        }
        check(&rules, Resource::Nodes, "n1", &"x".repeat(70_000), "size");
        check(&rules, Resource::Services, "ns/s", &"x".repeat(70_000), "ok");
        check(&rules, Resource::Services, "ns/s", &"x".repeat(1_100_000), "size");
    }
}
