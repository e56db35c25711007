//! The scenarios that have a name. Where the demo has the same one, it has the same name.

use std::time::Duration;

use crate::fault::Action::{self, Cut, Kill, Pause, Wipe};
use crate::fault::{DEFAULT_TIME, Fault, Target};
use crate::scenario::{Scenario, Step};

const NAMED: [(&str, Action, Target); 17] = [
    ("agent-killed", Kill, Target::Agent),
    ("agent-paused", Pause, Target::Agent),
    ("operator-killed", Kill, Target::Operator),
    ("operator-paused", Pause, Target::Operator),
    ("store-member-killed", Kill, Target::StoreMember),
    ("store-member-paused", Pause, Target::StoreMember),
    ("store-member-blackholed", Cut, Target::StoreMember),
    ("store-killed", Kill, Target::Store),
    ("store-paused", Pause, Target::Store),
    ("store-blackholed", Cut, Target::Store),
    ("apiserver-killed", Kill, Target::Apiserver),
    ("apiserver-paused", Pause, Target::Apiserver),
    ("apiserver-blackholed", Cut, Target::Apiserver),
    ("mirror-killed", Kill, Target::Mirror),
    ("mirror-paused", Pause, Target::Mirror),
    ("mesh-cut", Cut, Target::Link),
    ("store-wiped", Wipe, Target::Store),
];

pub(crate) fn all() -> impl Iterator<Item = Scenario> {
    lasting(DEFAULT_TIME)
}

/// With pauses and cuts of this length.
pub(crate) fn lasting(time: Duration) -> impl Iterator<Item = Scenario> {
    NAMED.into_iter().map(move |(name, action, target)| {
        let fault = Fault::new(action, target, if action.lasts() { time } else { Duration::ZERO });
        Scenario { name: name.to_owned(), seed: None, steps: Step::Fault(fault) }
    })
}
