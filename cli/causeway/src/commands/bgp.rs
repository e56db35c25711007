//! `causeway bgp`.

use std::net::IpAddr;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api::{BgpPeer, BgpRoute, paths};
use cli_support::kubernetes::{self, AGENT};
use cli_support::output::{Cell, complaint};
use cli_support::view::View;
use futures_util::StreamExt;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// How many agents are asked at one time, and how long each may take.
const AT_ONCE: usize = 16;
const LIMIT: Duration = Duration::from_secs(30);

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    view: View,
    #[command(flatten)]
    cluster: kubernetes::Options,
    /// With --context: ask only this node
    #[arg(long, global = true)]
    node: Option<String>,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// List the peers, their sessions, and why one is down
    Peers,
    /// List routes
    Routes {
        #[arg(value_enum, default_value = "advertised")]
        table: Table,
        /// Only those of: ipv4 or ipv6; peer ADDRESS or NAME; vrouter ASN
        #[arg(value_name = "FILTER")]
        filter: Vec<String>,
    },
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Table {
    /// What peers have got
    Advertised,
    /// What they would get with a session
    Available,
    /// What they have sent
    Received,
}

/// An answer, with its node if several were asked.
#[derive(Serialize, Deserialize)]
struct OfNode<T> {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    node: Option<String>,
    #[serde(flatten)]
    row: T,
}

type Test = Box<dyn Fn(&BgpRoute) -> bool>;

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    if !args.cluster.is_given() {
        args.cluster.check_host()?;
        ensure!(args.node.is_none(), "--node is about a Kubernetes cluster: add --context");
        kubernetes::suggest_context(&args.view.socket);
    }
    args.view
        .show(async || match &args.command {
            Command::Peers => peers(&args).await,
            Command::Routes { table, filter } => routes(&args, *table, filter).await,
        })
        .await
}

async fn peers(args: &Args) -> Result<ExitCode> {
    let (rows, code) = ask::<BgpPeer>(args, paths::BGP_PEERS, &["peers"]).await?;
    let head = [
        "Local AS",
        "Peer",
        "Peer AS",
        "Address",
        "Session",
        "Uptime",
        "BFD",
        "Family",
        "Received",
        "Advertised",
        "Error",
    ];
    list(args, &head, &rows, |peer| {
        let each =
            |cell: fn(&api::BgpFamily) -> String| Cell::lines(peer.families.iter().map(cell).collect::<Vec<_>>());
        let uptime = jiff::SignedDuration::from_secs((peer.uptime_nanoseconds / 1_000_000_000).cast_signed());
        vec![
            peer.local_asn.to_string().into(),
            peer.name.clone().into(),
            peer.peer_asn.to_string().into(),
            peer.peer_address.clone().into(),
            peer.session_state.clone().into(),
            if peer.established_time.is_empty() { String::new() } else { format!("{uptime:#}") }.into(),
            peer.bfd_state.clone().into(),
            each(|family| format!("{}/{}", family.afi, family.safi)),
            each(|family| family.received.to_string()),
            each(|family| family.advertised.to_string()),
            peer.last_error.clone().into(),
        ]
    })?;
    Ok(code)
}

async fn routes(args: &Args, table: Table, filter: &[String]) -> Result<ExitCode> {
    let (tests, name) = (tests(filter)?, ["advertised", "available", "received"][table as usize]);
    let (mut rows, code) =
        ask::<BgpRoute>(args, &format!("{}?table={name}", paths::BGP_ROUTES), &["routes", name]).await?;
    rows.retain(|it| tests.iter().all(|test| test(&it.row)));
    let is_received = matches!(table, Table::Received);
    let [first, second] = if is_received { ["AS Path", "Status"] } else { ["Communities", "Local Preference"] };
    list(args, &["Peer", "Prefix", "Next Hop", first, second], &rows, |route| {
        let [first, second] = match is_received {
            true => [route.as_path.iter().map(u32::to_string).collect::<Vec<_>>().join(" "), route.status.clone()],
            false => [route.communities.join(" "), route.local_preference.map(|it| it.to_string()).unwrap_or_default()],
        };
        [route.peer.clone(), route.prefix.clone(), route.next_hop.clone(), first, second].map(Cell::from).into()
    })?;
    Ok(code)
}

/// Reads the words that follow the table in Cilium's command.
fn tests(filter: &[String]) -> Result<Vec<Test>> {
    let (mut words, mut tests) = (filter.iter(), Vec::<Test>::new());
    while let Some(word) = words.next() {
        let mut value = || words.next().cloned().with_context(|| format!("{word} needs a value"));
        match word.as_str() {
            "unicast" => {}
            family @ ("ipv4" | "ipv6") => {
                let is_ipv6 = family == "ipv6";
                tests.push(Box::new(move |route| route.prefix.contains(':') == is_ipv6));
            }
            "peer" | "neighbor" => {
                let peer = value()?;
                let address = peer.parse::<IpAddr>().map(|ip| ip.to_string()).ok();
                tests.push(Box::new(move |route| route.peer == peer || address.as_ref() == Some(&route.neighbor)));
            }
            "vrouter" => {
                let asn: u32 = value()?.parse().context("vrouter needs an AS number")?;
                tests.push(Box::new(move |route| route.router_asn == asn));
            }
            _ => anyhow::bail!("{word:?} is no filter; there are ipv4, ipv6, peer ADDRESS and vrouter ASN"),
        }
    }
    Ok(tests)
}

/// The rows of this node's agent, or of all agents of the cluster. It is a failure if one of those does not answer.
async fn ask<T: DeserializeOwned>(args: &Args, path: &str, words: &[&str]) -> Result<(Vec<OfNode<T>>, ExitCode)> {
    if !args.cluster.is_given() {
        return Ok((args.view.socket.get(path).await?, ExitCode::SUCCESS));
    }
    let cluster = args.cluster.cluster().await?;
    let mut agents = cluster.agents().await?;
    agents.retain(|pod| args.node.as_ref().is_none_or(|node| *node == pod.node));
    ensure!(!agents.is_empty(), "no agent runs on {}", args.node.as_deref().unwrap_or("any node"));
    let command = [&["causeway", "bgp"], words, &["-o", "json"]].concat();
    let one = async |pod: &kubernetes::Pod| cluster.exec(pod, AGENT, &command, LIMIT).await?.json::<Vec<T>>();
    let answers: Vec<_> = futures_util::stream::iter(&agents).map(one).buffered(AT_ONCE).collect().await;
    let (mut rows, mut code) = (Vec::new(), ExitCode::SUCCESS);
    for (pod, answer) in agents.iter().zip(answers) {
        match answer {
            Ok(all) => rows.extend(all.into_iter().map(|row| OfNode { node: Some(pod.node.clone()), row })),
            Err(error) => {
                eprintln!("error: {}", complaint(format_args!("node {}: {error:#}", pod.node)));
                code = ExitCode::FAILURE;
            }
        }
    }
    Ok((rows, code))
}

fn list<T: Serialize>(args: &Args, head: &[&str], rows: &[OfNode<T>], cells: impl Fn(&T) -> Vec<Cell>) -> Result<()> {
    let head: Vec<&str> = args.cluster.is_given().then_some("Node").into_iter().chain(head.iter().copied()).collect();
    args.view.output.list(&head, rows, |it| it.node.clone().map(Cell::from).into_iter().chain(cells(&it.row)).collect())
}
