//! Decides on which nodes the faults of a scenario happen. That is known before anything is broken.

use std::fmt;

use anyhow::{Context, Result, bail, ensure};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::fault::{Action, Component, Fault, Target};
use crate::layout::{Layout, NodeId};
use crate::scenario::{Scenario, Step};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) name: String,
    pub(crate) seed: u64,
    pub(crate) steps: Step<Placed>,
}

/// A fault with its nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Placed {
    pub(crate) fault: Fault,
    pub(crate) nodes: Vec<NodeId>,
    names: String,
}

impl fmt::Display for Placed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} [{}]", self.fault, self.names)
    }
}

impl Plan {
    pub(crate) fn new(layout: &Layout, scenario: &Scenario, seed: u64) -> Result<Self> {
        let steps = place(layout, &scenario.steps, &mut StdRng::seed_from_u64(seed));
        Ok(Self { name: scenario.name.clone(), seed, steps: steps? })
    }

    pub(crate) fn destroys_data(&self) -> bool {
        self.steps.faults().iter().any(|placed| placed.fault.action == Action::Wipe)
    }
}

/// The nodes that have the fault's target. There is at least one.
pub(crate) fn candidates(layout: &Layout, fault: &Fault) -> Result<Vec<NodeId>> {
    let Some(component) = fault.target.component() else {
        ensure!(layout.clusters.len() == 2, "it needs a second cluster: give another --context or --host");
        return Ok(layout.taking_part().into_iter().collect());
    };
    let cluster = fault.cluster.as_ref().unwrap_or(&layout.clusters[0]);
    ensure!(
        layout.clusters.contains(cluster),
        "there is no cluster {cluster:?}; the run has {}",
        layout.clusters.join(", ")
    );
    let with = |component: Component| {
        let nodes = layout.nodes.iter().enumerate();
        nodes
            .filter(move |(_, node)| node.cluster == *cluster && node.components.contains(&component))
            .map(|(id, _)| id)
    };
    let with_pods = with(Component::Agent).filter(|id| layout.has_pods(*id));
    let nodes: Vec<_> = match (&fault.node, fault.action, component) {
        (Some(name), ..) => with(component).filter(|id| layout.nodes[*id].name == *name).collect(),
        // It uses the access of an agent. On plain hosts only that of the first host may delete everything.
        (None, Action::Wipe, _) => with(Component::Store).chain(with_pods).take(1).collect(),
        (None, _, Component::Agent) => with_pods.collect(),
        (None, ..) => with(component).collect(),
    };
    match (&fault.node, nodes.is_empty()) {
        (Some(name), true) => bail!("no {component} of cluster {cluster} runs on a node {name:?}"),
        (None, true) if component == Component::Store => {
            bail!("no store of Causeway runs on the nodes of cluster {cluster}, and an etcd is left alone")
        }
        (None, true) => bail!("no {component} runs on the nodes of cluster {cluster}"),
        (_, false) => Ok(nodes),
    }
}

fn place(layout: &Layout, step: &Step<Fault>, random: &mut StdRng) -> Result<Step<Placed>> {
    let mut each =
        |steps: &[Step<Fault>]| steps.iter().map(|step| place(layout, step, random)).collect::<Result<Vec<_>>>();
    Ok(match step {
        Step::Wait(time) => Step::Wait(*time),
        Step::InOrder(steps) => Step::InOrder(each(steps)?),
        Step::Together(steps) => {
            let steps = each(steps)?;
            refuse_conflicts(&steps)?;
            Step::Together(steps)
        }
        Step::Fault(fault) => {
            let mut nodes = candidates(layout, fault).with_context(|| fault.to_string())?;
            if fault.target.is_one() {
                nodes = nodes.choose(random).copied().into_iter().collect();
            }
            Step::Fault(Placed { fault: fault.clone(), names: layout.names(nodes.iter().copied()), nodes })
        }
    })
}

