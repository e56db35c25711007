//! Follows the tables that only CiliumEnvoyConfigs need, and leads Services to listeners once Envoy has them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::{
    Aggregates, ClusterName, Direction, EnvoyConfig, EnvoyConfigName, Labels, Node, NodeName, NumericIdentity,
    PortPrefix, PortProto, Protocol,
};
use statedb::{Changes, Initializer, Reader, Watch, Writer};
use tables::{
    Alarm, EnvoyBackends, NodeRow, PolicyLookup, PolicyMapRow, PolicyVerdict, RoutingObject, ServiceListeners,
};
use tokio::sync::watch;

use crate::configs::{Configs, Ports};
use crate::core::Core;
use crate::crashes::Crashes;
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
    host_ports: BTreeSet<u16>,
    /// Those for this node, also the ones that Envoy does not get.
    given: BTreeMap<EnvoyConfigName, Arc<EnvoyConfig>>,
    crashes: Crashes,
    /// Whether `crashes` may withhold other objects than when they were last read.
    withholds_others: bool,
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
            host_ports: BTreeSet::new(),
            given: BTreeMap::new(),
            crashes: Crashes::default(),
            withholds_others: false,
            inputs,
        }
    }

    /// Returns whether they may have changed.
    pub(super) fn read_configs(&mut self, core: &mut Core) -> bool {
        let (changed, objects) = self.objects.drain_with_snapshot();
        let node = self.inputs.nodes.snapshot().get(&self.inputs.own).map(|row| Arc::clone(&row.node));
        let is_same = changed.is_empty() && node == self.node && core.configs().is_some() && !self.withholds_others;
        let Some(node) = node.filter(|_| objects.is_initialised() && !is_same) else { return false };
        let labels = (self.inputs.labels)(&node);
        let ours = objects.iter().filter_map(|row| row.config()).filter(|config| config.nodes.matches(&labels));
        self.set_given(ours.map(|it| (it.name.clone(), Arc::clone(it))).collect());
        let mut configs =
            Configs { by_name: self.given.clone(), closed: Vec::new(), ips: node.ingress_ips().collect() };
        // The ports outlive the agent.
        let has_port = |config: &EnvoyConfig| {
            config.listeners.iter().any(|listener| self.inputs.ports.get(&config.name, listener).is_some())
        };
        let is_served = |config: &EnvoyConfig| match core.configs() {
            Some(served) => served.by_name.contains_key(&config.name),
            None => has_port(config),
        };
        self.beyond_limit = namespace_limit::apply(core.namespace_limit(), &mut configs, is_served);
        let withheld = configs.by_name.extract_if(.., |name, _| self.crashes.withholds(name));
        configs.closed.extend(withheld.map(|(_, config)| config));
        self.withholds_others = false;
        self.on_host = configs
            .by_name
            .values()
            .filter(|config| !config.host_ports.is_empty())
            .map(|config| config.name.clone())
            .collect();
        self.inputs.ports.assign(&configs);
        let host_ports = configs.by_name.values().flat_map(|config| config.host_ports.iter().copied()).collect();
        if std::mem::replace(&mut self.host_ports, host_ports) != self.host_ports {
            core.handle_backends(None);
        }
        core.handle_configs(configs);
        self.node = Some(node);
        self.outdated_since.get_or_insert_with(runtime::now);
        true
    }

    fn set_given(&mut self, given: BTreeMap<EnvoyConfigName, Arc<EnvoyConfig>>) {
        for name in self.given.keys().filter(|name| !given.contains_key(*name)) {
            self.crashes.handle_object(name, false);
        }
        for (name, _) in given.iter().filter(|(name, config)| self.given.get(*name) != Some(config)) {
            self.crashes.handle_object(name, true);
        }
        self.given = given;
    }

    /// Envoy has ended its stream.
    pub(super) fn handle_end(&mut self, now: Instant) {
        self.crashes.handle_end(now);
        self.withholds_others = true;
    }

    /// Returns whether the objects must be read again.
    pub(super) fn handle_time(&mut self, is_loaded: bool, now: Instant) -> bool {
        let have_come_back = self.crashes.handle_time(is_loaded, now);
        self.withholds_others |= have_come_back;
        have_come_back
    }

    pub(super) fn alarm(&self) -> Option<Alarm> {
        self.crashes.alarm()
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
        let refuses_loops = core.namespace_limit().is_enforced;
        core.assign(&rows, |backend: SocketAddr, keeps_source| {
            let ip = backend.ip().to_canonical();
            if !further.contains(&ip) && node.addresses.iter().all(|own| own.ip != ip) {
                return node.ingress_ips().all(|own| own != ip);
            }
            // Envoy would connect to itself until it has no descriptors left.
            if refuses_loops && self.host_ports.contains(&backend.port()) {
                return false;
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
        let is_due = self.outdated_since.is_some_and(|since| is_answered || now >= since + ANSWER);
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
        self.problems
            .iter()
            .chain(&self.beyond_limit)
            .cloned()
            .chain(self.crashes.problems())
            .chain(unguarded)
            .collect()
    }

    fn limits_clients_of_ingress(&self) -> bool {
        let policy = self.inputs.policy.snapshot();
        let of_ingress = policy.range(|key| key.set.cmp(&NumericIdentity::INGRESS));
        let rows: Vec<_> = of_ingress.filter(|row| row.key.direction == Direction::Ingress).collect();
        let admits_all = rows.iter().any(|row| row.key.remote.get() == 0 && row.key.port == PortPrefix::ALL);
        !rows.is_empty() && (!admits_all || rows.iter().any(|row| row.verdict != PolicyVerdict::Allow))
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.outdated_since.map(|since| since + ANSWER).into_iter().chain(self.crashes.deadline()).min()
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
