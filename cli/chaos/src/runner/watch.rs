//! Asks every helper twice a second for its agent's state and for faults that have ended. That also keeps the helpers alive.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Result;
use chaos::{EntryKind, SpanKind, Timeline};
use futures_util::future::try_join_all;

use super::Runner;
use crate::layout::NodeId;
use crate::protocol::{Ended, Request, Status};
use crate::site::Site;

const INTERVAL: Duration = Duration::from_millis(500);

/// What is known of one node.
#[derive(Default)]
pub(super) struct Seen {
    /// When the agent was last asked, and why it was not healthy then.
    pub(super) health: Option<(Instant, Option<String>)>,
    pub(super) ended: BTreeMap<u32, Ended>,
    /// The first message of each alarm, and since when it is raised.
    alarms: BTreeMap<String, (String, Instant)>,
    /// Those from before the scenario, which are none of its doing.
    older: BTreeSet<String>,
}

impl<S: Site> Runner<'_, S> {
    /// Returns only when a helper is lost.
    pub(crate) async fn watch(&self) -> Result<()> {
        try_join_all(self.helpers.keys().map(|node| self.watch_node(*node))).await.map(drop)
    }

    async fn watch_node(&self, node: NodeId) -> Result<()> {
        let (helper, name) = (&self.helpers[&node], &self.layout.nodes[node].name);
        loop {
            let Status { agent, ended } = helper.ask(&Request::Poll).await?;
            {
                let state = &mut *self.state.borrow_mut();
                let (seen, at) = (state.seen.entry(node).or_default(), helper.instant(agent.at));
                seen.ended.extend(ended);
                seen.health = Some((at, agent.problem));
                seen.set_alarms(name, &agent.alarms, at, &mut state.timeline);
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

impl Seen {
    pub(super) fn begin_scenario(&mut self) {
        self.older.extend(std::mem::take(&mut self.alarms).into_keys());
    }

    pub(super) fn end_scenario(&mut self, node: &str, timeline: &mut Timeline) {
        for (message, since) in self.alarms.values() {
            timeline.add_span(SpanKind::Alarm, format!("{node}: {message}"), *since, Instant::now());
        }
    }

    fn set_alarms(&mut self, node: &str, now: &BTreeMap<String, String>, at: Instant, timeline: &mut Timeline) {
        // An agent that does not answer has the same notices afterwards.
        if !now.contains_key(crate::helper::NO_ANSWER) {
            self.older.retain(|name| now.contains_key(name));
        }
        for (_, (message, since)) in self.alarms.extract_if(.., |name, _| !now.contains_key(name)) {
            timeline.add_span(SpanKind::Alarm, format!("{node}: {message}"), since, at);
        }
        for (name, message) in now.iter().filter(|(name, _)| !self.older.contains(*name)) {
            self.alarms.entry(name.clone()).or_insert_with(|| {
                timeline.add(EntryKind::Said, format!("{node}: {message}"));
                (message.clone(), at)
            });
        }
    }
}
