//! The identities and policies of a large cluster.

use model::{Aggregates, ClusterId, ClusterIdLayout, Labels, NumericIdentity};
use serde_json::{Value, json};

pub(crate) const IDENTITIES: usize = 65_000;
/// The port of the broad rules.
const BROAD_PORT: u16 = 9090;
const TIERS: usize = 5;

/// There are as many applications as policies, and the identities are spread over them evenly. Each policy lets one
/// application reach one local identity on a port of its own, so every selector is in use on this node.
#[derive(Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) policies: usize,
    /// The first identities are those of this node's pods.
    pub(crate) local: usize,
    /// Divides `local`.
    pub(crate) namespaces: usize,
    /// Each policy also lets in a fifth of all identities.
    pub(crate) broad: bool,
}

impl Shape {
    pub(crate) fn labels(self, number: usize) -> Vec<String> {
        let namespace = number % self.policies % self.namespaces;
        vec![
            format!("k8s:app=a{}", number % self.policies),
            format!("k8s:instance=i{number}"),
            format!("k8s:io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name=n{namespace}"),
            "k8s:io.cilium.k8s.policy.cluster=east".to_owned(),
            "k8s:io.cilium.k8s.policy.serviceaccount=default".to_owned(),
            format!("k8s:io.kubernetes.pod.namespace=n{namespace}"),
            format!("k8s:tier=t{}", number / 7 % TIERS),
        ]
    }

    pub(crate) fn identity(self, number: usize) -> (NumericIdentity, Labels) {
        (id(number), self.labels(number).iter().map(|label| label.parse().unwrap()).collect())
    }

    pub(crate) fn policy(self, number: usize, [port, broad_port]: [u16; 2]) -> Value {
        let subject = number % self.local;
        let allow = |labels: Value, port: u16| {
            let ports = [json!({"port": port.to_string(), "protocol": "TCP"})];
            json!({"fromEndpoints": [{"matchLabels": labels}], "toPorts": [{"ports": ports}]})
        };
        let mut ingress = vec![allow(json!({"app": format!("a{number}")}), port)];
        ingress.extend(self.broad.then(|| allow(json!({"tier": format!("t{}", subject % TIERS)}), broad_port)));
        json!({
            "apiVersion": "cilium.io/v2", "kind": "CiliumNetworkPolicy",
            "metadata": {"namespace": format!("n{}", subject % self.namespaces), "name": format!("p{number}")},
            "spec": {"endpointSelector": {"matchLabels": {"instance": format!("i{subject}")}}, "ingress": ingress},
        })
    }
}

/// The ports that a policy opens at first: by its narrow rule, and by its broad one.
pub(crate) fn ports(policy: usize) -> [u16; 2] {
    [10_000 + policy as u16, BROAD_PORT]
}

pub(crate) fn id(number: usize) -> NumericIdentity {
    NumericIdentity::new(aggregates().first + number as u32)
}

pub(crate) fn aggregates() -> Aggregates {
    Aggregates::new(ClusterIdLayout::Max255, ClusterId::try_new(1).unwrap())
}
