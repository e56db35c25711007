//! Decides when each node is probed, and when it counts as down.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant, SystemTime};

use tables::{Answer, NodeHealth, PathHealth, Reach};

use crate::Frequency;
use crate::down_nodes::DownNodes;
use crate::node::{Exchange, NodeKey, ProbeResult, Target};

/// Failed probes in a row after which a node is down. Single packets get lost, and a restarting agent is briefly away.
const FAILURES: u32 = 3;

/// Time until a node that did not answer is probed again.
const RETRY: Duration = Duration::from_secs(2);

/// Longest time between two probes of a node that is down, so that its return is noticed soon.
const MAX_RETRY: Duration = Duration::from_secs(10);

/// Maximum number of simultaneous probes. Each has up to four sockets, and takes about 1 ms if answered, else 2 s.
const IN_FLIGHT: usize = 100;

/// A probe to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    /// The node to probe.
    pub node: NodeKey,
    /// Its addresses.
    pub target: Target,
}

/// An action for the driver.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Send a probe, and pass its result to [`Core::handle_result`].
    Probe(Probe),
    /// Write the row.
    Upsert(Box<NodeHealth>),
    /// Delete the row.
    Remove(NodeKey),
    /// Raise or change an alarm; `None` ends it.
    Alarm(&'static str, Option<String>),
}

/// Schedules the probes and keeps the state of each node.
pub struct Core {
    own: NodeKey,
    frequency: Frequency,
    /// Boxed, because half of a tree's places are empty, and a mesh has tens of thousands of nodes.
    nodes: BTreeMap<NodeKey, Box<Entry>>,
    due: BTreeSet<(Instant, NodeKey)>,
    in_flight: usize,
    effects: VecDeque<Effect>,
    down: DownNodes,
}

struct Entry {
    target: Target,
    row: NodeHealth,
    /// Failed probes in a row, at the node's own address and through the overlay.
    failures: [u32; 2],
    /// When the next probe is due; `None` during a probe.
    due: Option<Instant>,
}

// === impl Core ===

impl Core {
    /// Starts without nodes. Alarms name `tunnel_port`.
    pub fn new(own: NodeKey, frequency: Frequency, tunnel_port: u16) -> Self {
        Self {
            own,
            frequency,
            nodes: BTreeMap::new(),
            due: BTreeSet::new(),
            in_flight: 0,
            effects: VecDeque::new(),
            down: DownNodes::new(tunnel_port),
        }
    }

    /// Handles nodes that were added, changed or (`None`) removed.
    pub fn handle_nodes(&mut self, now: Instant, changes: impl Iterator<Item = (NodeKey, Option<Target>)>) {
        let mut new = Vec::new();
        for (node, target) in changes {
            if self.nodes.get(&node).map(|entry| entry.target) == target {
                continue;
            }
            if let Some(entry) = self.nodes.remove(&node) {
                if let Some(due) = entry.due {
                    self.due.remove(&(due, node.clone()));
                }
                self.down.forget(&node);
            }
            let Some(target) = target else {
                self.effects.push_back(Effect::Remove(node));
                continue;
            };
            let row = NodeHealth {
                cluster: node.0.clone(),
                name: node.1.clone(),
                host: PathHealth::new(target.host),
                endpoint: target.endpoint.map(PathHealth::new),
                probed: None,
            };
            self.effects.push_back(Effect::Upsert(Box::new(row.clone())));
            self.nodes.insert(node.clone(), Box::new(Entry { target, row, failures: [0; 2], due: None }));
            new.push(node);
        }
        // Spread the first probes over the interval. The phase differs by prober, so that agents do not all probe one
        // node at once.
        let interval = self.frequency.interval(self.nodes.len());
        for node in new {
            let due = now + interval.mul_f64(phase(&self.own, &node));
            self.schedule(node, due);
        }
        self.down.others = self.nodes.len() - usize::from(self.nodes.contains_key(&self.own));
        self.alarm();
    }

