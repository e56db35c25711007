//! What the processes of the cluster have used.

use std::time::Instant;

use anyhow::{Context, Result};
use testbed::cpu_ticks;

use crate::bed::{Bed, REAL};
use crate::content::CLUSTER;

/// Seconds of CPU, and the bytes that the store has sent to clients.
pub(crate) struct Usage {
    pub(crate) store: f64,
    pub(crate) operator: f64,
    pub(crate) agent: f64,
    pub(crate) simulation: f64,
    pub(crate) sent: f64,
    pub(crate) at: Instant,
}

impl Usage {
    pub(crate) fn read(bed: &mut Bed) -> Result<Self> {
        let [store, operator, agent] = processes(bed)?;
        let seconds = |pids: &[i32]| pids.iter().map(|pid| Ok(cpu_ticks(*pid)? as f64 / 100.0)).sum::<Result<f64>>();
        let devices = std::fs::read_to_string(format!("/proc/{}/net/dev", store[0]))?;
        let uplink =
            devices.lines().find_map(|line| line.trim().strip_prefix("eth0:")).context("the store has a link")?;
        Ok(Self {
            store: seconds(&store)?,
            operator: seconds(&operator)?,
            agent: seconds(&agent)?,
            simulation: seconds(&[std::process::id() as i32])?,
            sent: uplink.split_whitespace().nth(8).context("it counts bytes")?.parse()?,
            at: Instant::now(),
        })
    }
}

/// Megabytes of anonymous memory: of all members of the store, the operator, and the agent.
pub(crate) fn memory(bed: &mut Bed) -> Result<[f64; 3]> {
    let [store, operator, agent] =
        processes(bed)?.map(|pids| pids.into_iter().map(testbed::anonymous_mb).sum::<Result<f64>>());
    Ok([store?, operator?, agent?])
}

fn processes(bed: &mut Bed) -> Result<[Vec<i32>; 3]> {
    let members =
        bed.mesh.store(CLUSTER)?.0.members().filter_map(|member| member.is_alive().then(|| member.pid())).collect();
    Ok([members, vec![bed.mesh.operators[CLUSTER].pid()], vec![bed.mesh.agents[REAL].pid()]])
}
