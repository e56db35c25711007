//! Judges recorded connections by other policies.

use serde::Serialize;

use crate::report::{self, Report};
use crate::{End, File, Recording, Settings, World};

#[derive(Debug, Serialize)]
pub struct Simulation {
    /// How many different connections were judged.
    pub connections: usize,
    pub changes: Vec<Change>,
    /// What is wrong with the files, each with its place.
    pub errors: Vec<String>,
    /// Where agents would not do what the verdicts say.
    pub notes: Vec<String>,
}

/// A connection whose verdict would change.
#[derive(Debug, Serialize)]
pub struct Change {
    pub connection: String,
    /// The new verdict: `allowed` or `denied`.
    pub verdict: &'static str,
    /// The rules that decide.
    pub reason: String,
    /// How many recorded flows are of it.
    pub flows: u64,
}

/// The files are taken as all policies of the cluster in `settings`, and of those that their annotations name. In other clusters,
/// and at ends that are no pods, the recorded verdicts stay.
pub fn simulate(files: &[File], recording: &Recording, settings: Settings) -> Simulation {
    let mut report = Report::default();
    let (_, objects) = report.read(files);
    let mut changes = Vec::new();
    let judged = World::new(objects, settings).and_then(|mut world| {
        let described = world.cluster_names();
        let is_judged =
            |end: &End| matches!(end, End::Pod { cluster: Some(cluster), .. } if described.contains(cluster));
        world.replace_pods(&recording.pods)?;
        for (key, seen) in &recording.connections {
            let (flow, mut sides) = (key.flow(), seen.sides());
            let mut judgement = world.judge(&flow).map_err(|why| format!("{flow}: {why}"))?;
            let judged = [(&key.from, &mut judgement.egress), (&key.to, &mut judgement.ingress)];
            for ((end, side), is_allowed) in judged.into_iter().zip(&mut sides) {
                side.take_if(|_| !is_judged(end));
                *is_allowed = side.as_ref().map_or(*is_allowed, |side| side.allowed);
            }
            if (sides == [true; 2]) != seen.has_passed() {
                let verdict = if seen.has_passed() { "denied" } else { "allowed" };
                let (connection, reason) = (flow.to_string(), report::reason(&judgement));
                changes.push(Change { connection, verdict, reason, flows: seen.flows });
            }
        }
        Ok(())
    });
    report.errors.extend(judged.err());
    Simulation { connections: recording.connections.len(), changes, errors: report.errors, notes: report.notes }
}