    /// Handles the result of a probe. `time` is the wall-clock time that users see.
    pub fn handle_result(&mut self, now: Instant, time: SystemTime, probe: &Probe, result: ProbeResult) {
        self.in_flight -= 1;
        let interval = self.frequency.interval(self.nodes.len());
        // Drop the result if the node was removed, or its addresses changed, during the probe.
        let Some(entry) = self.nodes.get_mut(&probe.node).filter(|entry| entry.target == probe.target) else { return };
        let Entry { row, failures, .. } = &mut **entry;
        // The agent serves the health endpoint too. Without an agent, no answer there says nothing about the overlay.
        let no_agent = result.host.http == Answer::Refused;
        judge(&mut row.host, &mut failures[0], result.host, false);
        if let (Some(path), Some(exchange)) = (&mut row.endpoint, result.endpoint) {
            judge(path, &mut failures[1], exchange, no_agent);
        }
        row.probed = Some(time);
        let wait = match failures.iter().copied().max() {
            Some(0) | None => interval,
            Some(1..FAILURES) => RETRY,
            Some(_) => interval.min(MAX_RETRY),
        };
        if probe.node != self.own {
            self.down.note(&probe.node, row);
        }
        self.effects.push_back(Effect::Upsert(Box::new(row.clone())));
        self.schedule(probe.node.clone(), now + wait);
        self.alarm();
    }

    /// Returns the next action that is due at `now`.
    pub fn poll_effect(&mut self, now: Instant) -> Option<Effect> {
        if let Some(effect) = self.effects.pop_front() {
            return Some(effect);
        }
        if self.in_flight == IN_FLIGHT || self.due.first().is_none_or(|(due, _)| *due > now) {
            return None;
        }
        let (_, node) = self.due.pop_first()?;
        let entry = self.nodes.get_mut(&node)?;
        entry.due = None;
        self.in_flight += 1;
        Some(Effect::Probe(Probe { target: entry.target, node }))
    }

    /// Returns when the next probe is due; `None` if the limit of simultaneous probes is reached.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.due.first().map(|(due, _)| *due).filter(|_| self.in_flight < IN_FLIGHT)
    }

    fn schedule(&mut self, node: NodeKey, due: Instant) {
        if let Some(entry) = self.nodes.get_mut(&node) {
            entry.due = Some(due);
            self.due.insert((due, node));
        }
    }

    fn alarm(&mut self) {
        let alarms = self.down.poll_alarms();
        self.effects.extend(alarms.into_iter().map(|(name, message)| Effect::Alarm(name, message)));
    }
}

/// Applies the result of a probe to one path. If `excused`, a missing answer is not counted as a failure.
fn judge(path: &mut PathHealth, failures: &mut u32, exchange: Exchange, excused: bool) {
    let Exchange { icmp, http } = exchange;
    let reached = matches!(icmp, Answer::Good(_)) || !matches!(http, Answer::Failed(_));
    (path.icmp, path.http) = (Some(icmp), Some(http));
    *failures = if reached || excused { 0 } else { failures.saturating_add(1) };
    path.reach = match (reached, *failures) {
        (true, _) => Reach::Reachable,
        (false, FAILURES..) => Reach::Unreachable,
        (false, 0) => Reach::Unknown,
        (false, _) => path.reach,
    };
}

/// Returns a number from 0 to 1 that depends on the probing node and the probed node.
fn phase(own: &NodeKey, node: &NodeKey) -> f64 {
    let names = [own.0.as_str(), own.1.as_str(), node.0.as_str(), node.1.as_str()];
    // FNV-1a is enough: the numbers only need to be spread evenly.
    let bytes = names.iter().flat_map(|name| name.bytes().chain([0]));
    let hash = bytes.fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    f64::from(hash) / f64::from(u32::MAX)
}

#[cfg(test)]
mod tests;
