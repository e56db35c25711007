//! Runs the tests one after the other.
//!
//! A packet that a policy drops looks like one that a broken network loses. So every action is first run without a
//! policy, and one that does not pass then fails in every test.

mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api::{PolicyEntry, paths};
use futures_util::future::try_join_all;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use self::plan::Plan;
use super::catalog::{Kind, Test};
use super::checks;
use super::options::Options;
use super::probe::{Batch, Outcome, Probe};
use super::results::{Check, Results, TestResult, Verdict};
use super::scenario::Action;
use super::site::Site;
use super::topology::{Party, Role, Topology};
use crate::output::{print, visible};

/// Interval of questions to the agents, and the time that they get to write a policy that they know to the kernel.
const POLL: Duration = Duration::from_millis(100);

/// Outcomes by the name of the sender and the probe.
type Outcomes = BTreeMap<(String, Probe), Outcome>;

struct Runner<'a, S> {
    site: &'a mut S,
    options: &'a Options,
    topology: &'a Topology,
    /// The actions that do not pass without a policy.
    broken: Outcomes,
}

pub(super) async fn run(site: &mut impl Site, options: &Options, tests: &[Test], results: &mut Results) -> Result<()> {
    let topology = &deploy(site, options).await?;
    let plans: Vec<_> = tests.iter().map(|test| Plan::of(test, topology, &options.test_namespace)).collect();
    let mut runner = Runner { site, options, topology, broken: Outcomes::new() };
    runner
        .wait_for_paths(plans.iter().flatten().flat_map(|plan| &plan.actions).map(|(action, _)| action).collect())
        .await?;
    let drops = checks::drops(runner.site, topology).await?;
    for (test, plan) in tests.iter().zip(plans) {
        let began = Instant::now();
        let verdict = match plan {
            Err(reason) => Verdict::Skipped(reason.to_owned()),
            Ok(plan) => match runner.test(test, plan, &drops).await.with_context(|| format!("test {}", test.name))? {
                checks if checks.is_empty() => Verdict::Skipped("there is no other node".to_owned()),
                checks => Verdict::Ran(checks),
            },
        };
        let result = TestResult { name: test.name.clone(), took: began.elapsed(), verdict };
        let is_failed = !result.failures().is_empty();
        results.add(result)?;
        if is_failed && options.pause_on_fail {
            pause().await?;
        }
    }
    Ok(())
}

async fn deploy(site: &mut impl Site, options: &Options) -> Result<Topology> {
    let mut topology = site.deploy(options).await.context("deploy the test's pods")?;
    let client = topology.find(Role::Client).context("there is no client")?;
    let nodes: Vec<api::Node> = site.ask(client, paths::NODES).await?;
    topology.add_nodes(&nodes);
    for party in &mut topology.parties {
        party.ips.retain(|ip| options.has_family(*ip));
    }
    for party in topology.with(|role| role != Role::Node) {
        let place = if party.role.is_external() {
            "outside the mesh".to_owned()
        } else {
            format!("on {}/{}", party.cluster, party.node)
        };
        let ips: Vec<_> = party.ips.iter().map(ToString::to_string).collect();
        print(&visible(&format!("{} {place}: {}\n", party.name, ips.join(", "))))?;
    }
    topology.remarks.iter().try_for_each(|remark| print(&format!("note: {}\n", visible(remark))))?;
    print("\n")?;
    Ok(topology)
}

/// Waits for Enter on a thread of its own: a read of the runtime's would keep the program from ending on Ctrl-C.
async fn pause() -> Result<()> {
    print("       paused with the test's policy in force; press Enter to go on\n")?;
    let (pressed, wait) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || pressed.send(std::io::stdin().read_line(&mut String::new())));
    Ok(wait.await?.map(drop)?)
}

impl<S: Site> Runner<'_, S> {
    /// Waits until the actions pass without a policy, and notes those that never do.
    async fn wait_for_paths(&mut self, mut actions: Vec<&Action<'_>>) -> Result<()> {
        self.enforce(Vec::new()).await?;
        let end = Instant::now() + self.options.ready_timeout;
        loop {
            self.broken = self.send(&actions).await?;
            self.broken.retain(|_, outcome| *outcome != Outcome::Passed);
            actions.retain(|action| self.broken.contains_key(&key(action)));
            if actions.is_empty() || Instant::now() > end {
                return Ok(());
            }
            sleep(5 * POLL).await;
        }
    }

    async fn test(&mut self, test: &Test, plan: Plan<'_>, drops: &checks::Drops) -> Result<Vec<Check>> {
        if let Some(failure) = self.enforce(plan.objects.clone()).await? {
            return Ok(vec![Check { what: "policy".to_owned(), failure: Some(failure) }]);
        }
        if matches!(test.kind, Kind::Drops) {
            return Ok(checks::unexpected(drops, &checks::drops(self.site, self.topology).await?));
        }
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

    /// Sets the policies, and waits until the agents have these and no others of ours. Returns why they do not.
    async fn enforce(&mut self, objects: Vec<Value>) -> Result<Option<String>> {
        let prefix = format!("{}.", self.options.test_namespace);
        let ours = |names: &mut dyn Iterator<Item = &str>| {
            names.filter(|name| name.starts_with(&prefix)).map(str::to_owned).collect::<BTreeSet<_>>()
        };
        let wanted = ours(&mut objects.iter().filter_map(|object| object["metadata"]["name"].as_str()));
        self.site.set_policies(objects).await?;
        let (limit, began) = (self.options.ready_timeout, Instant::now());
        for node in self.topology.agents() {
            loop {
                let rules: Vec<PolicyEntry> = self.site.ask(node, paths::POLICY).await?;
                if ours(&mut rules.iter().filter_map(|rule| rule.policy.rsplit('/').next())) == wanted {
                    break;
                }
                if began.elapsed() > limit {
                    return Ok(Some(format!(
                        "it is not in force on {} after {limit:?}; see `causeway status` there",
                        node.name
                    )));
                }
                sleep(POLL).await;
            }
        }
        sleep(POLL).await;
        Ok(None)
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
    let failure = match (is_allowed, outcome) {
        (true, Outcome::Passed) | (false, Outcome::Denied) => None,
        (true, Outcome::Denied) => Some("it gets no answer".to_owned()),
        (false, Outcome::Passed) => Some("it passes, and the policy forbids it".to_owned()),
        (_, Outcome::Failed(error)) => Some(error.clone()),
    };
    Check { what: action.to_string(), failure }
}
