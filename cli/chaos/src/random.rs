//! The rounds of `random`: up to three faults that overlap, chosen by a seed.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use crate::catalog;
use crate::fault::{Action, Fault};
use crate::layout::Layout;
use crate::plan;
use crate::scenario::{Scenario, Step};

pub(crate) const NAME: &str = "random";
pub(crate) const RULE: &str = "in each round up to three of these overlap, for 5 to 30 s each:";

/// The faults that the first cluster has a target for. None destroys data.
pub(crate) fn possible(layout: &Layout) -> Vec<Fault> {
    let faults = catalog::all().flat_map(|scenario| Vec::from_iter(scenario.steps.faults().into_iter().cloned()));
    faults.filter(|fault| fault.action != Action::Wipe && plan::candidates(layout, fault).is_ok()).collect()
}

pub(crate) fn round(possible: &[Fault], seed: u64) -> Scenario {
    let mut random = StdRng::seed_from_u64(seed);
    let mut faults = possible.to_vec();
    faults.shuffle(&mut random);
    let mut components = Vec::new();
    faults.retain(|fault| {
        let is_new = !components.contains(&fault.target.component());
        components.push(fault.target.component());
        is_new
    });
    faults.truncate(random.random_range(1..=3));
    let step = |(place, mut fault): (usize, Fault)| {
        if fault.action.lasts() {
            fault.time = Duration::from_secs(random.random_range(5..=30));
        }
        match place {
            0 => Step::Fault(fault),
            _ => Step::InOrder(vec![Step::Wait(Duration::from_secs(random.random_range(1..=4))), Step::Fault(fault)]),
        }
    };
    Scenario {
        name: NAME.to_owned(),
        seed: Some(seed),
        steps: Step::Together(faults.into_iter().enumerate().map(step).collect()),
    }
}
