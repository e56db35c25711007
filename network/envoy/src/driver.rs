//! The task that keeps Envoy's resources equal to the tables, and says what is wrong with them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::SecretName;
use statedb::{Change, Reader, Snapshot, Writer};
use tables::{Alarm, PolicyListener, Secret};
use tokio::sync::watch;

use crate::Streams;
use crate::delta::Delta;
use crate::pb::DeltaResponse;
use crate::resource::Key;
use crate::server::XdsStream;
use crate::translate::{self, Settings};

/// How long Envoy may take to start or to connect again, before policy goes on without it and an alarm is raised.
const GRACE: Duration = Duration::from_secs(3);
/// A listener outlives its rows by this much, because the kernel loses them a moment after the table.
const LINGER: Duration = Duration::from_secs(2);
const DOWN: &str = "Envoy is not connected to this agent. If it does not run, ports with rules for HTTP or TLS refuse connections; \
                    if it does, it applies the rules that it had: see `causeway envoy status`, and its log";

pub struct Inputs {
    pub listeners: Reader<PolicyListener>,
    pub secrets: Reader<Secret>,
    /// The Secrets that the listeners need.
    pub wanted_secrets: watch::Sender<BTreeSet<SecretName>>,
    /// The revision of `listeners` that Envoy has accepted or refused, or is not there to answer.
    pub answered: watch::Sender<u64>,
    pub alarms: Writer<Alarm>,
    pub settings: Settings,
}

#[derive(Default)]
struct Driver {
    delta: Delta,
    by_port: BTreeMap<u16, Served>,
    /// Ports whose resources are not made yet, or that wait for a Secret.
    stale: BTreeSet<u16>,
    /// Ports without a row, and when their resources go.
    lingering: BTreeMap<u16, Instant>,
    alarms: BTreeSet<Arc<str>>,
}

struct Served {
    row: Arc<PolicyListener>,
    keys: Vec<Key>,
    problems: Vec<String>,
}

/// Runs until the future is dropped.
pub async fn run(inputs: Inputs, Streams(mut streams): Streams) {
    let Inputs { listeners, secrets, wanted_secrets, answered, alarms, settings } = inputs;
    let (mut driver, mut changes, mut secret_changes) = (Driver::default(), listeners.changes(), secrets.changes());
    let (mut stream, mut outgoing) = (None::<XdsStream>, VecDeque::<DeltaResponse>::new());
    let (mut missed_since, mut has_common) = (None, false);
    loop {
        let (now, (changed, rows)) = (runtime::now(), changes.drain_with_snapshot());
        let (changed_secrets, known) = secret_changes.drain_with_snapshot();
        let has_changed = driver.note(&changed, &changed_secrets, now);
        if has_changed {
            let names = driver.by_port.values().flat_map(|served| secrets_of(&served.row)).cloned().collect();
            wanted_secrets.send_if_modified(|wanted| std::mem::replace(wanted, names) != *wanted);
        }
        if (stream.is_some() || !rows.is_empty()) && !std::mem::replace(&mut has_common, true) {
            translate::common(&settings).into_iter().for_each(|resource| driver.delta.upsert(resource));
        }
        driver.translate(&known, &settings);
        if rows.is_initialised() && driver.stale.is_empty() {
            driver.delta.complete();
        }
        // What Envoy has not read yet is not repeated, so the queue is no longer than all resources.
        if stream.is_some() && outgoing.is_empty() {
            outgoing.extend(driver.delta.responses());
        }
        missed_since = (stream.is_none() && !rows.is_empty()).then(|| missed_since.unwrap_or(now));
        let is_down = missed_since.is_some_and(|since| now >= since + GRACE);
        if is_down || (outgoing.is_empty() && driver.stale.is_empty() && driver.delta.is_settled()) {
            answered.send_replace(rows.revision());
        }
        if outgoing.is_empty() {
            driver.report(&alarms, is_down);
        }
        let wake = driver
            .lingering
            .values()
            .copied()
            .chain(missed_since.filter(|_| !is_down).map(|since| since + GRACE))
            .min();
        let (requests, responses) = stream.as_mut().map(|it| (&mut it.requests, it.responses.clone())).unzip();
        let next = tokio::select! {
            () = changes.wait() => continue,
            () = secret_changes.wait() => continue,
            () = runtime::sleep_until(wake) => continue,
            Some(permit) = async { responses?.reserve_owned().await.ok() }, if !outgoing.is_empty() => {
                permit.send(outgoing.pop_front().unwrap_or_default());
                continue;
            }
            Some(request) = async { Some(requests?.message().await) } => match request {
                Ok(Some(request)) => {
                    driver.delta.handle(request);
                    continue;
                }
                _ => None,
            },
            Some(opened) = streams.recv() => Some(opened),
        };
        tracing::info!(connected = next.is_some(), "Envoy's stream of xDS has begun or ended");
        stream = next;
        outgoing.clear();
        driver.delta.reset();
    }
}

