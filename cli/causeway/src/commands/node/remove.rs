//! `causeway node remove`: deletes the keys of a dead node, which otherwise stay until its lease expires.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use api::{ClusterHealth, Node, paths};
use cli_support::client::Socket;
use cli_support::output::print;
use kvstore::{Backend, KEY_LEASE_TTL, Range};
use kvstore_commands::default_store;
use model::{ClusterName, NodeName};
use operator::NodeKeys;
use wire::own;

/// How long a connection to the other agent's health port may take.
const CONNECT: Duration = Duration::from_secs(2);

#[derive(clap::Args)]
pub(super) struct Args {
    /// Name of the node, as in `causeway node list`; the cluster may be omitted
    name: String,
    /// Remove the node even if it seems to be alive; if its agent is running, it writes everything again
    #[arg(long)]
    force: bool,
    /// How to connect to the cluster's store, as for `causeway kvstore`
    #[arg(long, env = "CAUSEWAY_KVSTORE_OPT")]
    kvstore_opt: Option<String>,
    /// Cluster of the node [default: that of the agent on this host]
    #[arg(long)]
    cluster_name: Option<ClusterName>,
}

/// What answers this host at a node's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Answers {
    Agent,
    /// The machine answered the last probe. It may have left the cluster, or its address may be another one's now.
    Machine,
    /// Nothing, or there are no probes yet.
    Nothing,
}

