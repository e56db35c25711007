//! What the names on the command line stand for, on these clusters.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::fault::{DEFAULT_TIME, MAX_TIME};
use crate::layout::{Layout, NodeId};
use crate::options::RunOptions;
use crate::plan::{self, Plan};
use crate::scenario::{self, Scenario};
use crate::{catalog, random};

/// What can be known without the clusters.
pub(super) enum Wish {
    Scenario(Scenario),
    /// A part of `all`, which is left out where it does not fit.
    IfPossible(Scenario),
    Random,
}

pub(super) struct Program {
    plans: Vec<Plan>,
    /// What `all` leaves out, and why.
    left_out: Vec<String>,
    /// The seed of the first round of `random`, which comes after the plans.
    random: Option<u64>,
    /// `--for`.
    time: Option<Duration>,
}

// === impl Wish ===

impl Wish {
    pub(super) fn read(names: &[String], options: &RunOptions) -> Result<Vec<Self>> {
        if names.iter().any(|name| name == random::NAME) {
            ensure!(names.len() == 1, "`random` runs alone: remove the other scenarios");
            return Ok(vec![Self::Random]);
        }
        let named = || catalog::lasting(options.time.unwrap_or(DEFAULT_TIME));
        let mut wishes = Vec::new();
        for name in names {
            match name.as_str() {
                "all" => wishes.extend(named().map(Self::IfPossible)),
                _ if is_file(name) => wishes.push(Self::Scenario(scenario::read(name)?)),
                _ => wishes.push(Self::Scenario(named().find(|it| it.name == *name).with_context(|| {
                    format!(
                        "installed clusters have no scenario {name:?}: `causeway chaos list --installed` shows theirs"
                    )
                })?)),
            }
        }
        if let Some(time) = options.time {
            ensure!(time <= MAX_TIME, "--for: a fault lasts at most 10m; only `random` may run longer");
            let lasts = |wish: &Self| match wish {
                Self::Scenario(it) => !is_file(&it.name) && it.steps.faults().iter().any(|fault| fault.action.lasts()),
                _ => true,
            };
            ensure!(wishes.iter().any(lasts), "--for has no effect on a kill, a wipe or a file: remove it");
        }
        Ok(wishes)
    }
}

fn is_file(name: &str) -> bool {
    [".yaml", ".yml"].iter().any(|end| name.to_lowercase().ends_with(end))
}

// === impl Program ===

impl Program {
    pub(super) fn new(layout: &Layout, wishes: Vec<Wish>, options: &RunOptions) -> Result<Self> {
        let any = u64::from(rand::random::<u32>());
        let plan = |scenario: &Scenario| {
            let plan = Plan::new(layout, scenario, options.seed.or(scenario.seed).unwrap_or(any))?;
            ensure!(
                options.allow_data_loss || !plan.destroys_data(),
                "it deletes keys of the store, so it needs --allow-data-loss"
            );
            Ok(plan)
        };
        let mut program = Self { plans: Vec::new(), left_out: Vec::new(), random: None, time: options.time };
        for wish in wishes {
            match wish {
                Wish::Random => program.random = Some(options.seed.unwrap_or(any)),
                Wish::Scenario(scenario) => program.plans.push(plan(&scenario).context(scenario.name)?),
                Wish::IfPossible(scenario) => match plan(&scenario) {
                    Ok(plan) => program.plans.push(plan),
                    Err(error) => program.left_out.push(format!("{}: {}", scenario.name, error.root_cause())),
                },
            }
        }
        ensure!(
            !options.allow_data_loss || program.plans.iter().any(Plan::destroys_data),
            "--allow-data-loss has no effect, because none of these scenarios deletes data: remove it"
        );
        Ok(program)
    }

    /// Those that its faults name.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.plans.iter().flat_map(|plan| plan.steps.faults()).flat_map(|placed| placed.nodes.iter().copied())
    }

    /// The lines that tell what it will break.
    pub(super) fn describe(&self, layout: &Layout) -> Vec<String> {
        let mut lines = vec![format!("This breaks parts of Causeway in {}:", layout.clusters.join(" and "))];
        lines.extend(self.plans.iter().map(|plan| format!("  {}: {}", plan.name, plan.steps.describe())));
        if let Some(seed) = self.random {
            let length = self.time.map_or("one round".to_owned(), |time| format!("{time:?}"));
            lines.push(format!("  random, for {length}, from --seed {seed}; {}", random::RULE));
            for fault in random::possible(layout) {
                let nodes = layout.names(plan::candidates(layout, &fault).unwrap_or_default());
                let text = fault.to_string();
                let one = if fault.target.is_one() { "one of " } else { "" };
                lines.push(format!("    {} [{one}{nodes}]", text.split(" for ").next().unwrap_or_default()));
            }
        }
        lines.extend(self.left_out.iter().map(|why| format!("  left out: {why}")));
        lines
    }

    /// Each plan with the words that run it alone. Rounds of `random` begin until the time is over.
    pub(super) fn plans(self, layout: &Layout) -> impl Iterator<Item = Result<(Plan, Vec<String>)>> {
        let words = |name: &str, seed: u64| vec!["run".to_owned(), name.to_owned(), format!("--seed={seed}")];
        let named = self.plans.into_iter().map(move |plan| {
            let mut words = words(&plan.name, plan.seed);
            let lasts = !is_file(&plan.name) && plan.steps.faults().iter().any(|placed| placed.fault.action.lasts());
            words.extend(self.time.filter(|_| lasts).map(|time| format!("--for={time:?}")));
            words.extend(plan.destroys_data().then(|| "--allow-data-loss".to_owned()));
            Ok((plan, words))
        });
        let (began, possible) = (Instant::now(), random::possible(layout));
        let numbers =
            (0..).take_while(move |number| *number == 0 || self.time.is_some_and(|time| began.elapsed() < time));
        let seeds = numbers.map_while(move |number| Some(self.random?.wrapping_add(number)));
        named.chain(seeds.map(move |seed| {
            let plan = Plan::new(layout, &random::round(&possible, seed), seed)?;
            Ok((Plan { name: format!("{}-{seed}", random::NAME), ..plan }, words(random::NAME, seed)))
        }))
    }
}
