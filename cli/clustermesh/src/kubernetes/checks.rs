//! What `connect` checks before it changes any cluster. Each refusal says how to fix it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use certificates::Details;
use cli_support::kubernetes::{AGENT, Pod};
use cli_support::retry;
use futures_util::future::try_join_all;
use peering::{Facts, MAX_CLOCK_OFFSET, Platform};
use serde_json::Value;

use super::Installation;
use super::values::{self, Access};
use crate::facts;
use crate::probe::{Outcome, Probed};

/// Time limit for a command in an agent's pod.
const EXEC: Duration = Duration::from_secs(30);

/// The port on which agents answer each other's probes.
const HEALTH_PORT: u16 = 4240;

/// A cluster that is about to be connected.
pub(super) struct Side<'a> {
    installation: &'a Installation,
    /// `None` if no other cluster will read it.
    pub(super) access: Option<Access>,
    authorities: Vec<Details>,
}

/// What one node of a cluster has seen.
struct Seen {
    /// How far its clock is ahead of ours, in seconds.
    clock: f64,
    refusals: Vec<String>,
}

/// Compares names, ids and ranges. Clusters that one cluster reads must also fit each other.
pub(super) fn facts(all: &[Installation], links: &[(usize, usize)]) -> Result<()> {
    let refusals = |&(reader, read): &(usize, usize)| {
        let others = links.iter().filter(|(other, earlier)| *other == reader && *earlier < read);
        let others: Vec<Facts> = others.map(|(_, earlier)| all[*earlier].facts.clone()).collect();
        all[reader].facts.refusals(&all[read].facts, &others, Platform::Kubernetes)
    };
    // The other direction would say the same in other words.
    refuse(links.iter().filter(|(reader, read)| reader < read).flat_map(refusals).collect())
}

/// Fails with all refusals, if there are any.
pub(super) fn refuse(refusals: Vec<String>) -> Result<()> {
    let refusals = Vec::from_iter(BTreeSet::from_iter(refusals));
    ensure!(refusals.is_empty(), "nothing was changed:\n  ❌ {}", refusals.join("\n  ❌ "));
    Ok(())
}

