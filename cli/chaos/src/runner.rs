//! Runs plans through the helpers, and judges each: the probes run, the faults happen, and the clusters must recover.

mod faults;
mod recovery;
mod traffic;
mod watch;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use chaos::{Check, EntryKind, Figures, Path, ScenarioReport, Timeline, Traffic};
use futures_util::future::try_join_all;
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::watch::Seen;
use crate::layout::{CHANGING, Layout, Load, NodeId};
use crate::objects;
use crate::options::RunOptions;
use crate::plan::Plan;
use crate::protocol::{Description, Request};
use crate::site::{Addresses, Helpers, Place, Site};

/// How long probes run before the first fault, and after the recovery.
const MARGIN: Duration = Duration::from_secs(1);

pub(crate) struct Runner<'a, S> {
    site: &'a S,
    layout: &'a Layout,
    helpers: &'a Helpers,
    run: &'a str,
    namespace: &'a str,
    options: &'a RunOptions,
    /// Never borrowed across an `await`.
    state: RefCell<State>,
}

#[derive(Default)]
struct State {
    addresses: Addresses,
    /// Of both families, whether the pods have them or not.
    paths: Vec<(Path, Load)>,
    /// As they were before the scenario.
    nodes: BTreeMap<NodeId, Description>,
    seen: BTreeMap<NodeId, Seen>,
    /// How many faults and changes there were.
    counter: u32,
    timeline: Timeline,
    traffic: Traffic,
    /// What shows that each fault of the scenario took effect.
    evidence: Vec<Result<String, String>>,
}

impl<'a, S: Site> Runner<'a, S> {
    pub(crate) fn new(
        site: &'a S,
        layout: &'a Layout,
        helpers: &'a Helpers,
        run: &'a str,
        namespace: &'a str,
        options: &'a RunOptions,
    ) -> Self {
        Self { site, layout, helpers, run, namespace, options, state: RefCell::default() }
    }

    /// Deploys the probes, and proves that the forbidden paths deliver unless the policy forbids them.
    pub(crate) async fn set_up(&self) -> Result<String> {
        self.wait_until_healthy().await.context("nothing was broken, because the clusters are not healthy")?;
        let nodes: BTreeMap<_, Description> = self.ask_all(|_| Request::Describe).await?;
        let paths = self.layout.paths(nodes.values().all(|node| node.has_envoy));
        let pods = self.layout.pods.iter().map(|(name, node)| (Place::Node(*node), objects::pod(self.namespace, name)));
        let service = (Place::FirstCluster, objects::service(self.namespace, self.layout.backend(), &paths));
        self.apply(&Vec::from_iter(pods.chain([service]))).await?;
        self.state.borrow_mut().paths = paths;
        let allowed = self.allow_all().await.context("control, before the policy")?;
        self.forbid().await.context("control, under the policy")?;
        Ok(format!("{allowed}, and the forbidden ones do not under it"))
    }

    /// An error means that nothing was broken.
    pub(crate) async fn run(&self, plan: &Plan) -> Result<ScenarioReport> {
        let before = async { self.wait_until_healthy().await.and(self.converge(None).await) };
        let identity = before.await.with_context(|| format!("{} was not begun", plan.name))?.identity;
        let nodes = self.ask_all(|_| Request::Describe).await?;
        {
            let state = &mut *self.state.borrow_mut();
            (state.nodes, state.timeline, state.traffic) = (nodes, Timeline::new(), Traffic::default());
            state.evidence.clear();
            state.seen.values_mut().for_each(Seen::begin_scenario);
        }
        self.start_probes(|_| true).await.with_context(|| format!("{} was not begun", plan.name))?;
        tokio::time::sleep(MARGIN).await;
        let (mut figures, mut checks) = (Figures::default(), Vec::new());
        if let Err(error) = self.break_and_recover(plan, identity, &mut figures, &mut checks).await {
            checks.push(Check::of("every step of the scenario ran", Err(error)));
        }
        tokio::time::sleep(MARGIN).await;
        let logs = self.stop_probes().await?;
        let state = &mut *self.state.borrow_mut();
        state.traffic.logs = logs;
        checks.extend(state.traffic.checks());
        for (node, seen) in &mut state.seen {
            seen.end_scenario(&self.layout.nodes[*node].name, &mut state.timeline);
        }
        figures.seconds = state.timeline.seconds(Instant::now());
        Ok(ScenarioReport::new(&plan.name, &plan.steps.describe(), &figures, &state.timeline, checks, &state.traffic))
    }

