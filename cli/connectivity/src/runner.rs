//! Runs the tests one after the other.
//!
//! A packet that a policy drops looks like one that a broken network loses. So every action is first run without a
//! policy, and one that does not pass then fails in every test.

mod actions;
mod plan;
mod policies;

use std::time::Duration;

use anyhow::{Context, Result};
use api::paths;
use cli_support::output::{print, visible};
use tokio::time::Instant;

use self::actions::Outcomes;
use self::plan::Plan;
use super::catalog::{Kind, Test};
use super::checks;
use super::options::Options;
use super::results::{Check, Results, TestResult, Verdict};
use super::site::Site;
use super::topology::{Role, Topology};

/// Interval of questions to the agents, and the time that they get to write a policy that they know to the kernel.
const POLL: Duration = Duration::from_millis(100);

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
    let mut drops = [checks::count(runner.site, topology, checks::DROPPED).await?, checks::Counts::new()];
    if topology.encryption.ipsec.is_some() {
        drops[1] = checks::count(runner.site, topology, checks::XFRM_ERRORS).await?;
    }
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
    // Agents of releases without encryption do not know the path.
    topology.encryption = site.ask(client, paths::ENCRYPTION).await.unwrap_or_default();
    topology.add_nodes(&nodes);
    topology.has_external_echo = options.external_echo;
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
        print(&(visible(&format!("{} {place}: {}", party.name, ips.join(", "))) + "\n"))?;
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
    async fn test(
        &mut self,
        test: &Test,
        plan: Plan<'_>,
        [drops, xfrm_errors]: &[checks::Counts; 2],
    ) -> Result<Vec<Check>> {
        if let Some(failure) = self.enforce(plan.objects.clone()).await? {
            return Ok(vec![Check { what: "policy".to_owned(), failure: Some(failure) }]);
        }
        if matches!(test.kind, Kind::Drops) {
            return Ok(checks::unexpected(drops, &checks::count(self.site, self.topology, checks::DROPPED).await?));
        }
        if matches!(test.kind, Kind::IpsecErrors) {
            return Ok(checks::unexpected(
                xfrm_errors,
                &checks::count(self.site, self.topology, checks::XFRM_ERRORS).await?,
            ));
        }
        if let Kind::Encryption(_, with_nodes) = test.kind {
            // The probes go on for as long as the captures do, however late those begin.
            let mut captures = std::pin::pin!(checks::encrypted(self.site, self.topology, with_nodes));
            let mut probed = self.repeat(test, &plan).await?;
            loop {
                tokio::select! {
                    captured = &mut captures => return Ok(probed.into_iter().chain(captured?).collect()),
                    again = async { tokio::time::sleep(POLL).await; self.repeat(test, &plan).await } => probed = again?,
                }
            }
        }
        if !matches!(test.kind, Kind::Metrics(_)) {
            return self.repeat(test, &plan).await;
        }
        let before = checks::count(self.site, self.topology, checks::FORWARDED).await?;
        let mut checks = self.repeat(test, &plan).await?;
        checks.extend(checks::forwarded(&before, &checks::count(self.site, self.topology, checks::FORWARDED).await?));
        Ok(checks)
    }
}
