//! Starts and stops the probes, and runs the positive controls. Without those, a path that is broken for another reason would
//! count as blocked by policy.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use chaos::{Path, PathKind, ProbeLog};
use cli_support::retry;
use testbed::flow::FlowReport;
use testbed::stream::StreamReport;

use super::Runner;
use crate::layout::{Load, NodeId};
use crate::objects;
use crate::protocol::{Log, Probe, Request, Sent};
use crate::site::{Place, Site};

/// How long a control sends.
const BURST: Duration = Duration::from_millis(500);

impl<S: Site> Runner<'_, S> {
    pub(crate) async fn allow_all(&self) -> Result<String> {
        Ok(format!("{} paths deliver without the policy", self.control(false).await?))
    }

    pub(super) async fn forbid(&self) -> Result<()> {
        self.control(true).await.map(drop)
    }

    /// Sets the policy, and waits until every path does what it says. Returns their number.
    async fn control(&self, forbids: bool) -> Result<usize> {
        let policy = objects::policy(self.namespace, &self.state.borrow().paths, forbids);
        self.apply(&[(Place::AllClusters, policy)]).await?;
        let count = Cell::new(0);
        let burst = async || {
            self.start_probes(|load| load != Load::Stream).await?;
            tokio::time::sleep(BURST).await;
            let logs = self.stop_probes().await?;
            count.set(logs.len());
            for log in logs {
                let ProbeLog::Flow { path, report } = log else { continue };
                match path.allowed || !forbids {
                    true => ensure!(
                        !report.sent.is_empty() && report.gaps().next().is_none(),
                        "{} does not deliver",
                        report.name
                    ),
                    false => ensure!(report.received.is_empty(), "{} delivers", report.name),
                }
            }
            Ok(())
        };
        retry::until(self.options.recovery, burst, |()| None).await.map(|()| count.get())
    }

    /// The paths for which both ends have an address.
    fn paths(&self) -> Vec<(Path, Load, SocketAddr)> {
        let state = self.state.borrow();
        let with_target = |(path, load): &(Path, Load)| {
            let ip = |key: &str| state.addresses.get(key)?.iter().find(|ip| ip.is_ipv6() == path.ipv6).copied();
            let pod = ip(&format!("Pod/{}", path.from)).and(ip(&format!("Pod/{}", path.to)))?;
            let target = if path.kind == PathKind::Service { ip("Service/server")? } else { pod };
            Some((path.clone(), *load, SocketAddr::new(target, path.port)))
        };
        state.paths.iter().filter_map(with_target).collect()
    }

    pub(super) async fn start_probes(&self, is_wanted: impl Fn(Load) -> bool) -> Result<()> {
        let paths = self.paths();
        let ends = |node: NodeId, end: fn(&Path) -> &'static str| {
            let here =
                paths.iter().filter(|(path, load, _)| is_wanted(*load) && self.layout.node_of(end(path)) == Some(node));
            here.map(|(path, load, target)| Probe {
                pod: end(path).to_owned(),
                load: *load,
                target: *target,
                is_allowed: path.allowed,
                rate: self.options.rate,
            })
            .collect()
        };
        self.ask_all::<()>(|node| Request::Listen(ends(node, |path| path.to))).await?;
        self.ask_all::<()>(|node| Request::Send(ends(node, |path| path.from))).await.map(drop)
    }

    pub(super) async fn stop_probes(&self) -> Result<Vec<ProbeLog>> {
        let mut sent = self.ask_all::<BTreeMap<u16, Sent>>(|_| Request::StopSending).await?;
        let mut received = self.ask_all::<BTreeMap<u16, Log>>(|_| Request::StopListening).await?;
        let times = |node: NodeId, log: Log| -> BTreeMap<u64, Instant> {
            log.into_iter().map(|(number, at)| (number, self.helpers[&node].instant(at))).collect()
        };
        let mut logs = Vec::new();
        for (path, ..) in self.paths() {
            let (from, to, name) = (self.node_of(path.from)?, self.node_of(path.to)?, path.name());
            match sent.get_mut(&from).and_then(|ports| ports.remove(&path.port)) {
                Some(Sent::Numbers { nominal, sent, answered }) => {
                    let arrived = received.get_mut(&to).and_then(|ports| ports.remove(&path.port));
                    let received = times(to, arrived.ok_or_else(|| anyhow::anyhow!("nobody has listened on {name}"))?);
                    let report = FlowReport {
                        name,
                        nominal,
                        sent: times(from, sent),
                        received,
                        answered: times(from, answered),
                    };
                    logs.push(ProbeLog::Flow { path, report });
                }
                Some(Sent::Stream { echoed, longest_gap, broken }) => {
                    let broken = broken.map(|(at, how)| (self.helpers[&from].instant(at), how));
                    logs.push(ProbeLog::Stream { path, report: StreamReport { name, echoed, longest_gap, broken } });
                }
                None => {}
            }
        }
        Ok(logs)
    }
}
