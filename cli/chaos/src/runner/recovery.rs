//! Waits until the clusters are as they should be.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use cli_support::retry;

use super::Runner;
use crate::fault::Action;
use crate::layout::{CHANGING, NodeId};
use crate::plan::Plan;
use crate::protocol::{Comparison, Description, Request};
use crate::site::Site;

#[derive(Clone, Copy, Default)]
pub(super) struct Converged {
    /// Addresses, summed over the nodes.
    pub(super) compared: usize,
    /// That of the pod [`CHANGING`].
    pub(super) identity: u32,
}

impl<S: Site> Runner<'_, S> {
    /// Until every agent has said so after this call.
    pub(super) async fn wait_until_healthy(&self) -> Result<()> {
        let since = Instant::now();
        let problem = |node: &NodeId| {
            let problem = match self.state.borrow().seen.get(node).and_then(|seen| seen.health.clone()) {
                Some((at, None)) if at >= since => return None,
                Some((_, Some(problem))) => problem,
                _ => "it has not answered yet".to_owned(),
            };
            Some(format!("the agent of {}: {problem}", self.layout.nodes[*node].name))
        };
        retry::until(self.options.recovery, async || Ok(()), |()| self.helpers.keys().find_map(problem)).await
    }

    /// Until each node's kernel has the addresses of its cluster's store, and all have the run's pods of both clusters.
    /// [`CHANGING`] must no longer have the identity `former`.
    pub(super) async fn converge(&self, former: Option<u32>) -> Result<Converged> {
        let addresses = |(pod, node): &(&'static str, NodeId)| {
            let ips = self.state.borrow().addresses.get(&format!("Pod/{pod}")).cloned().unwrap_or_default();
            ips.into_iter().map(|ip| (*pod, *node, ip)).collect::<Vec<_>>()
        };
        let pods: Vec<(&str, NodeId, IpAddr)> = self.layout.pods.iter().flat_map(addresses).collect();
        let (is_first, converged) = (Cell::new(true), Cell::new(Converged::default()));
        let compare = async || {
            let request =
                |_| Request::Compare { addresses: pods.iter().map(|it| it.2).collect(), is_first: is_first.get() };
            let nodes: BTreeMap<NodeId, Comparison> = self.ask_all(request).await?;
            is_first.set(false);
            let mut found = Converged { compared: nodes.values().map(|node| node.compared).sum(), identity: 0 };
            for (pod, home, ip) in &pods {
                let identity =
                    nodes[home].in_store.get(ip).with_context(|| format!("its store lacks {ip} of pod {pod}"))?;
                if *pod == CHANGING {
                    ensure!(former != Some(*identity), "pod {pod} has other labels, and still the identity {identity}");
                    found.identity = *identity;
                }
                if let Some((node, _)) = nodes.iter().find(|(_, node)| node.in_kernel.get(ip) != Some(identity)) {
                    bail!(
                        "the kernel of {} lacks {ip} of pod {pod} with the identity {identity}",
                        self.layout.nodes[*node].name
                    );
                }
            }
            if let Some((node, Comparison { lasting, .. })) = nodes.iter().find(|(_, node)| !node.lasting.is_empty()) {
                bail!("on {}: {}", self.layout.nodes[*node].name, lasting.join("; "));
            }
            converged.set(found);
            Ok(())
        };
        retry::until(self.options.recovery, compare, |()| None).await.map(|()| converged.get())
    }

    pub(super) async fn others_still_run(&self, plan: &Plan) -> Result<String> {
        let now: BTreeMap<NodeId, Description> = self.ask_all(|_| Request::Describe).await?;
        let kills: Vec<_> =
            plan.steps.faults().into_iter().filter(|placed| placed.fault.action == Action::Kill).collect();
        let mut count = 0;
        for (node, before) in &self.state.borrow().nodes {
            for process in &before.processes {
                let was_killed = kills
                    .iter()
                    .any(|kill| kill.nodes.contains(node) && kill.fault.target.component() == Some(process.component));
                let runs = now[node].processes.iter().any(|it| it.pid == process.pid);
                ensure!(was_killed || runs, "the {} on {} has exited", process.component, before.node);
                count += usize::from(runs);
            }
        }
        Ok(format!("{count} processes"))
    }
}
