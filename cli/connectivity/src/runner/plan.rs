//! What a test does with the pods that were deployed, or why it is skipped.

use serde_json::Value;

use super::super::catalog::{Form, Kind, Need, Policy, Test};
use super::super::scenario::Action;
use super::super::topology::Topology;

#[derive(Default)]
pub(super) struct Plan<'a> {
    pub(super) objects: Vec<Value>,
    /// Each action, and whether it must pass.
    pub(super) actions: Vec<(Action<'a>, bool)>,
}

impl<'a> Plan<'a> {
    /// The error is the reason to skip the test.
    pub(super) fn of(test: &Test, topology: &'a Topology, namespace: &str) -> Result<Self, &'static str> {
        let traffic = match &test.kind {
            Kind::Traffic(traffic) | Kind::Metrics(traffic) => traffic,
            Kind::Encryption(_, true)
                if topology.encryption.wireguard.as_ref().is_none_or(|it| it.node_encryption != "Enabled") =>
            {
                return Err("it needs agents with --encrypt-node");
            }
            Kind::Encryption(..) if topology.encryption.nodes.is_empty() => {
                return Err("it needs two nodes with encryption");
            }
            Kind::Encryption(traffic, _) => traffic,
            Kind::IpsecErrors if topology.encryption.ipsec.is_none() => {
                return Err("it needs agents with --enable-ipsec");
            }
            Kind::IpsecErrors | Kind::Health | Kind::Drops => return Ok(Self::default()),
            Kind::Unsupported(reason) => return Err(reason),
        };
        match traffic.needs {
            Some(Need::RemoteCluster) if topology.parties.iter().all(|party| !party.is_remote) => {
                return Err("it needs --multi-cluster");
            }
            Some(Need::HostFirewall) if !topology.has_host_firewall => {
                return Err("it needs agents with --enable-host-firewall");
            }
            Some(Need::EgressGateway) if topology.gateway_hostname.is_none() => {
                return Err("it needs two nodes of Kubernetes, and agents with --enable-egress-gateway");
            }
            Some(Need::Authentication) if !topology.has_authentication => {
                return Err("it needs agents with --mesh-auth-mutual-enabled");
            }
            Some(Need::Envoy) if !topology.has_envoy => return Err("it needs nodes with Envoy"),
            _ => {}
        }
        if matches!(traffic.policy, Some((Form::Kubernetes, _))) && !topology.has_network_policies {
            return Err("the agents run with --enable-k8s-networkpolicy=false");
        }
        if let Some(first) = traffic.scenarios.first().filter(|first| first.actions(topology).is_empty()) {
            return Err(first.needs());
        }
        let objects = traffic.policy.map(|(form, spec)| Policy { form, namespace, topology }.objects(&test.name, spec));
        let objects = objects.unwrap_or_default();
        // A pod of another plain host does not get the policy, so its ingress is not what the test expects.
        let is_for_ingress = |spec: &Value| spec.get("ingress").is_some() || spec["policyTypes"][0] == "Ingress";
        let is_ingress = objects.iter().any(|object| is_for_ingress(&object["spec"]));
        let actions = traffic.scenarios.iter().flat_map(|scenario| scenario.actions(topology));
        let actions = actions.filter(|action| !is_ingress || action.to.is_controlled || !action.to.role.is_echo());
        Ok(Self { actions: actions.map(|action| (action.clone(), (traffic.allows)(&action))).collect(), objects })
    }
}
