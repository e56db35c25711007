//! What a node has seen lately: how many flows, and of which namespaces.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

const MINUTE: Duration = Duration::from_secs(60);
/// How long a namespace is listed after its last flow.
const HOUR: Duration = Duration::from_secs(3600);
/// A remote cluster can invent namespaces.
const MAX_NAMESPACES: usize = 16_384;

pub(crate) struct Summary {
    started: Instant,
    /// The flows of each second of the last minute that had any.
    counts: VecDeque<(Instant, u64)>,
    /// By cluster and name, with the time of a recent flow.
    namespaces: BTreeMap<(String, String), Instant>,
}

impl Summary {
    pub(super) fn new(now: Instant) -> Self {
        Self { started: now, counts: VecDeque::new(), namespaces: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, now: Instant, flows: u64, namespaces: Vec<(String, String)>) {
        match self.counts.back_mut() {
            Some((at, count)) if now - *at < Duration::from_secs(1) => *count += flows,
            _ => {
                self.counts.retain(|(at, _)| now - *at < MINUTE);
                self.counts.push_back((now, flows));
                self.namespaces.retain(|_, at| now - *at < HOUR);
            }
        }
        for namespace in namespaces {
            if self.namespaces.len() < MAX_NAMESPACES || self.namespaces.contains_key(&namespace) {
                self.namespaces.insert(namespace, now);
            }
        }
    }

    pub(crate) fn uptime(&self, now: Instant) -> Duration {
        now - self.started
    }

    /// Flows a second in the last minute, or since the start.
    pub(crate) fn rate(&self, now: Instant) -> f64 {
        let flows: u64 = self.counts.iter().filter(|(at, _)| now - *at < MINUTE).map(|(_, count)| count).sum();
        flows as f64 / self.uptime(now).as_secs_f64().clamp(1.0, 60.0)
    }

    pub(crate) fn namespaces(&self, now: Instant) -> impl Iterator<Item = &(String, String)> {
        self.namespaces.iter().filter(move |(_, at)| now - **at < HOUR).map(|(namespace, _)| namespace)
    }
}
