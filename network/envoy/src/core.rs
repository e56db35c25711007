//! Keeps the resources of each listener for policy and of each CiliumEnvoyConfig, and says what is wrong with them.

mod backend_room;
mod references;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::{EnvoyConfigName, SecretName, ServiceName};
use statedb::{Change, RowRef, Snapshot};
use tables::{Alarm, EnvoyBackends, NamespaceLimit, PolicyListener, Secret};

use self::backend_room::BackendRoom;
use self::references::References;
use crate::assignment::Assignment;
use crate::configs::{Configs, Ports};
use crate::delta::Delta;
use crate::pb::DeltaResponse;
use crate::resource::{Key, Kind};
use crate::translate::{Settings, Translation, named_listener};
use crate::unusable::Unusable;

/// A listener outlives its rows by this much, because the kernel loses them a moment after the table.
const LINGER: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_secs(5);

pub(crate) struct Core {
    pub(crate) delta: Delta,
    settings: Settings,
    rows: BTreeMap<u16, RowRef<PolicyListener>>,
    /// `None` until they are known.
    configs: Option<Configs>,
    served: BTreeMap<Owner, Served>,
    /// Those whose resources are not made yet, or that wait for a Secret.
    stale: BTreeSet<Owner>,
    /// Those whose clusters may lack their present backends.
    unassigned: BTreeSet<Owner>,
    /// Ports without a row, and when their resources go.
    lingering: BTreeMap<u16, Instant>,
    unusable: Unusable,
    references: References,
    backend_room: BackendRoom,
    /// When listeners whose ports were in use are sent again.
    retry_at: Option<Instant>,
    /// The objects that ask for a port of the host which Envoy uses for others, with that port.
    at_taken_ports: BTreeMap<EnvoyConfigName, u16>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Owner {
    Policy(u16),
    Config(EnvoyConfigName),
}

#[derive(Default)]
struct Served {
    /// The one that pays for it.
    namespace: Option<Arc<str>>,
    keys: BTreeSet<Key>,
    assignments: Vec<Assignment>,
    refused: BTreeSet<Key>,
    problems: Vec<String>,
}

impl Core {
    pub(crate) fn new(settings: Settings) -> Self {
        Self {
            delta: Delta::default(),
            settings,
            rows: BTreeMap::new(),
            configs: None,
            served: BTreeMap::new(),
            stale: BTreeSet::new(),
            unassigned: BTreeSet::new(),
            lingering: BTreeMap::new(),
            unusable: Unusable::default(),
            references: References::default(),
            backend_room: BackendRoom::default(),
            retry_at: None,
            at_taken_ports: BTreeMap::new(),
        }
    }

    pub(crate) fn namespace_limit(&self) -> NamespaceLimit {
        self.settings.namespace_limit
    }

    pub(crate) fn configs(&self) -> Option<&Configs> {
        self.configs.as_ref()
    }

    /// Returns whether a listener has come, changed or gone.
    pub(crate) fn handle_listeners(&mut self, changes: &[Change<PolicyListener>], now: Instant) -> bool {
        for change in changes {
            let port = change.row().port;
            if let Change::Delete(_) = change {
                self.lingering.insert(port, now + LINGER);
                continue;
            }
            self.rows.insert(port, change.row().clone());
            self.lingering.remove(&port);
            self.stale.insert(Owner::Policy(port));
        }
        let gone: Vec<_> = self.lingering.extract_if(.., |_, until| *until <= now).collect();
        for (port, _) in &gone {
            self.rows.remove(port);
            self.stale.insert(Owner::Policy(*port));
        }
        !changes.is_empty() || !gone.is_empty()
    }

    pub(crate) fn handle_configs(&mut self, now: Configs) {
        let before = self.configs.take().unwrap_or_default();
        let differs =
            |name: &&EnvoyConfigName| before.ips != now.ips || before.by_name.get(*name) != now.by_name.get(*name);
        let changed: BTreeSet<_> = before.by_name.keys().chain(now.by_name.keys()).filter(differs).collect();
        let users =
            self.rows.values().filter(|row| named_listener(row).is_some_and(|named| changed.contains(&named.config)));
        self.stale.extend(users.map(|row| Owner::Policy(row.port)));
        self.stale.extend(changed.into_iter().cloned().map(Owner::Config));
        self.configs = Some(now);
    }

