//! `causeway hubble list`.

use std::time::Duration;

use anyhow::Result;
use cli_support::output::print;
use hubble_flows::json;
use hubble_flows::pb::observer_client::ObserverClient;
use hubble_flows::pb::{Empty, Node, NodeState};

use crate::print::{safe, table};
use crate::{server, times};

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// List the nodes, and why some do not answer
    #[command(alias = "node")]
    Nodes(Args),
    /// List the namespaces that had flows in the last hour
    Namespaces(Args),
}

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Form of the output
    #[arg(long, short, value_name = "FORM", default_value = "table")]
    output: Form,
    #[command(flatten)]
    server: server::Options,
}

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
enum Form {
    Table,
    Wide,
    Json,
}

pub(crate) async fn run(command: Command) -> Result<()> {
    let (Command::Nodes(args) | Command::Namespaces(args)) = &command;
    let server = args.server.server().await?;
    let mut client = ObserverClient::new(server.channel.clone()).max_decoding_message_size(64 << 20);
    let (as_json, titles, narrow, mut rows): (_, &[&str], _, Vec<_>) = if let Command::Nodes(_) = command {
        let mut nodes = server.answer(client.get_nodes(Empty {})).await?.nodes;
        // They are for the web page, and the stock command would not print them.
        nodes.iter_mut().for_each(|node| node.stores.clear());
        nodes.sort_by(|one, other| one.name.cmp(&other.name));
        for node in nodes.iter().filter(|node| !node.problem.is_empty() && args.output != Form::Json) {
            eprintln!("warning: {}: {}", safe(&node.name), safe(&node.problem));
        }
        let titles = &["NAME", "STATUS", "AGE", "FLOWS/S", "CURRENT/MAX-FLOWS", "VERSION", "ADDRESS", "TLS"];
        (json::list(&nodes), titles, 5, nodes.iter().map(node_row).collect())
    } else {
        let namespaces = server.answer(client.get_namespaces(Empty {})).await?.namespaces;
        let rows = namespaces.iter().map(|it| vec![safe(&it.namespace), safe(&it.cluster)]).collect();
        (json::list(&namespaces), &["NAMESPACE", "CLUSTER"], 1, rows)
    };
    rows.insert(0, titles.iter().map(ToString::to_string).collect());
    if args.output == Form::Table {
        rows.iter_mut().for_each(|row| row.truncate(narrow));
    }
    print(&if args.output == Form::Json { as_json + "\n" } else { table(&rows) })
}

fn node_row(node: &Node) -> Vec<String> {
    let state = match node.state() {
        NodeState::NodeConnected => "Connected",
        NodeState::NodeUnavailable => "Unavailable",
        NodeState::NodeGone => "Gone",
        NodeState::NodeError => "Error",
        NodeState::UnknownNodeState => "Unknown",
    };
    let seconds = Some(node.uptime_ns.saturating_add(500_000_000) / 1_000_000_000).filter(|seconds| *seconds > 0);
    let share = node.num_flows as f64 / node.max_flows as f64 * 100.0;
    let cells = [
        Some(safe(&node.name)),
        Some(state.to_owned()),
        seconds.map(|seconds| times::duration(Duration::from_secs(seconds))),
        seconds.map(|seconds| format!("{:.2}", node.seen_flows as f64 / seconds as f64)),
        (node.max_flows > 0).then(|| format!("{}/{} ({share:6.2}%)", node.num_flows, node.max_flows)),
        (!node.version.is_empty()).then(|| safe(&node.version)),
        Some(safe(&node.address)),
        node.tls.as_ref().map(|tls| if tls.enabled { "Enabled" } else { "Disabled" }.to_owned()),
    ];
    cells.map(|cell| cell.unwrap_or_else(|| "N/A".to_owned())).to_vec()
}