pub(super) async fn run(args: &Args, socket: &Socket) -> Result<ExitCode> {
    // The agent on this host knows which nodes it can reach. Without an agent only the store is checked.
    let health: Option<ClusterHealth> = socket.get(paths::CLUSTER_HEALTH).await.ok();
    let (given, name) = match args.name.split_once('/') {
        Some((cluster, name)) => (Some(cluster.parse::<ClusterName>()?), name),
        None => (None, &*args.name),
    };
    let name = NodeName::try_new(name)?;
    let ours = health.as_ref().and_then(|health| health.local.name.split_once('/')?.0.parse().ok());
    let cluster = args.cluster_name.clone().or(ours).or(given.clone());
    let cluster = cluster.context("without an agent on this host, --cluster-name is required")?;
    if let Some(other) = given.filter(|given| *given != cluster) {
        bail!("{other} is another cluster: remove its node on a host of its own");
    }
    let chosen = args.kvstore_opt.clone().unwrap_or_else(default_store);
    let store = kvstore::Options::parse(&chosen)?.connect().await?;
    let at = || format!("use the store at {chosen} (--kvstore-opt chooses another)");
    let left = NodeKeys::find(&*store, &cluster, &name).await.with_context(at)?;
    // Agents keep the nodes that a restored store lacks.
    let known: Vec<Node> = socket.get(paths::NODES).await.unwrap_or_default();
    let is_known = known.iter().any(|node| node.name == format!("{cluster}/{name}"));
    let is_found = !left.is_empty() || is_known;
    ensure!(
        is_found || (args.force && left.is_of_restored_store()),
        "the store has no keys of a node {cluster}/{name}: run the command on a host whose `causeway node list` shows it"
    );
    if !args.force {
        let answers = match &health {
            Some(health) => answers(socket, health, &format!("{cluster}/{name}")).await?,
            None => Answers::Nothing,
        };
        if let Some(alive) = sign_of_life(&*store, &cluster, &name, answers, &left).await.with_context(at)? {
            bail!(
                "node {cluster}/{name} is not removed: {alive}. Run `causeway leave` there, stop its agent, or use --force"
            );
        }
    }
    let removed = left.remove(&*store).await.with_context(at)?;
    print(&match is_found {
        true => format!("node {cluster}/{name} is removed: {removed}\n"),
        false => {
            format!("neither the store nor this host knows a node {cluster}/{name}: agents that do will drop it\n")
        }
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Looks at the probes of this host's agent. They may be older than the other agent's end, so its port is tried again.
async fn answers(socket: &Socket, health: &ClusterHealth, name: &str) -> Result<Answers> {
    let Some(node) = health.nodes.iter().find(|node| node.name == name) else { return Ok(Answers::Nothing) };
    let endpoint = node.health_endpoint.as_ref().map(|endpoint| &endpoint.primary_address);
    let mut paths = [Some(&node.host.primary_address), endpoint].into_iter().flatten();
    let Some(path) = paths.find(|path| path.reach == "reachable") else { return Ok(Answers::Nothing) };
    let options: BTreeMap<String, String> = socket.get(paths::OPTIONS).await?;
    let port = options.get("cluster-health-port").and_then(|port| port.parse::<u16>().ok());
    let Some(address) = path.ip.parse::<IpAddr>().ok().zip(port) else { return Ok(Answers::Machine) };
    let connected = tokio::time::timeout(CONNECT, tokio::net::TcpStream::connect(address)).await;
    Ok(if matches!(connected, Ok(Ok(_))) { Answers::Agent } else { Answers::Machine })
}

/// Why a node does not count as dead; `None` if it does.
async fn sign_of_life(
    store: &dyn Backend,
    cluster: &ClusterName,
    name: &NodeName,
    answers: Answers,
    left: &NodeKeys,
) -> Result<Option<String>> {
    if answers != Answers::Nothing {
        // A firewall may close the health port of an agent that runs.
        let is_running = answers == Answers::Agent || NodeKeys::is_agent_running(store, cluster, name).await?;
        return Ok(is_running.then(|| "this host can reach it, and its agent runs".to_owned()));
    }
    let lost = store.range(Range::key(own::lost_key(cluster))).await?.kvs.pop();
    if lost.is_some_and(|kv| own::decode_nodes(&kv.value).contains(name)) {
        return Ok(None);
    }
    // A running agent renews its lease after a third of the TTL.
    let renewed = left.lease_time_left(store).await?.map(|left| KEY_LEASE_TTL.saturating_sub(left));
    Ok(renewed.filter(|ago| *ago < KEY_LEASE_TTL / 3 + KEY_LEASE_TTL / 30).map(|ago| {
        format!(
            "its agent renewed its lease {} s ago, and the other nodes do not say that it is gone; after {} s \
             without a \
             renewal it counts as dead",
            ago.as_secs(),
            (KEY_LEASE_TTL / 3 + KEY_LEASE_TTL / 30).as_secs()
        )
    }))
}

#[cfg(test)]
mod tests {
    use kvstore::fake::Fake;

    use super::*;

    /// Whether a node counts as dead if its lease was renewed this many seconds ago.
    async fn check(answers: Answers, lost: &'static str, seconds: u64, expected: Option<&str>) {
        let fake = Fake::new();
        let (cluster, name): (ClusterName, NodeName) = ("east".parse().unwrap(), "n2".parse().unwrap());
        let lease = fake.lease_grant(KEY_LEASE_TTL).await.unwrap().id;
        fake.put(own::node_key(&cluster, &name).into(), "id b 192.0.2.2".into(), Some(lease)).await.unwrap();
        fake.put(own::lost_key(&cluster).into(), lost.into(), None).await.unwrap();
        fake.advance(Duration::from_secs(seconds));
        let left = NodeKeys::find(&fake, &cluster, &name).await.unwrap();
        let alive = sign_of_life(&fake, &cluster, &name, answers, &left).await.unwrap();
        match expected {
            Some(part) => assert!(alive.as_ref().is_some_and(|alive| alive.contains(part)), "{alive:?}"),
            None => assert_eq!(alive, None),
        }
    }

    #[tokio::test]
    async fn a_node_that_answers_or_renews_is_alive_unless_most_others_miss_it() {
        check(Answers::Agent, "n2", 800, Some("can reach it")).await;
        check(Answers::Machine, "", 10, None).await;
        check(Answers::Nothing, "", 60, Some("renewed its lease 60 s ago")).await;
        check(Answers::Nothing, "n1", 300, Some("renewed its lease 300 s ago")).await;
        check(Answers::Nothing, "n1,n2", 60, None).await;
        check(Answers::Nothing, "", 400, None).await;
        check(Answers::Nothing, "", 1000, None).await;
    }
}
