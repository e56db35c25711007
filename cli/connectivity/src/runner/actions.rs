//! Sends the probes of actions, and judges what becomes of them.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};

use super::super::catalog::{Kind, Test};
use super::super::checks;
use super::super::options::Options;
use super::super::probe::{Batch, Outcome, Probe};
use super::super::results::Check;
use super::super::scenario::Action;
use super::super::site::Site;
use super::super::topology::{Party, Role};
use super::plan::Plan;
use super::{POLL, Runner};

/// Outcomes by the name of the sender and the probe.
pub(super) type Outcomes = BTreeMap<(String, Probe), Outcome>;

impl<S: Site> Runner<'_, S> {
    /// Waits until the actions pass without a policy, and notes those that never do.
    pub(super) async fn wait_for_paths(&mut self, mut actions: Vec<&Action<'_>>) -> Result<()> {
        self.enforce(Vec::new()).await?;
        let end = Instant::now() + self.options.ready_timeout;
        loop {
            self.broken = self.send(&actions).await?;
            self.broken.retain(|_, outcome| matches!(outcome, Outcome::Denied | Outcome::Failed(_)));
            actions.retain(|action| self.broken.contains_key(&key(action)));
            if actions.is_empty() || Instant::now() > end {
                return Ok(());
            }
            sleep(5 * POLL).await;
        }
    }

    /// Runs the actions of a test until they are right, or `--retry` is used up.
    pub(super) async fn repeat(&self, test: &Test, plan: &Plan<'_>) -> Result<Vec<Check>> {
        let (broken, working): (Vec<_>, Vec<_>) =
            plan.actions.iter().partition(|(action, _)| self.broken.contains_key(&key(action)));
        let mut retries = 0..self.options.retry;
        loop {
            // All actions are repeated: they must be right at the same time.
            let mut checks = match test.kind {
                Kind::Health => checks::health(self.site, self.topology).await?,
                _ => {
                    let outcomes = self.send(&working.iter().map(|(action, _)| action).collect::<Vec<_>>()).await?;
                    working
                        .iter()
                        .map(|(action, is_allowed)| judge(action, *is_allowed, &outcomes[&key(action)]))
                        .collect()
                }
            };
            if checks.iter().all(|check| check.failure.is_none()) || retries.next().is_none() {
                checks.extend(broken.iter().map(|(action, _)| {
                    let check = judge(action, true, &self.broken[&key(action)]);
                    Check { failure: check.failure.map(|failure| format!("without any policy, {failure}")), ..check }
                }));
                return Ok(checks);
            }
            sleep(self.options.retry_delay).await;
        }
    }

    /// Sends each probe once, from all senders at the same time.
    async fn send(&self, actions: &[&Action<'_>]) -> Result<Outcomes> {
        let external = self.topology.with(Role::is_external).filter_map(|party| party.ips.first().copied());
        let (external, Options { connect_timeout, request_timeout, .. }) = (external.collect::<Vec<_>>(), self.options);
        let from = async |party: &Party| {
            let probes: BTreeSet<_> =
                actions.iter().filter(|action| action.from == party).map(|action| action.probe.clone()).collect();
            if probes.is_empty() {
                return Ok(Vec::new());
            }
            let batch = Batch {
                probes: probes.iter().cloned().collect(),
                connect_timeout: *connect_timeout,
                request_timeout: *request_timeout,
                external: external.clone(),
            };
            let outcomes =
                self.site.probe(party, batch).await.with_context(|| format!("send probes from {}", party.name))?;
            ensure!(outcomes.len() == probes.len(), "{} did not send every probe", party.name);
            Ok(probes.into_iter().map(|probe| (party.name.clone(), probe)).zip(outcomes).collect())
        };
        Ok(try_join_all(self.topology.parties.iter().map(from)).await?.into_iter().flatten().collect())
    }
}

fn key(action: &Action<'_>) -> (String, Probe) {
    (action.from.name.clone(), action.probe.clone())
}

fn judge(action: &Action<'_>, is_allowed: bool, outcome: &Outcome) -> Check {
    let failure = match (&action.probe, is_allowed, outcome) {
        (.., Outcome::Failed(error)) => Some(error.clone()),
        (Probe::Source(_, gateway), true, Outcome::Seen(ip)) if ip != gateway => {
            Some(format!("it arrives from {ip}, not from the gateway {gateway}"))
        }
        (Probe::Source(_, gateway), false, Outcome::Seen(ip)) if ip == gateway => {
            Some("it arrives from the gateway, and the policy does not send it there".to_owned())
        }
        (Probe::Source(..), _, Outcome::Denied) | (_, true, Outcome::Denied) => Some("it gets no answer".to_owned()),
        (_, false, Outcome::Passed) => Some("it passes, and the policy forbids it".to_owned()),
        (_, true, Outcome::Passed) | (_, false, Outcome::Denied) | (.., Outcome::Seen(_)) => None,
    };
    Check { what: action.to_string(), failure }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::super::super::scenario::Scenario;
    use super::*;

    #[test]
    fn only_selected_connections_may_arrive_from_the_gateway() {
        let [gateway, own]: [IpAddr; 2] = [[198, 18, 0, 1].into(), [198, 18, 0, 2].into()];
        let (party, probe) =
            (Party::external(Role::External, Vec::new(), false), Probe::Source((own, 1).into(), gateway));
        let action = Action { scenario: Scenario::PodToOutside, from: &party, to: &party, port: 1, probe };
        let passes = |outcome| [true, false].map(|is_selected| judge(&action, is_selected, &outcome).failure.is_none());
        assert_eq!(passes(Outcome::Seen(gateway)), [true, false]);
        assert_eq!(passes(Outcome::Seen(own)), [false, true]);
        assert_eq!(passes(Outcome::Denied), [false, false]);
    }
}