fn secrets_of(listener: &PolicyListener) -> impl Iterator<Item = &SecretName> {
    listener.policy.rules.iter().flat_map(|rules| rules.secrets())
}

impl Driver {
    /// Returns whether the listeners have changed.
    fn note(&mut self, listeners: &[Change<PolicyListener>], secrets: &[Change<Secret>], now: Instant) -> bool {
        for change in listeners {
            let (row, port) = (Arc::new(PolicyListener::clone(change.row())), change.row().port);
            if let Change::Delete(_) = change {
                self.lingering.insert(port, now + LINGER);
                continue;
            }
            let keys = self.by_port.remove(&port).map(|served| served.keys).unwrap_or_default();
            self.by_port.insert(port, Served { row, keys, problems: Vec::new() });
            self.lingering.remove(&port);
            self.stale.insert(port);
        }
        for name in secrets.iter().map(|change| &change.row().name) {
            let users = self.by_port.iter().filter(|(_, served)| secrets_of(&served.row).any(|used| used == name));
            self.stale.extend(users.map(|(port, _)| *port));
        }
        let gone: Vec<_> = self.lingering.extract_if(.., |_, until| *until <= now).collect();
        for (port, _) in &gone {
            self.stale.remove(port);
            self.by_port.remove(port).iter().flat_map(|served| &served.keys).for_each(|key| self.delta.delete(key));
        }
        !listeners.is_empty() || !gone.is_empty()
    }

    /// A listener whose Secret has not been looked for yet stays as Envoy has it.
    fn translate(&mut self, secrets: &Snapshot<Secret>, settings: &Settings) {
        self.stale.retain(|port| {
            let Some(served) = self.by_port.get_mut(port) else { return false };
            if secrets_of(&served.row).any(|name| secrets.get(name).is_none()) {
                return true;
            }
            let made = translate::listener(&served.row, secrets, settings);
            let keys: Vec<Key> = made.resources.iter().map(|resource| resource.key.clone()).collect();
            served.keys.iter().filter(|key| !keys.contains(key)).for_each(|key| self.delta.delete(key));
            made.resources.into_iter().for_each(|resource| self.delta.upsert(resource));
            (served.keys, served.problems) = (keys, made.problems);
            false
        });
    }

    fn report(&mut self, table: &Writer<Alarm>, is_down: bool) {
        let subject =
            |row: &PolicyListener| format!("the {} rules of identity {} for {}", row.direction, row.set, row.ports);
        let mut alarms = Vec::from_iter(is_down.then(|| Alarm::new("envoy/down", DOWN)));
        for Served { row, problems, .. } in self.by_port.values().filter(|served| !served.problems.is_empty()) {
            let message = format!("{} allow less than they say: {}", subject(row), problems.join("; "));
            alarms.push(Alarm::new(format!("envoy/rules/{}", row.port), runtime::printable(&message)));
        }
        for (key, why) in self.delta.refusals() {
            let owner = self.by_port.values().find(|served| served.keys.contains(key));
            let loss = owner.map(|served| format!(", so {} allow nothing", subject(&served.row))).unwrap_or_default();
            let message = runtime::printable(&format!("Envoy refuses the {key}{loss}: {}", why.trim()));
            alarms.push(Alarm::new(format!("envoy/refused/{}", key.1), message));
        }
        let names: BTreeSet<_> = alarms.iter().map(|alarm| Arc::clone(&alarm.name)).collect();
        self.alarms.difference(&names).for_each(|name| drop(table.delete(name)));
        alarms.into_iter().for_each(|alarm| _ = table.upsert(alarm));
        self.alarms = names;
    }
}