/// Checks from a node of each cluster that it reaches the others, that those fit the ones it reads, and the clocks.
pub(super) async fn from_nodes(sides: &[Side<'_>], links: &[(usize, usize)]) -> Result<Vec<String>> {
    let read_by = |index| links.iter().filter(move |(reader, _)| *reader == index).map(|(_, read)| &sides[*read]);
    let seen = try_join_all(sides.iter().enumerate().map(|(index, side)| side.look(read_by(index).collect()))).await;
    let seen = seen.context("nothing was changed: cannot check from the nodes (--no-check leaves that out)")?;
    let clocks = links.iter().filter(|(reader, read)| reader < read).filter_map(|&(one, other)| {
        clock_refusal([sides[one].name(), sides[other].name()], seen[one].clock - seen[other].clock)
    });
    Ok(clocks.chain(seen.iter().flat_map(|seen| seen.refusals.clone())).collect())
}

fn clock_refusal([one, other]: [&str; 2], seconds: f64) -> Option<String> {
    (seconds.abs() > MAX_CLOCK_OFFSET.as_secs_f64()).then(|| {
        format!("the clocks of {one} and {other} differ by {:.0} s: let the nodes of both follow NTP", seconds.abs())
    })
}

// === impl Side ===

impl<'a> Side<'a> {
    /// Reads the way to a cluster, and its authority. With `wait`, that is done when its API server is ready.
    pub(super) async fn read(
        installation: &'a Installation,
        given: Option<Access>,
        is_read: bool,
        wait: Option<Duration>,
    ) -> Result<Self> {
        installation.service().await?;
        let read = async || {
            let access = if given.is_none() && is_read { Some(installation.access().await?) } else { given.clone() };
            Ok(Self { installation, access, authorities: installation.authorities().await? })
        };
        let ready = async || installation.check_api_server().await.and(read().await);
        if let Some(limit) = wait
            && let Err(error) = ready().await
        {
            eprintln!("⌛ Waiting for cluster {}: {error:#}", installation.name());
            retry::until(limit, ready, |_| None).await?;
        }
        read().await
    }

    fn name(&self) -> &str {
        self.installation.name().as_str()
    }

    /// Makes sure that this cluster trusts the authority of another one, if need be by its values.
    pub(super) fn trust(&self, other: &Self, values: &mut Value, is_allowed: bool) -> Result<(), String> {
        let theirs = &other.authorities[0];
        if self.authorities.contains(theirs) || values::has_own_bundle(values) {
            values::set_authority(values, other.name(), None);
            return Ok(());
        }
        if values::bundle(values).contains(theirs) {
            values::set_authority(values, other.name(), Some(theirs));
            return Ok(());
        }
        if !is_allowed {
            let mut names = [self.name(), other.name()];
            names.sort_unstable();
            return Err(format!(
                "{} and {} have different certificate authorities: let each trust the other's with \
                 --allow-mismatching-ca, or install both with the same Secret cilium-ca",
                names[0], names[1]
            ));
        }
        eprintln!(
            "🔑 Cluster {} will trust the authority of {}, SHA-256 {}",
            self.name(),
            other.name(),
            theirs.fingerprint()
        );
        values::set_authority(values, other.name(), Some(theirs));
        Ok(())
    }

    /// Looks at the clusters that this one will read. An agent that `enable` is replacing may not answer at first.
    async fn look(&self, others: Vec<&Self>) -> Result<Seen> {
        let look = async || {
            let agents = self.installation.cluster.agents().await?;
            let agent = agents
                .iter()
                .rfind(|pod| pod.is_ready)
                .with_context(|| format!("no agent of {} is ready", self.name()))?;
            self.look_from(agent, &others).await
        };
        for _ in 0..10 {
            match look().await {
                Ok(seen) => return Ok(seen),
                Err(_) => tokio::time::sleep(Duration::from_secs(2)).await,
            }
        }
        look().await
    }

    async fn look_from(&self, agent: &Pod, others: &[&Self]) -> Result<Seen> {
        let Installation { cluster, facts: own, .. } = self.installation;
        let run =
            async |words: &str| cluster.exec(agent, AGENT, &words.split_whitespace().collect::<Vec<_>>(), EXEC).await;
        let nodes: Vec<api::Node> = run("causeway node list -o json").await?.json()?;
        let health: api::Healthz = run("causeway status -o json").await?.json()?;
        let connected = facts::connected(&own.own, &health.cluster_mesh, &nodes);
        let mut refusals = Vec::new();
        let servers = |side: &Self| side.access.iter().flat_map(Access::addresses).collect::<Vec<_>>();
        let node =
            |side: &Self| side.installation.facts.nodes.first().map(|ip| SocketAddr::new(*ip, HEALTH_PORT).to_string());
        let targets: Vec<String> = others.iter().flat_map(|side| servers(side).into_iter().chain(node(side))).collect();
        let probed: Probed = run(&format!("causeway chart probe {}", targets.join(" "))).await?.json()?;
        let clock = probed.time - SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
        for other in others {
            refusals.extend(own.refusals(&other.installation.facts, &connected, Platform::Kubernetes));
            let from = format!("node {} of {} cannot reach", agent.node, self.name());
            let failure = |address: &String| match probed.outcomes.get(address) {
                Some(Outcome::Open) => None,
                Some(Outcome::Failed(why)) => Some(format!("{address} ({why})")),
                _ => Some(format!("{address} (connection refused)")),
            };
            if let Some(failures) = servers(other).iter().map(failure).collect::<Option<Vec<_>>>() {
                refusals.push(format!(
                    "{from} the API server of {} at {}: open the port in the firewall, or give another address with \
                     --source-endpoint or --destination-endpoint",
                    other.name(),
                    failures.join(", ")
                ));
            }
            // A refused connection has reached the node, too.
            if let Some((address, Outcome::Failed(why))) =
                node(other).and_then(|node| probed.outcomes.get_key_value(&node))
            {
                refusals.push(format!(
                    "{from} a node of {} at {address} ({why}): route the nodes' networks to each other, and open TCP \
                     {HEALTH_PORT} and UDP 8472 between them",
                    other.name()
                ));
            }
        }
        Ok(Seen { clock, refusals })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_may_differ_by_a_minute() {
        assert_eq!(clock_refusal(["east", "west"], 59.0), None);
        assert!(clock_refusal(["east", "west"], -300.0).unwrap().contains("east and west differ by 300 s"));
    }
}
