//! The tests, in the order in which they run. The names are those of `cilium connectivity test`.

mod allow;
mod deny;
mod policy;
mod unsupported;

use serde_json::Value;

pub(super) use self::policy::{Form, Policy};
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
    /// The agents' counters of dropped packets.
    Drops,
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
    pub(super) needs_remote: bool,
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
        PodToHost,
        HostToPod,
        PodToDns,
        PodToCidr,
        PodToWorld,
    ];
    catalog.open("no-policies", &everything);
    catalog.open("no-policies-extra", &[PodToNodePort]);
    catalog.open("no-policies-from-outside", &[FromCidrToPod]);
    catalog.open("client-to-itself", &[PodToItself]);
    allow::add(&mut catalog);
    deny::add(&mut catalog);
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
            Kind::Traffic(Traffic {
                scenarios: scenarios.to_vec(),
                policy: None,
                allows: |_| true,
                needs_remote: false,
            }),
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
        let traffic = Traffic {
            scenarios: scenarios.to_vec(),
            policy: Some((Form::Namespaced, spec)),
            allows,
            needs_remote: false,
        };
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

    /// The test makes sense only with `--multi-cluster`.
    fn needs_remote(self) {
        if let Some(Test { kind: Kind::Traffic(traffic), .. }) = self.catalog.0.last_mut() {
            traffic.needs_remote = true;
        }
    }
}

#[cfg(test)]
mod tests;
