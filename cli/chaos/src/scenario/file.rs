//! Reads a scenario from YAML. docs/chaos.md has the format.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Deserializer};

use super::{Scenario, Step};
use crate::fault::{Action, DEFAULT_TIME, Fault, MAX_TIME, Target};

const MAX_BYTES: u64 = 64 << 10;
/// With repeats written out.
const MAX_STEPS: usize = 1000;
/// Probes log every datagram until the scenario ends.
const MAX_LENGTH: Duration = Duration::from_secs(20 * 60);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default, deserialize_with = "given")]
    seed: Option<u64>,
    steps: Vec<Written>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    kill: Option<Target>,
    pause: Option<Target>,
    cut: Option<Target>,
    wipe: Option<Target>,
    #[serde(rename = "for", default, deserialize_with = "given")]
    time: Option<String>,
    #[serde(default, deserialize_with = "given")]
    cluster: Option<String>,
    #[serde(default, deserialize_with = "given")]
    node: Option<String>,
    wait: Option<String>,
    together: Option<Vec<Written>>,
    steps: Option<Vec<Written>>,
    #[serde(default, deserialize_with = "given")]
    repeat: Option<usize>,
}

/// An empty value is not the default: a template that has lost its `node` must not break another one.
fn given<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    let value = Option::deserialize(deserializer)?;
    value.map(Some).ok_or_else(|| serde::de::Error::custom("a value is empty: write one, or remove its key"))
}

pub(crate) fn read(path: &str) -> Result<Scenario> {
    let read = || {
        let file = std::fs::metadata(path)?;
        ensure!(file.is_file() && file.len() <= MAX_BYTES, "a scenario is a file of at most {MAX_BYTES} bytes");
        parse(path, &runtime::read_text(Path::new(path))?)
    };
    read().with_context(|| format!("read {path}"))
}

pub(super) fn parse(name: &str, text: &str) -> Result<Scenario> {
    let file: File = runtime::yaml::from_str(text)?;
    let steps = Step::InOrder(list("steps", &file.steps, &mut 0)?);
    ensure!(!steps.faults().is_empty(), "it breaks nothing: add a step with kill, pause, cut or wipe");
    let length = length(&steps);
    ensure!(
        length <= MAX_LENGTH,
        "it lasts {length:?}, but at most {MAX_LENGTH:?} are possible: split it into several files"
    );
    Ok(Scenario { name: name.to_owned(), seed: file.seed, steps })
}

/// `count` is the number of steps so far.
fn list(key: &str, written: &[Written], count: &mut usize) -> Result<Vec<Step<Fault>>> {
    ensure!(!written.is_empty(), "{key} is empty: add a step");
    (1..)
        .zip(written)
        .map(|(number, one)| one.repeated(count).with_context(|| format!("{key}, item {number}")))
        .collect()
}

impl Written {
    fn repeated(&self, count: &mut usize) -> Result<Step<Fault>> {
        match self.repeat {
            None => self.once(count),
            Some(0) => bail!("repeat is at least 1"),
            Some(times) => Ok(Step::InOrder((0..times).map(|_| self.once(count)).collect::<Result<_>>()?)),
        }
    }

    fn once(&self, count: &mut usize) -> Result<Step<Fault>> {
        *count += 1;
        ensure!(*count <= MAX_STEPS, "with its repeats, the file has more than {MAX_STEPS} steps");
        let actions = [
            ("kill", Action::Kill, self.kill),
            ("pause", Action::Pause, self.pause),
            ("cut", Action::Cut, self.cut),
            ("wipe", Action::Wipe, self.wipe),
        ];
        let actions: Vec<_> =
            actions.into_iter().filter_map(|(key, action, target)| Some((key, action, target?))).collect();
        let step = match (&actions[..], &self.wait, &self.together, &self.steps) {
            ([(key, action, target)], None, None, None) => return self.fault(key, *action, *target).map(Step::Fault),
            ([], Some(wait), None, None) => Step::Wait(time("wait", wait)?),
            ([], None, Some(steps), None) => Step::Together(list("together", steps, count)?),
            ([], None, None, Some(steps)) => Step::InOrder(list("steps", steps, count)?),
            _ => bail!(
                "a step has exactly one of kill, pause, cut, wipe, wait, together and steps; begin the next one with `-`"
            ),
        };
        let is_plain = self.time.is_none() && self.cluster.is_none() && self.node.is_none();
        ensure!(is_plain, "for, cluster and node belong to a step with kill, pause, cut or wipe");
        Ok(step)
    }

    fn fault(&self, key: &str, action: Action, target: Target) -> Result<Fault> {
        if let Some(possible) = action.instead_of(target) {
            bail!("{key} takes {possible}");
        }
        ensure!(action.lasts() || self.time.is_none(), "{key} takes no time: remove `for`, or use pause");
        ensure!(self.node.is_none() || target.is_one(), "node chooses an agent or a store-member: remove it");
        ensure!(self.cluster.is_none() || target != Target::Link, "the link is of both clusters: remove `cluster`");
        let default = if action.lasts() { DEFAULT_TIME } else { Duration::ZERO };
        let time = self.time.as_ref().map_or(Ok(default), |text| time("for", text))?;
        Ok(Fault { action, target, time, cluster: self.cluster.clone(), node: self.node.clone() })
    }
}

fn time(key: &str, text: &str) -> Result<Duration> {
    let time = runtime::duration(text).filter(|time| !time.is_zero() && *time <= MAX_TIME);
    time.with_context(|| format!("{key} is {text:?}, but it must be a time with a unit, such as 20s, and at most 10m"))
}

fn length(step: &Step<Fault>) -> Duration {
    match step {
        Step::Fault(Fault { time, .. }) | Step::Wait(time) => *time,
        Step::InOrder(steps) => steps.iter().map(length).sum(),
        Step::Together(steps) => steps.iter().map(length).max().unwrap_or_default(),
    }
}
