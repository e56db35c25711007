//! Random cases from a seed. Everything is drawn from a few names, ports and ranges, so that rules meet and overlap.

mod dice;
mod element;
mod flows;
mod invalid;
mod policy;
mod selector;
mod world;

pub(crate) use dice::Dice;
pub(crate) use invalid::FAULTS;

use crate::case::Case;

/// The case of a seed, with this many flows.
pub(crate) fn case(seed: u64, flows: usize) -> Case {
    let dice = &mut Dice::new(seed);
    let mut case = Case {
        default_local_cluster: !dice.one_in(3),
        enable_policy: dice.weighted(&[(27, "default"), (2, "always"), (1, "never")]),
        allow_localhost: !dice.one_in(5),
        objects: world::objects(dice),
        invalid: Default::default(),
        names: world::names(dice),
        flows: Vec::new(),
    };
    for number in 0..dice.between(2, 9) {
        case.objects.push(policy::any(dice, &format!("p{number}")));
    }
    if seed.is_multiple_of(2) {
        case.invalid.insert(case.objects.len());
        case.objects.push(invalid::policy((seed / 2) as usize % FAULTS));
    }
    case.flows = flows::flows(dice, &case, flows);
    case
}
