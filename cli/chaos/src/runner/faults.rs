//! Has the helpers make the faults of a plan, in its order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use chaos::{Affected, EntryKind, ExpectedLoss, SpanKind};
use futures_util::future::join_all;

use super::Runner;
use crate::fault::{Action, Component, Target};
use crate::layout::NodeId;
use crate::plan::Placed;
use crate::protocol::{Description, Injection, Moment, Port, Request};
use crate::scenario::Step;
use crate::site::Site;

/// A datagram is also lost if the cut meets its answer.
const BEFORE_CUT: Duration = Duration::from_secs(1);
/// If WireGuard's handshake was due during a cut, the next attempt comes within five seconds.
const AFTER_CUT: Duration = Duration::from_secs(6);

impl<S: Site> Runner<'_, S> {
    /// After an error no step begins in that branch, and the other branches run to their end.
    pub(super) async fn run_step(&self, step: &Step<Placed>) -> Result<()> {
        match step {
            Step::Fault(placed) => self.run_fault(placed).await.with_context(|| placed.to_string())?,
            Step::Wait(time) => tokio::time::sleep(*time).await,
            Step::InOrder(steps) => {
                for step in steps {
                    Box::pin(self.run_step(step)).await?;
                }
            }
            Step::Together(steps) => {
                let ran = join_all(steps.iter().map(|step| Box::pin(self.run_step(step)))).await;
                ran.into_iter().collect::<Result<()>>()?;
            }
        }
        Ok(())
    }

    async fn run_fault(&self, placed: &Placed) -> Result<()> {
        self.note(EntryKind::Inject, placed.to_string());
        let asked = Instant::now();
        let ended = join_all(placed.nodes.iter().map(|node| self.run_on(placed, *node))).await;
        let (mut times, mut evidence, mut errors) = (Vec::new(), Vec::new(), Vec::new());
        for (node, ended) in placed.nodes.iter().zip(ended) {
            match ended {
                Ok((from, until, seen)) => {
                    times.extend([from, until]);
                    evidence.extend(seen.map(|seen| format!("{}: {seen}", self.layout.nodes[*node].name)));
                }
                Err(error) => errors.push(error),
            }
        }
        let from = times.iter().min().copied().unwrap_or(asked);
        let until = times.iter().max().copied().filter(|_| errors.is_empty()).unwrap_or_else(Instant::now);
        let state = &mut *self.state.borrow_mut();
        state.timeline.add_span(SpanKind::Fault, placed.to_string(), from, until);
        if placed.fault.target == Target::Link {
            let (from, until) = (from - BEFORE_CUT, Some(until + AFTER_CUT));
            state.traffic.expected_losses.push(ExpectedLoss { affected: Affected::CrossCluster, from, until });
        }
        evidence.iter().for_each(|seen| state.timeline.add(EntryKind::Evidence, seen));
        state.timeline.add(EntryKind::Heal, format!("ended: {placed}"));
        state.evidence.push(match evidence.is_empty() {
            true => Err(format!("{placed}: nothing shows that it took effect, so it was not tested")),
            false => Ok(evidence.join(", ")),
        });
        errors.into_iter().next().map_or(Ok(()), Err)
    }

    /// When it began and ended, and its evidence.
    async fn run_on(&self, placed: &Placed, node: NodeId) -> Result<(Instant, Instant, Option<String>)> {
        let (fault, helper, number) = (&placed.fault, &self.helpers[&node], self.next_number());
        let injection = match (fault.action, fault.target.component()) {
            (Action::Wipe, _) => Injection::Wipe,
            (Action::Kill, Some(component)) => Injection::Kill(component),
            (Action::Pause, Some(component)) => Injection::Pause(component, fault.time),
            (_, Some(component)) => Injection::Cut(ports_of(&self.state.borrow().nodes[&node], component), fault.time),
            (_, None) => Injection::Cut(ports_to_other_cluster(&self.state.borrow().nodes, node), fault.time),
        };
        let began: Moment = helper.ask(&Request::Inject(number, injection)).await?;
        loop {
            let ended = self.state.borrow_mut().seen.get_mut(&node).and_then(|seen| seen.ended.remove(&number));
            if let Some(ended) = ended {
                let evidence =
                    ended.evidence.map_err(|error| anyhow!("on {}: {error}", self.layout.nodes[node].name))?;
                return Ok((helper.instant(began), helper.instant(ended.at), evidence));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

fn ports_of(node: &Description, component: Component) -> Vec<Port> {
    let mut ports = BTreeSet::new();
    for process in node.processes.iter().filter(|process| process.component == component) {
        ports.extend(process.ports.iter().map(|port| Port { is_udp: false, port: *port, is_local: true, peer: None }));
        let peers = process.peers.iter().filter(|_| component == Component::Store);
        ports.extend(peers.map(|peer| Port {
            is_udp: false,
            port: peer.port(),
            is_local: false,
            peer: Some(peer.ip()),
        }));
    }
    ports.into_iter().collect()
}

/// Those of the tunnels, stores and API servers, at this node and at the other cluster's.
fn ports_to_other_cluster(nodes: &BTreeMap<NodeId, Description>, own: NodeId) -> Vec<Port> {
    let own = &nodes[&own];
    let mut ports = BTreeSet::new();
    for other in nodes.values().filter(|other| other.cluster != own.cluster) {
        for (at, is_local) in [(own, true), (other, false)] {
            let servers =
                at.processes.iter().filter(|it| [Component::Store, Component::ApiServer].contains(&it.component));
            let tcp = servers.flat_map(|process| &process.ports).map(|port| (false, *port));
            for (is_udp, port) in tcp.chain(at.tunnel_ports.iter().map(|port| (true, *port))) {
                ports.extend(other.addresses.iter().map(|peer| Port { is_udp, port, is_local, peer: Some(*peer) }));
            }
        }
    }
    ports.into_iter().collect()
}
