//! A scenario is a tree of steps. `file` reads one from YAML.

mod file;
#[cfg(test)]
mod tests;

use std::fmt;
use std::time::Duration;

pub(crate) use self::file::read;
use crate::fault::Fault;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Scenario {
    /// As `causeway chaos run` takes it.
    pub(crate) name: String,
    pub(crate) seed: Option<u64>,
    pub(crate) steps: Step<Fault>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step<F> {
    /// Over when the fault has ended; a kill, when the process runs again.
    Fault(F),
    Wait(Duration),
    InOrder(Vec<Self>),
    Together(Vec<Self>),
}

impl<F> Step<F> {
    pub(crate) fn faults(&self) -> Vec<&F> {
        match self {
            Self::Fault(fault) => vec![fault],
            Self::Wait(_) => Vec::new(),
            Self::InOrder(steps) | Self::Together(steps) => steps.iter().flat_map(Self::faults).collect(),
        }
    }

    /// In a sentence.
    pub(crate) fn describe(&self) -> String
    where
        F: fmt::Display,
    {
        let join = |steps: &[Self], between| {
            let part = |step: &Self| match step {
                Self::InOrder(inner) | Self::Together(inner) if inner.len() > 1 && steps.len() > 1 => {
                    format!("({})", step.describe())
                }
                _ => step.describe(),
            };
            steps.iter().map(part).collect::<Vec<_>>().join(between)
        };
        match self {
            Self::Fault(fault) => fault.to_string(),
            Self::Wait(time) => format!("wait {time:?}"),
            Self::InOrder(steps) => join(steps, ", then "),
            Self::Together(steps) => join(steps, ", and meanwhile "),
        }
    }
}
