//! Follows the tables that only CiliumEnvoyConfigs need, and leads Services to listeners once Envoy has them.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::{
    Aggregates, ClusterName, Direction, EnvoyConfig, EnvoyConfigName, Labels, Node, NodeName, NumericIdentity,
    PortPrefix, PortProto, Protocol,
};
use statedb::{Changes, Initializer, Reader, Watch, Writer};
use tables::{EnvoyBackends, NodeRow, PolicyLookup, PolicyMapRow, PolicyVerdict, RoutingObject, ServiceListeners};
use tokio::sync::watch;

use crate::configs::{Configs, Ports};
use crate::core::Core;
use crate::namespace_limit;

/// Longest wait for Envoy before Services lead to listeners all the same. After a start no frontend changes until then.
const ANSWER: Duration = Duration::from_secs(5);
const UNGUARDED: &str = "it listens on the host's network, where the policies for reserved:ingress do NOT limit its clients: use the host firewall";

pub struct ConfigInputs {
    pub objects: Reader<RoutingObject>,
    pub backends: Reader<EnvoyBackends>,
    /// The row of `own` has the ingress addresses.
    pub nodes: Reader<NodeRow>,
    pub own: (ClusterName, NodeName),
    /// What a `nodeSelector` sees.
    pub labels: fn(&Node) -> Labels,
    /// The node's further addresses, and its policy: no program sees what Envoy sends to the node itself.
    pub addresses: watch::Receiver<BTreeSet<IpAddr>>,
    pub policy: Reader<PolicyMapRow>,
    pub aggregates: Aggregates,
    pub ports: Ports,
    pub redirects: Writer<ServiceListeners>,
}

pub(super) struct Follower {
    inputs: ConfigInputs,
    objects: Changes<RoutingObject>,
    backends: Changes<EnvoyBackends>,
    nodes: Watch,
    policy: Watch,
    node: Option<Arc<Node>>,
    /// Once a backend has had an address of the node, the revision of the policy by which it was judged.
    judged_at: Option<u64>,
    announced: Option<Initializer<ServiceListeners>>,
    /// Since when the redirects in the table may be outdated.
    outdated_since: Option<Instant>,
    problems: Vec<(EnvoyConfigName, String)>,
    beyond_limit: Vec<(EnvoyConfigName, String)>,
    /// The objects that listen on the host's network.
    on_host: Vec<EnvoyConfigName>,
}

impl Follower {
    pub(super) fn new(inputs: ConfigInputs) -> Self {
        Self {
            objects: inputs.objects.changes(),
            backends: inputs.backends.changes(),
            nodes: inputs.nodes.watch(),
            policy: inputs.policy.watch(),
            node: None,
            judged_at: None,
            announced: Some(inputs.redirects.announce("envoy")),
            outdated_since: None,
            problems: Vec::new(),
            beyond_limit: Vec::new(),
            on_host: Vec::new(),
            inputs,
        }
    }

    /// Returns whether they may have changed.
    pub(super) fn read_configs(&mut self, core: &mut Core) -> bool {
        let (changed, objects) = self.objects.drain_with_snapshot();
        let node = self.inputs.nodes.snapshot().get(&self.inputs.own).map(|row| Arc::clone(&row.node));
        let is_same = changed.is_empty() && node == self.node && core.configs().is_some();
        let Some(node) = node.filter(|_| objects.is_initialised() && !is_same) else { return false };
        let labels = (self.inputs.labels)(&node);
        let ours = objects.iter().filter_map(|row| row.config()).filter(|config| config.nodes.matches(&labels));
        let mut configs = Configs {
            by_name: ours.map(|it| (it.name.clone(), Arc::clone(it))).collect(),
            closed: Vec::new(),
            ips: node.ingress_ips().collect(),
        };
        // The ports outlive the agent.
        let has_port = |config: &EnvoyConfig| {
            config.listeners.iter().any(|listener| self.inputs.ports.get(&config.name, listener).is_some())
        };
        let is_served = |config: &EnvoyConfig| match core.configs() {
            Some(served) => served.by_name.contains_key(&config.name),
            None => has_port(config),
        };
        self.beyond_limit = namespace_limit::apply(core.namespace_limit(), &mut configs, is_served);
        self.on_host = configs
            .by_name
            .values()
            .filter(|config| !config.host_ports.is_empty())
            .map(|config| config.name.clone())
            .collect();
        self.inputs.ports.assign(&configs);
        core.handle_configs(configs);
        self.node = Some(node);
        self.outdated_since.get_or_insert_with(runtime::now);
        true
    }

