//! Gives operators and agents a clock of their own that can run faster and jump. They run as `causeway-next` meanwhile: only
//! that build has the flag.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use testbed::{Mesh, Process};

/// The flag that names the clock's file.
const FLAG: &str = "--chaos-clock";

/// A clock that several processes go by.
pub(crate) struct Clock {
    file: PathBuf,
}

// === impl Clock ===

impl Clock {
    /// The one that all processes follow, if the demo was started so.
    pub(crate) fn shared(mesh: &Mesh) -> Option<Self> {
        mesh.plan.clock.clone().map(|file| Self { file })
    }

    /// Restarts the operator and the agents of these clusters with one clock, which goes as the machine's at first.
    pub(crate) fn start(mesh: &mut Mesh, clusters: &[&str]) -> Result<Self> {
        let clock = Self { file: mesh.plan.dir.join("clock") };
        clock.set("")?;
        let next = mesh.binaries.next_version()?;
        let flag = format!("{FLAG}={}", clock.file.display());
        restart_changed(mesh, |cluster, words| {
            let has_it = words.iter().any(|word| word.starts_with(FLAG));
            (clusters.contains(&cluster) && !has_it)
                .then(|| [&[next.display().to_string()], &words[1..], std::slice::from_ref(&flag)].concat())
        })?;
        Ok(clock)
    }

    /// Changes the clock: `scale=360 ahead=3600 wall=-3600`.
    pub(crate) fn set(&self, words: &str) -> Result<()> {
        let new = self.file.with_extension("new");
        fs::write(&new, words).with_context(|| format!("write {}", new.display()))?;
        fs::rename(&new, &self.file).with_context(|| format!("write {}", self.file.display()))
    }
}

/// Restarts what has a clock of its own or another binary, with the machine's clock and the binary under test.
pub(crate) fn reset(mesh: &mut Mesh) -> Result<()> {
    if let Some(shared) = Clock::shared(mesh) {
        return shared.set("");
    }
    let ours = mesh.binaries.causeway.display().to_string();
    restart_changed(mesh, |_, words| {
        let plain: Vec<String> = std::iter::once(ours.clone())
            .chain(words[1..].iter().filter(|word| !word.starts_with(FLAG)).cloned())
            .collect();
        (plain != words).then_some(plain)
    })
}

/// Restarts the operators and agents for which `other` returns another command line, and waits until all are ready.
fn restart_changed(mesh: &mut Mesh, other: impl Fn(&str, &[String]) -> Option<Vec<String>>) -> Result<()> {
    let mut agents = Vec::new();
    for cluster in mesh.plan.clusters.clone() {
        if let Some(operator) = mesh.operators.get_mut(&cluster.name)
            && let Some(words) = other(&cluster.name, operator.command_line())
        {
            operator.stop()?;
            mesh.restart_as(|parts| parts.operators.get_mut(&cluster.name), words)?;
        }
        for node in &cluster.nodes {
            let Some(agent) = mesh.agents.get(&node.name) else { continue };
            if let Some(words) = other(&cluster.name, agent.command_line()) {
                agents.push((node.clone(), words));
            }
        }
    }
    let stop = |agent: &mut Process| -> Result<()> {
        agent.resume()?;
        agent.stop()
    };
    for (node, words) in &agents {
        mesh.agents.get_mut(&node.name).map(stop).transpose()?;
        mesh.restart_agent_as(&node.name, words.clone())?;
    }
    agents.iter().try_for_each(|(node, _)| mesh.wait_ready(node))
}
