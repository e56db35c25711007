//! Keeps the resources of each listener for policy and of each CiliumEnvoyConfig, and says what is wrong with them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use model::{EnvoyConfigName, SecretName, ServiceName};
use statedb::{Change, RowRef, Snapshot};
use tables::{Alarm, EnvoyBackends, NamespaceLimit, PolicyListener, Secret};

use crate::assignment::Assignment;
use crate::configs::{Configs, Ports};
use crate::delta::Delta;
use crate::namespace_limit;
use crate::pb::DeltaResponse;
use crate::resource::{Key, Kind};
use crate::translate::{Settings, Translation, named_listener};
use crate::unusable::Unusable;

/// A listener outlives its rows by this much, because the kernel loses them a moment after the table.
const LINGER: Duration = Duration::from_secs(2);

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
    /// Ports whose rules name a listener for whose copy its namespace has no room.
    without_copy: BTreeSet<u16>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Owner {
    Policy(u16),
    Config(EnvoyConfigName),
}

#[derive(Default)]
struct Served {
    keys: BTreeSet<Key>,
    assignments: Vec<Assignment>,
    refused: BTreeSet<Key>,
    problems: Vec<String>,
}

impl Core {
    pub(crate) fn new(settings: Settings) -> Self {
        let (delta, rows, served, stale, unassigned, lingering, unusable, without_copy) = Default::default();
        Self { delta, settings, rows, configs: None, served, stale, unassigned, lingering, unusable, without_copy }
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
        for key in self.unusable.learn(&self.delta) {
            let users = self.served.iter().filter(|(_, served)| served.keys.contains(&key));
            self.stale.extend(users.map(|(owner, _)| owner.clone()));
        }
        if !self.stale.is_empty() {
            self.limit_copies();
        }
        let none = Configs::default();
        for owner in std::mem::take(&mut self.stale) {
            let row = if let Owner::Policy(port) = &owner { self.rows.get(port) } else { None };
            if (self.configs.is_none() && row.is_some_and(|row| named_listener(row).is_some()))
                || self.secrets_of(&owner).iter().any(|name| secrets.get(name).is_none())
            {
                self.stale.insert(owner);
                continue;
            }
            let (mut made, configs) =
                (Translation::new(secrets, &self.settings, &self.unusable), self.configs.as_ref().unwrap_or(&none));
            let has_room = |row: &&RowRef<PolicyListener>| {
                !self.namespace_limit().is_enforced || !self.without_copy.contains(&row.port)
            };
            row.into_iter().filter(has_room).for_each(|row| made.add_listener(row, configs));
            if let Owner::Config(name) = &owner
                && let Some(config) = configs.by_name.get(name)
            {
                made.add_config(config, &configs.ips, |listener| ports?.get(name, listener));
            }
            let Translation { resources, assignments, refused, mut problems, .. } = made;
            let of_backends = assignments.iter().map(|it| Key(Kind::Endpoints, it.name.clone()));
            let keys: BTreeSet<Key> =
                resources.iter().map(|resource| resource.key.clone()).chain(of_backends).collect();
            self.served
                .remove(&owner)
                .unwrap_or_default()
                .keys
                .difference(&keys)
                .for_each(|key| self.delta.delete(key));
            resources.into_iter().for_each(|resource| self.delta.upsert(resource));
            problems.dedup();
            self.unassigned.remove(&owner);
            self.unassigned.extend((!assignments.is_empty()).then(|| owner.clone()));
            if !keys.is_empty() || !problems.is_empty() {
                self.served.insert(owner, Served { keys, assignments, refused, problems });
            }
        }
        self.unusable.retain(|key| self.served.values().any(|served| served.refused.contains(key)));
    }

    /// Each set of rules that names a listener gets a copy of its object. Those that have theirs go first.
    fn limit_copies(&mut self) {
        let Some(configs) = &self.configs else { return };
        let copies = self
            .rows
            .values()
            .filter_map(|row| Some((row.port, &**configs.by_name.get(&named_listener(row)?.config)?)));
        let mut in_order: Vec<_> = copies.collect();
        in_order.sort_by_key(|(port, _)| !self.served.contains_key(&Owner::Policy(*port)));
        let beyond = BTreeSet::from_iter(namespace_limit::beyond(self.namespace_limit(), in_order));
        self.stale.extend(beyond.symmetric_difference(&self.without_copy).copied().map(Owner::Policy));
        self.without_copy = beyond;
    }

    /// Gives clusters their backends. `is_usable` gets whether the cluster keeps its clients' addresses.
    pub(crate) fn assign(
        &mut self,
        rows: &Snapshot<EnvoyBackends>,
        mut is_usable: impl FnMut(SocketAddr, bool) -> bool,
    ) {
        self.unassigned.retain(|owner| {
            let mut waits = false;
            for assignment in self.served.get(owner).into_iter().flat_map(|served| &served.assignments) {
                match rows.get(&assignment.service) {
                    Some(row) => {
                        self.delta.upsert(assignment.resource(row, |at| is_usable(at, assignment.keeps_source)))
                    }
                    None => waits = true,
                }
            }
            waits
        });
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

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.lingering.values().copied().min()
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
        let NamespaceLimit { mebibytes, is_enforced } = self.namespace_limit();
        let without_copy = self.without_copy.iter().filter_map(|port| named_listener(self.rows.get(port)?));
        for name in without_copy.map(|named| &named.config).collect::<BTreeSet<_>>() {
            let result = if is_enforced { "allow nothing" } else { "will allow nothing with newer defaults" };
            by_config.entry(name).or_default().push(format!(
                "some rules that name its listener {result}, because their copies of it would take more than {mebibytes} MiB of \
                 Envoy: name it in fewer rules, or raise --envoy-namespace-limit"
            ));
        }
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
            let message = runtime::printable(&format!("Envoy refuses the {key}{loss}: {}", why.trim()));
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