    pub(super) fn assign_backends(&mut self, core: &mut Core, audit: bool) {
        let ((changed, rows), policy) = (self.backends.drain_with_snapshot(), self.inputs.policy.snapshot());
        if self.judged_at.is_some_and(|revision| revision != policy.revision()) {
            self.judged_at = None;
            core.handle_backends(None);
        } else if !changed.is_empty() {
            core.handle_backends(Some(&changed.iter().map(|change| &change.row().service).collect()));
        }
        let has_set = |set: NumericIdentity| policy.range(|key| key.set.cmp(&set)).next().is_some();
        let Some(node) = self.node.as_ref().filter(|_| has_set(NumericIdentity::INGRESS)) else { return };
        let (further, lookup) =
            (self.inputs.addresses.borrow().clone(), PolicyLookup::new(&policy, self.inputs.aggregates));
        core.assign(&rows, |backend: SocketAddr, keeps_source| {
            let ip = backend.ip().to_canonical();
            if !further.contains(&ip) && node.addresses.iter().all(|own| own.ip != ip) {
                return node.ingress_ips().all(|own| own != ip);
            }
            self.judged_at = Some(policy.revision());
            let allows = |set, direction, peer| {
                let row = lookup.row(set, direction, peer, PortProto::new(backend.port(), Protocol::Tcp));
                audit || !has_set(set) || row.is_some_and(|row| row.verdict == PolicyVerdict::Allow)
            };
            // Which pod will ask is not known here.
            !keeps_source
                && allows(NumericIdentity::INGRESS, Direction::Egress, NumericIdentity::HOST)
                && allows(NumericIdentity::HOST, Direction::Ingress, NumericIdentity::INGRESS)
        });
    }

    /// `is_answered` says whether Envoy has all listeners, or is not there.
    pub(super) fn redirect(&mut self, core: &Core, is_answered: bool, now: Instant) {
        let is_due = self.deadline().is_some_and(|deadline| is_answered || now >= deadline);
        let Some(configs) = core.configs().filter(|_| is_due) else { return };
        let (rows, problems) = configs.redirects(&self.inputs.ports);
        self.inputs.redirects.write(|txn| {
            txn.retain(|known| rows.binary_search_by_key(&&known.service, |row| &row.service).is_ok());
            rows.iter().for_each(|row| _ = txn.upsert(row.clone()));
        });
        self.announced.take().into_iter().for_each(Initializer::done);
        (self.problems, self.outdated_since) = (problems, None);
    }

    pub(super) fn ports(&self) -> &Ports {
        &self.inputs.ports
    }

    pub(super) fn problems(&self) -> Vec<(EnvoyConfigName, String)> {
        let unguarded = self.on_host.iter().filter(|_| self.limits_clients_of_ingress());
        let unguarded = unguarded.map(|name| (name.clone(), UNGUARDED.to_owned()));
        self.problems.iter().chain(&self.beyond_limit).cloned().chain(unguarded).collect()
    }

    fn limits_clients_of_ingress(&self) -> bool {
        let policy = self.inputs.policy.snapshot();
        let of_ingress = policy.range(|key| key.set.cmp(&NumericIdentity::INGRESS));
        let rows: Vec<_> = of_ingress.filter(|row| row.key.direction == Direction::Ingress).collect();
        let admits_all = rows.iter().any(|row| row.key.remote.get() == 0 && row.key.port == PortPrefix::ALL);
        !rows.is_empty() && (!admits_all || rows.iter().any(|row| row.verdict != PolicyVerdict::Allow))
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.outdated_since.map(|since| since + ANSWER)
    }

    pub(super) async fn changed(&mut self) {
        tokio::select! {
            () = self.objects.wait() => {}
            () = self.backends.wait() => {}
            () = self.nodes.changed() => {}
            () = self.policy.changed() => {}
            Ok(()) = self.inputs.addresses.changed() => self.judged_at = Some(0),
        }
    }
}