    pub(crate) fn handle_secrets(&mut self, changed: &BTreeSet<&SecretName>) {
        let owners = self.owners().filter(|_| !changed.is_empty());
        let users: Vec<_> =
            owners.filter(|owner| self.secrets_of(owner).iter().any(|name| changed.contains(name))).collect();
        self.stale.extend(users);
    }

    /// `None` for all Services.
    pub(crate) fn handle_backends(&mut self, changed: Option<&BTreeSet<&ServiceName>>) {
        let is_changed = |it: &Assignment| changed.is_none_or(|changed| changed.contains(&it.service));
        let users = self.served.iter().filter(|(_, served)| served.assignments.iter().any(is_changed));
        self.unassigned.extend(users.map(|(owner, _)| owner.clone()));
    }

    pub(crate) fn wanted_secrets(&self) -> BTreeSet<SecretName> {
        self.owners().flat_map(|owner| self.secrets_of(&owner)).collect()
    }

    /// What waits for a Secret that has not been looked for yet, or for its CiliumEnvoyConfig, stays as Envoy has it.
    pub(crate) fn translate(&mut self, secrets: &Snapshot<Secret>, ports: Option<&Ports>) {
        for key in self.unusable.learn(&mut self.delta) {
            let users = self.served.iter().filter(|(_, served)| served.keys.contains(&key));
            self.stale.extend(users.map(|(owner, _)| owner.clone()));
        }
        if !self.stale.is_empty() {
            self.find_taken_ports(ports);
        }
        self.translate_stale(secrets, ports);
        self.stale.extend(self.references.with_room(self.settings.namespace_limit));
        self.translate_stale(secrets, ports);
        // Envoy keeps a secret while a chain with it drains, and refuses it only once.
        let is_named = |key: &Key| self.served.values().any(|served| served.refused.contains(key));
        self.unusable.retain(|key| self.delta.is_subscribed(key) || is_named(key));
    }

    /// Envoy would refuse whichever of the two listeners comes second, and after its restart that may be the other.
    fn find_taken_ports(&mut self, ports: Option<&Ports>) {
        let is_taken = |port: &&u16| self.rows.contains_key(port) || ports.is_some_and(|ports| ports.has(**port));
        let all = self.configs.iter().flat_map(|configs| configs.by_name.values());
        let found = all.filter_map(|config| Some((config.name.clone(), *config.host_ports.iter().find(is_taken)?)));
        let found: BTreeMap<_, _> = found.collect();
        let before = std::mem::replace(&mut self.at_taken_ports, found);
        let all = before.keys().chain(self.at_taken_ports.keys());
        let changed = all.filter(|name| before.get(name) != self.at_taken_ports.get(name));
        self.stale.extend(changed.cloned().map(Owner::Config));
    }