    async fn break_and_recover(
        &self,
        plan: &Plan,
        identity: u32,
        figures: &mut Figures,
        checks: &mut Vec<Check>,
    ) -> Result<()> {
        // So that the clusters have something to catch up with.
        let change = async {
            tokio::time::sleep(MARGIN).await;
            self.change_labels().await
        };
        let (ran, changed) = tokio::join!(self.run_step(&plan.steps), change);
        ran.and(changed)?;
        let repaired = Instant::now();
        let evidence: Result<Vec<_>, _> = self.state.borrow().evidence.iter().cloned().collect();
        checks.push(Check::of("the fault took effect", evidence.map(|all| all.join("; ")).map_err(anyhow::Error::msg)));
        let since = || format!("{:.1} s after the repair", repaired.elapsed().as_secs_f64());
        let converged = async {
            let converged = self.converge(Some(identity)).await?;
            figures.converged_s = Some(repaired.elapsed().as_secs_f64());
            self.note(EntryKind::Check, format!("converged {}", since()));
            Ok(format!("{} addresses and a new identity, {}", converged.compared, since()))
        };
        let (converged, healthy) = tokio::join!(converged, async { self.wait_until_healthy().await.map(|()| since()) });
        checks.push(Check::of("eBPF maps match the stores again", converged));
        checks.push(Check::of("agents report that they are healthy again", healthy));
        checks.push(Check::of("no other process has exited", self.others_still_run(plan).await));
        Ok(())
    }

    async fn change_labels(&self) -> Result<()> {
        let mut pod = objects::pod(self.namespace, CHANGING);
        pod["metadata"]["labels"]["change"] = self.next_number().to_string().into();
        self.note(EntryKind::Change, format!("pod {CHANGING} gets other labels"));
        self.apply(&[(Place::Node(self.node_of(CHANGING)?), pod)]).await
    }

    async fn apply(&self, objects: &[(Place, Value)]) -> Result<()> {
        let addresses = self.site.apply(self.layout, self.run, self.helpers, objects).await?;
        self.state.borrow_mut().addresses.extend(addresses);
        Ok(())
    }

    async fn ask_all<T: DeserializeOwned>(&self, request: impl Fn(NodeId) -> Request) -> Result<BTreeMap<NodeId, T>> {
        let ask = async |node: NodeId| anyhow::Ok((node, self.helpers[&node].ask(&request(node)).await?));
        Ok(try_join_all(self.helpers.keys().copied().map(ask)).await?.into_iter().collect())
    }

    fn node_of(&self, pod: &str) -> Result<NodeId> {
        self.layout.node_of(pod).with_context(|| format!("the run has no pod {pod}"))
    }

    fn next_number(&self) -> u32 {
        let mut state = self.state.borrow_mut();
        state.counter += 1;
        state.counter
    }

    fn note(&self, kind: EntryKind, text: String) {
        self.state.borrow_mut().timeline.add(kind, text);
    }
}

/// A failure in the report, so that a run that has ended early does not look like a success.
pub(crate) fn ended_early(error: &anyhow::Error) -> ScenarioReport {
    let checks = vec![Check::of("the run came to its end", Err(anyhow::anyhow!("{error:#}")))];
    ScenarioReport::new("run", "the run as a whole", &Figures::default(), &Timeline::new(), checks, &Traffic::default())
}