/// A process cannot be paused twice, and what is killed or wiped meanwhile would leave the other fault without evidence.
fn refuse_conflicts(together: &[Step<Placed>]) -> Result<()> {
    let mut earlier: Vec<&Placed> = Vec::new();
    for faults in together.iter().map(Step::faults) {
        for (one, other) in earlier.iter().flat_map(|one| faults.iter().map(move |other| (one, other))) {
            let actions = [one.fault.action, other.fault.action];
            let is_same_process = one.fault.target != Target::Link
                && one.fault.target.component() == other.fault.target.component()
                && one.nodes.iter().any(|node| other.nodes.contains(node));
            let conflict = actions.contains(&Action::Wipe) || is_same_process && !actions.contains(&Action::Cut);
            ensure!(!conflict, "these cannot overlap: {one}; {other}. Put them in order, or name other nodes");
        }
        earlier.extend(faults);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use super::*;
    use crate::layout::Node;
    use crate::random;

    fn layout() -> Layout {
        use Component::{Agent, Operator, Store};
        let nodes: [(&str, &str, &[Component]); 5] = [
            ("east", "e1", &[Agent, Store]),
            ("east", "e2", &[Agent, Store]),
            ("east", "e3", &[Agent, Store, Operator]),
            ("east", "e4", &[Agent]),
            ("west", "w1", &[Agent]),
        ];
        let node = |(cluster, name, components): (&str, &str, &[Component])| Node {
            cluster: cluster.into(),
            name: name.into(),
            components: components.iter().copied().collect(),
            is_usable: true,
        };
        Layout::new(nodes.map(node).into()).unwrap()
    }

    fn fault(action: Action, target: Target, cluster: Option<&str>, node: Option<&str>) -> Step<Fault> {
        let (cluster, node) = (cluster.map(str::to_owned), node.map(str::to_owned));
        Step::Fault(Fault { action, target, time: Duration::from_secs(5), cluster, node })
    }

    fn planned(steps: Step<Fault>) -> String {
        let plan = Plan::new(&layout(), &Scenario { name: "file".into(), seed: None, steps }, 1);
        plan.map_or_else(|error| format!("{error:#}"), |plan| plan.steps.describe())
    }

    /// litmus-go 408: another pod was chosen in place of one that did not exist.
    #[test]
    fn a_target_that_is_missing_is_not_replaced() {
        for (step, text) in [
            (fault(Action::Kill, Target::Agent, None, Some("e4")), "kill an agent [e4]"),
            (fault(Action::Kill, Target::Agent, Some("west"), None), "kill an agent [w1]"),
            (fault(Action::Kill, Target::Store, None, None), "kill the whole store [e1, e2, e3]"),
            (fault(Action::Cut, Target::Link, None, None), "[e1, e2, e3, w1]"),
            (fault(Action::Kill, Target::Agent, None, Some("w1")), "no agent of cluster east runs on a node \"w1\""),
            (fault(Action::Kill, Target::StoreMember, None, Some("e4")), "no store of cluster east"),
            (fault(Action::Kill, Target::Store, Some("west"), None), "an etcd is left alone"),
            (fault(Action::Kill, Target::Mirror, None, None), "no mirror runs"),
            (fault(Action::Kill, Target::Agent, Some("north"), None), "the run has east, west"),
        ] {
            let planned = planned(step);
            assert!(planned.contains(text), "{planned}");
        }
    }

    /// chaos-mesh 1446 and 5085: two faults of one target spoiled each other.
    #[test]
    fn only_a_cut_overlaps_with_another_fault_of_the_same_process() {
        let member = |action, node| fault(action, Target::StoreMember, None, Some(node));
        for (other, is_possible) in [
            (member(Action::Pause, "e1"), false),
            (fault(Action::Kill, Target::Store, None, None), false),
            (fault(Action::Wipe, Target::Store, Some("west"), None), false),
            (member(Action::Kill, "e2"), true),
            (member(Action::Cut, "e1"), true),
            (fault(Action::Kill, Target::Agent, None, Some("e1")), true),
        ] {
            let planned = planned(Step::Together(vec![member(Action::Pause, "e1"), Step::InOrder(vec![other])]));
            assert_eq!(!planned.contains("cannot overlap"), is_possible, "{planned}");
        }
    }

    #[test]
    fn a_seed_repeats_its_round_which_stays_on_the_nodes_that_take_part() {
        let layout = layout();
        let round = |seed| Plan::new(&layout, &random::round(&random::possible(&layout), seed), seed).unwrap();
        let mut counts = BTreeSet::new();
        for seed in 0..200 {
            let plan = round(seed);
            assert!(plan == round(seed) && !plan.destroys_data());
            assert!(
                plan.steps.faults().iter().flat_map(|it| &it.nodes).all(|node| layout.taking_part().contains(node))
            );
            counts.insert(plan.steps.faults().len());
        }
        assert_eq!(counts, [1, 2, 3].into());
    }
}