    fn translate_stale(&mut self, secrets: &Snapshot<Secret>, ports: Option<&Ports>) {
        let (none, limit) = (Configs::default(), self.settings.namespace_limit);
        for owner in std::mem::take(&mut self.stale) {
            let row = if let Owner::Policy(port) = &owner { self.rows.get(port) } else { None };
            if (self.configs.is_none() && row.is_some_and(|row| named_listener(row).is_some()))
                || self.secrets_of(&owner).iter().any(|name| secrets.get(name).is_none())
            {
                self.stale.insert(owner);
                continue;
            }
            let configs = self.configs.as_ref().unwrap_or(&none);
            let config = if let Owner::Config(name) = &owner { configs.by_name.get(name) } else { None };
            let mut made = Translation::new(secrets, &self.settings, &self.unusable);
            row.into_iter().for_each(|row| made.add_listener(row, configs));
            match config.map(|config| (config, self.at_taken_ports.get(&config.name))) {
                Some((config, None)) => {
                    made.add_config(config, &configs.ips, |listener| ports?.get(&config.name, listener))
                }
                Some((_, Some(port))) => {
                    made.problems.push(format!(
                        "it is not served, because Envoy uses the port {port} for others: choose one below 10000"
                    ));
                }
                None => {}
            }
            let tenant = config.map(|config| &config.tenant).filter(|tenant| !tenant.is_empty());
            let namespace = row.and_then(|row| row.namespace.as_ref()).or(tenant);
            if !self.references.take(&owner, namespace, made.referenced_bytes, limit) && limit.is_enforced {
                made.resources.clear();
                made.assignments.clear();
            }
            let Translation { resources, assignments, refused, mut problems, .. } = made;
            let of_backends = assignments.iter().map(|it| Key(Kind::Endpoints, it.name.clone()));
            let keys: BTreeSet<Key> =
                resources.iter().map(|resource| resource.key.clone()).chain(of_backends).collect();
            let before = self.served.remove(&owner).unwrap_or_default();
            before.keys.difference(&keys).for_each(|key| self.delta.delete(key));
            resources.into_iter().for_each(|resource| self.delta.upsert(resource));
            problems.dedup();
            self.unassigned.remove(&owner);
            self.unassigned.extend((!assignments.is_empty()).then(|| owner.clone()));
            if !keys.is_empty() || !problems.is_empty() {
                self.served
                    .insert(owner, Served { namespace: namespace.cloned(), keys, assignments, refused, problems });
            }
        }
    }

    /// Gives clusters their backends. `is_usable` gets whether the cluster keeps its clients' addresses.
    pub(crate) fn assign(
        &mut self,
        rows: &Snapshot<EnvoyBackends>,
        mut is_usable: impl FnMut(SocketAddr, bool) -> bool,
    ) {
        self.count_backends(rows);
        self.unassigned.retain(|owner| {
            let Some(served) = self.served.get(owner) else { return false };
            let most = self.backend_room.most(served.namespace.as_ref(), self.settings.namespace_limit);
            let mut waits = false;
            for assignment in &served.assignments {
                match rows.get(&assignment.service) {
                    Some(row) => {
                        self.delta.upsert(assignment.resource(row, most, |at| is_usable(at, assignment.keeps_source)))
                    }
                    None => waits = true,
                }
            }
            waits
        });
    }

    /// For the namespaces whose backends may have changed, and those that may have room again.
    fn count_backends(&mut self, rows: &Snapshot<EnvoyBackends>) {
        let changed = self.unassigned.iter().filter_map(|owner| self.served.get(owner)?.namespace.as_ref());
        let namespaces = changed.chain(self.backend_room.limited());
        let mut by_namespace: BTreeMap<_, Vec<_>> = namespaces.map(|it| (Arc::clone(it), Vec::new())).collect();
        if by_namespace.is_empty() {
            return;
        }
        for (owner, served) in &self.served {
            if let Some(all) = served.namespace.as_ref().and_then(|it| by_namespace.get_mut(it)) {
                all.push((owner, served));
            }
        }
        for (namespace, all) in by_namespace {
            let assignments = all.iter().flat_map(|(_, served)| &served.assignments);
            let counts = assignments.filter_map(|it| Some(it.count(rows.get(&it.service)?))).collect();
            if self.backend_room.handle(&namespace, counts, self.settings.namespace_limit) {
                self.unassigned.extend(all.into_iter().map(|(owner, _)| owner.clone()));
            }
        }
    }

    /// Whether all resources are made; with `only_of_policy`, those of the listeners for policy.
    pub(crate) fn is_done(&self, only_of_policy: bool) -> bool {
        let mut due = self.stale.iter().chain(&self.unassigned);
        match only_of_policy {
            true => !due.any(|owner| matches!(owner, Owner::Policy(_))),
            false => self.configs.is_some() && due.next().is_none(),
        }
    }

    pub(crate) fn responses(&mut self) -> Vec<DeltaResponse> {
        self.delta.lacks_endpoints = !self.unassigned.is_empty();
        self.delta.responses()
    }

