//! The tests, in the order in which they run. The names are those of `cilium connectivity test`.

mod allow;
mod deny;
mod egress_gateway;
mod http;
mod policy;
mod unsupported;

use serde_json::{Value, json};

pub(super) use self::policy::{EGRESS_GATEWAY_POLICY, Form, Policy};
use super::scenario::Scenario::*;
use super::scenario::{Action, Scenario};

pub(super) struct Test {
    pub(super) name: String,
    pub(super) kind: Kind,
}

pub(super) enum Kind {
    Traffic(Traffic),
    /// The agents' own probes of other nodes.
    Health,
    /// Traffic that a policy allows, and the agents' counters of forwarded packets.
    Metrics(Traffic),
    /// The agents' counters of dropped packets.
    Drops,
    /// Traffic, and a capture on each node meanwhile. With `true`, what nodes themselves send must be encrypted too.
    Encryption(Traffic, bool),
    /// The kernel's counters of packets that IPsec has dropped.
    IpsecErrors,
    /// Never run, for this reason.
    Unsupported(&'static str),
}

/// Scenarios under a policy.
#[derive(Clone)]
pub(super) struct Traffic {
    /// Its first scenario is the one that it is about: if that has no actions, it is skipped.
    pub(super) scenarios: Vec<Scenario>,
    /// The kind and the spec of the policy.
    pub(super) policy: Option<(Form, Spec)>,
    /// Whether an action must pass. If not, it must be denied.
    pub(super) allows: fn(&Action<'_>) -> bool,
    pub(super) needs: Option<Need>,
}

/// What a test needs beyond the parties of its scenarios.
#[derive(Clone, Copy)]
pub(super) enum Need {
    RemoteCluster,
    HostFirewall,
    EgressGateway,
    Envoy,
    Authentication,
}

type Spec = fn(&Policy<'_>) -> Value;

/// Collects tests.
#[derive(Default)]
struct Catalog(Vec<Test>);

pub(super) fn all() -> Vec<Test> {
    let mut catalog = Catalog::default();
    let everything = [
        PodToPod,
        ClientToClient,
        AcrossNamespaces,
        PodToService,
        PodToLoadBalancer,
        PodToHost,
        PodToHostPort,
        HostToPod,
        HostToService,
        PodToDns,
        PodToCidr,
        PodToWorld,
    ];
    catalog.open("no-policies", &everything);
    catalog.open("no-policies-extra", &[PodToNodePort]);
    catalog.open("no-policies-from-outside", &[FromCidrToPod]);
    catalog.open("client-to-itself", &[PodToItself]);
    catalog.open("north-south-loadbalancing", &[OutsideToNodePort]);
    allow::add(&mut catalog);
    deny::add(&mut catalog);
    http::add(&mut catalog);
    egress_gateway::add(&mut catalog);
    let spec: Spec = |p| {
        let (from, to) = (json!({"fromEntities": ["all"]}), json!({"toEntities": ["all"]}));
        json!({"endpointSelector": p.subject(json!({})), "ingress": [from], "egress": [to]})
    };
    let traffic =
        Traffic { scenarios: vec![PodToPod], policy: Some((Form::Namespaced, spec)), allows: |_| true, needs: None };
    catalog.add("allow-all-with-metrics-check", Kind::Metrics(traffic));
    let open =
        |scenarios: &[Scenario]| Traffic { scenarios: scenarios.to_vec(), policy: None, allows: |_| true, needs: None };
    catalog.add("pod-to-pod-encryption", Kind::Encryption(open(&[PodToPod, PodToService]), false));
    catalog.add("node-to-node-encryption", Kind::Encryption(open(&[PodToHost, HostToPod]), true));
    catalog.add("no-ipsec-xfrm-errors", Kind::IpsecErrors);
    catalog.add("health", Kind::Health);
    catalog.add("no-unexpected-packet-drops", Kind::Drops);
    for (reason, names) in unsupported::TESTS {
        names.iter().for_each(|name| catalog.add(name, Kind::Unsupported(reason)));
    }
    catalog.0
}

impl Catalog {
    fn add(&mut self, name: &str, kind: Kind) {
        self.0.push(Test { name: name.to_owned(), kind });
    }

    /// Adds a test without a policy.
    fn open(&mut self, name: &str, scenarios: &[Scenario]) {
        self.add(
            name,
            Kind::Traffic(Traffic { scenarios: scenarios.to_vec(), policy: None, allows: |_| true, needs: None }),
        );
    }

    /// Adds a test with a CiliumNetworkPolicy.
    fn test(
        &mut self,
        name: &str,
        scenarios: &[Scenario],
        allows: fn(&Action<'_>) -> bool,
        spec: Spec,
    ) -> Variants<'_> {
        let traffic =
            Traffic { scenarios: scenarios.to_vec(), policy: Some((Form::Namespaced, spec)), allows, needs: None };
        self.add(name, Kind::Traffic(traffic.clone()));
        Variants { catalog: self, name: name.to_owned(), traffic, spec }
    }
}

/// Adds the other forms of the last test.
struct Variants<'a> {
    catalog: &'a mut Catalog,
    name: String,
    traffic: Traffic,
    spec: Spec,
}

impl Variants<'_> {
    /// The same rules in a CiliumClusterwideNetworkPolicy.
    fn ccnp(self) -> Self {
        let spec = self.spec;
        self.variant("ccnp", Form::Clusterwide, spec)
    }

    /// A NetworkPolicy with the same effect.
    fn knp(self, spec: Spec) -> Self {
        self.variant("knp", Form::Kubernetes, spec)
    }

    fn variant(self, suffix: &str, form: Form, spec: Spec) -> Self {
        let traffic = Traffic { policy: Some((form, spec)), ..self.traffic.clone() };
        self.catalog.add(&format!("{}-{suffix}", self.name), Kind::Traffic(traffic));
        self
    }

    /// The test is skipped without this.
    fn needs(self, need: Need) {
        if let Some(Test { kind: Kind::Traffic(traffic), .. }) = self.catalog.0.last_mut() {
            traffic.needs = Some(need);
            let form = match need {
                Need::RemoteCluster | Need::Envoy | Need::Authentication => Form::Namespaced,
                // Only a clusterwide policy can select nodes.
                Need::HostFirewall => Form::Clusterwide,
                Need::EgressGateway => Form::EgressGateway,
            };
            traffic.policy = Some((form, self.spec));
        }
    }
}

#[cfg(test)]
mod tests;
