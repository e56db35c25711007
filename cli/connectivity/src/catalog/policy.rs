//! Builds the policy of a test. In every form it concerns pods of the test's namespaces only.

use std::net::IpAddr;

use ipnet::IpNet;
use model::Prefix;
use serde_json::{Value, json};

use super::super::objects::{object, second_namespace};
use super::super::topology::{Role, Topology};
use super::Spec;

const NAMESPACE: &str = "io.kubernetes.pod.namespace";
pub(super) const CLUSTER: &str = "io.cilium.k8s.policy.cluster";
pub(super) const ACCOUNT: &str = "io.cilium.k8s.policy.serviceaccount";
pub(in super::super) const EGRESS_GATEWAY_POLICY: &str = "CiliumEgressGatewayPolicy";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) enum Form {
    Namespaced,
    Clusterwide,
    Kubernetes,
    EgressGateway,
}

/// What a spec may refer to.
pub(in super::super) struct Policy<'a> {
    pub(in super::super) form: Form,
    pub(in super::super) namespace: &'a str,
    pub(in super::super) topology: &'a Topology,
}

impl Policy<'_> {
    /// The policy of a test, and the CIDR group that it refers to. Its name begins with the namespace and a dot.
    pub(in super::super) fn objects(&self, test: &str, spec: Spec) -> Vec<Value> {
        let (api_version, kind) = match self.form {
            Form::Namespaced => ("cilium.io/v2", "CiliumNetworkPolicy"),
            Form::Clusterwide => ("cilium.io/v2", "CiliumClusterwideNetworkPolicy"),
            Form::Kubernetes => ("networking.k8s.io/v1", "NetworkPolicy"),
            Form::EgressGateway => ("cilium.io/v2", EGRESS_GATEWAY_POLICY),
        };
        let mut policy = object(api_version, kind, &format!("{}.{test}", self.namespace), self.namespace);
        if self.has_namespace() {
            policy["metadata"]["namespace"] = self.namespace.into();
        }
        policy["spec"] = spec(self);
        let mut group = object("cilium.io/v2", "CiliumCIDRGroup", self.namespace, self.namespace);
        group["spec"] = json!({"externalCIDRs": self.hosts(Role::External)});
        let has_group = policy["spec"].to_string().contains("cidrGroupRef");
        has_group.then_some(group).into_iter().chain([policy]).collect()
    }

    /// Selects the pods that the policy is for.
    pub(super) fn subject(&self, mut labels: Value) -> Value {
        if !self.has_namespace() {
            labels[NAMESPACE] = self.namespace.into();
        }
        json!({"matchLabels": labels})
    }

    /// The same by an expression: of the clients, it selects `client` alone.
    pub(super) fn subject_by_expression(&self) -> Value {
        let mut selector = self.subject(json!({}));
        let is_client = json!({"key": "kind", "operator": "In", "values": ["client"]});
        selector["matchExpressions"] = json!([is_client, {"key": "other", "operator": "DoesNotExist"}]);
        selector
    }

    /// Selects peers, in any cluster.
    pub(super) fn peer(&self, labels: Value) -> Value {
        let mut selector = self.subject(labels);
        selector["matchExpressions"] = json!([{"key": CLUSTER, "operator": "Exists"}]);
        selector
    }

    /// Selects the echo pods by an expression.
    pub(super) fn echo_by_expression(&self) -> Value {
        let mut selector = self.subject(json!({}));
        let no_client = json!({"key": "kind", "operator": "NotIn", "values": ["client"]});
        selector["matchExpressions"] = json!([{"key": CLUSTER, "operator": "Exists"}, no_client]);
        selector
    }

    /// Selects the pods of the second namespace.
    pub(super) fn foreign(&self) -> Value {
        json!({"matchLabels": {NAMESPACE: second_namespace(self.namespace)}})
    }

    pub(super) fn remote_cluster(&self) -> &str {
        self.topology.parties.iter().find(|party| party.is_remote).map_or("", |party| &party.cluster)
    }

    pub(super) fn external_port(&self) -> Value {
        tcp(self.topology.external_port)
    }

    /// The addresses of an external party, as CIDRs.
    pub(super) fn hosts(&self, role: Role) -> Vec<String> {
        self.ips(role).map(|ip| IpNet::from(ip).to_string()).collect()
    }

    /// For each family a CIDR with both external addresses, except the second.
    pub(super) fn external_except_other(&self) -> Vec<Value> {
        let set = |(one, other): (IpAddr, IpAddr)| {
            let cidr = Prefix::host(one).widening().find(|cidr| cidr.contains(other))?;
            Some(json!({"cidr": cidr.to_string(), "except": [IpNet::from(other).to_string()]}))
        };
        self.ips(Role::External).zip(self.ips(Role::OtherExternal)).filter_map(set).collect()
    }

    fn has_namespace(&self) -> bool {
        matches!(self.form, Form::Namespaced | Form::Kubernetes)
    }

    fn ips(&self, role: Role) -> impl Iterator<Item = IpAddr> {
        self.topology.find(role).into_iter().flat_map(|party| party.ips.iter().copied())
    }
}

/// `toPorts` for a number or a name.
pub(super) fn tcp(port: impl ToString) -> Value {
    json!([{"ports": [{"port": port.to_string(), "protocol": "TCP"}]}])
}

/// `icmps` for the echo requests of both families.
pub(super) fn pings() -> Value {
    json!([{"fields": [{"family": "IPv4", "type": 8}, {"family": "IPv6", "type": 128}]}])
}