    /// Another program may have had the port of a listener.
    pub(crate) fn handle_time(&mut self, now: Instant) {
        if self.retry_at.take_if(|at| *at <= now).is_some() {
            self.delta.retry_listeners();
        }
        self.retry_at = self.delta.lacks_ports().then(|| self.retry_at.unwrap_or(now + RETRY));
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.lingering.values().copied().chain(self.retry_at).min()
    }

    /// `others` are further problems of CiliumEnvoyConfigs. Those do not degrade the agent: anybody with a namespace can cause one.
    pub(crate) fn alarms(&self, others: &[(EnvoyConfigName, String)]) -> Vec<Alarm> {
        let subject = |port: &u16| {
            self.rows
                .get(port)
                .map(|row| format!("the {} rules of identity {} for {}", row.direction, row.set, row.ports))
                .unwrap_or_default()
        };
        let (mut alarms, mut by_config) = (Vec::new(), BTreeMap::<&EnvoyConfigName, Vec<String>>::new());
        others.iter().for_each(|(name, problem)| by_config.entry(name).or_default().push(problem.clone()));
        alarms.extend(self.references.alarms(self.namespace_limit()));
        alarms.extend(self.backend_room.alarms(self.namespace_limit()));
        for (owner, Served { problems, .. }) in self.served.iter().filter(|(_, served)| !served.problems.is_empty()) {
            match owner {
                Owner::Config(name) => by_config.entry(name).or_default().extend(problems.iter().cloned()),
                Owner::Policy(port) => {
                    let message = format!("{} allow less than they say: {}", subject(port), problems.join("; "));
                    alarms.push(Alarm::new(format!("envoy/rules/{port}"), runtime::printable(&message)));
                }
            }
        }
        for (key, why) in self.delta.refusals() {
            let loss = match self.served.iter().find(|(_, served)| served.keys.contains(key)) {
                Some((Owner::Config(name), _)) => {
                    by_config.entry(name).or_default().insert(0, format!("Envoy refuses the {key}: {}", why.trim()));
                    continue;
                }
                Some((Owner::Policy(port), _)) => format!(", so {} allow nothing", subject(port)),
                None => String::new(),
            };
            // Envoy quotes the routes, and so the values of their headers.
            let has_secrets =
                |(owner, served): (&Owner, &Served)| served.keys.contains(key) && !self.secrets_of(owner).is_empty();
            let is_secret = key.0 == Kind::Routes && self.served.iter().any(has_secrets);
            let why = if is_secret { "its log says why, and may show a Secret" } else { why.trim() };
            let message = runtime::printable(&format!("Envoy refuses the {key}{loss}: {why}"));
            alarms.push(Alarm::new(format!("envoy/refused/{}", key.1), message));
        }
        let of_config = |(name, problems): (&EnvoyConfigName, Vec<String>)| {
            Alarm::notice(alarm_of(name), runtime::printable(&format!("{name}: {}", problems.join("; "))))
        };
        alarms.into_iter().chain(by_config.into_iter().map(of_config)).collect()
    }

    fn owners(&self) -> impl Iterator<Item = Owner> {
        let configs = self.configs.iter().flat_map(|configs| configs.by_name.keys().cloned());
        self.rows.keys().copied().map(Owner::Policy).chain(configs.map(Owner::Config))
    }

    fn secrets_of(&self, owner: &Owner) -> Vec<SecretName> {
        let (row, config) = match owner {
            Owner::Policy(port) => {
                (self.rows.get(port), self.rows.get(port).and_then(|row| Some(&named_listener(row)?.config)))
            }
            Owner::Config(name) => (None, Some(name)),
        };
        let of_rules = row.into_iter().flat_map(|row| &row.policy.rules).flat_map(|rules| rules.secrets()).cloned();
        let config = config.and_then(|name| self.configs.as_ref()?.by_name.get(name));
        let copies = &self.settings.secret_copies;
        of_rules
            .chain(config.into_iter().flat_map(|it| it.secrets.iter().map(|name| copies.source_of(&it.name, name))))
            .collect()
    }
}

/// The name of the alarm with all that is wrong with a CiliumEnvoyConfig on this node.
pub fn alarm_of(config: &EnvoyConfigName) -> String {
    format!("envoy/config/{}/{}", config.namespace, config.name)
}
