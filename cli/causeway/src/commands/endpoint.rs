//! `causeway endpoint`.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use api::{Endpoint, EndpointChange, EndpointHealth, paths};
use cli_support::cni_plugin;
use cli_support::endpoint_name::EndpointName;
use cli_support::output::{Cell, Form, print, time_of_day, visible};
use cli_support::view::View;

use crate::labels::has_all;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    view: View,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// List all endpoints of this node
    List {
        /// Do not print the headings
        #[arg(long)]
        no_headers: bool,
    },
    /// Show one endpoint, by ID, NAMESPACE/NAME, container-id:ID or cni-attachment-id:ID:INTERFACE; or those with given
    /// labels
    Get {
        /// The endpoint
        #[arg(required_unless_present = "labels")]
        id: Option<EndpointName>,
        /// Only endpoints with this label; may be given several times
        #[arg(long, short, value_delimiter = ',', conflicts_with = "id")]
        labels: Vec<String>,
    },
    /// Show the state changes of an endpoint, with times and reasons; also of a deleted one, by its ID
    Log {
        /// The endpoint, in a form that `get` accepts
        id: EndpointName,
    },
    /// Connect a network namespace to the pod network, for hosts without a container runtime
    Add(cni_plugin::Add),
    /// Disconnect a network namespace that `add` connected
    Delete(cni_plugin::Delete),
    /// Show the health of an endpoint; fails if it is not healthy
    Health {
        /// The endpoint, in a form that `get` accepts
        id: EndpointName,
    },
}

const HEAD: [&str; 8] =
    ["ENDPOINT", "POLICY (ingress)", "POLICY (egress)", "IDENTITY", "LABELS", "IPv6", "IPv4", "STATUS"];

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    // --watch does not repeat commands that change something.
    match &args.command {
        Command::Add(add) => {
            let endpoint = cni_plugin::add(&args.view.socket, add).await?;
            match args.view.output.output {
                Form::Table => print(&added(&endpoint))?,
                _ => args.view.output.value(&endpoint)?,
            }
            warn(&[endpoint]);
            return Ok(ExitCode::SUCCESS);
        }
        Command::Delete(delete) => {
            cni_plugin::delete(&args.view.socket, delete).await?;
            return Ok(ExitCode::SUCCESS);
        }
        _ => {}
    }
    args.view.show(async || list(&args.view, &args.command).await).await
}

async fn list(view: &View, command: &Command) -> Result<ExitCode> {
    match command {
        Command::List { no_headers } => {
            let endpoints: Vec<Endpoint> = view.socket.get(paths::ENDPOINT).await?;
            view.output.list(if *no_headers { &[][..] } else { &HEAD[..] }, &endpoints, row)?;
            warn(&endpoints);
        }
        Command::Get { id: None, labels } => {
            let mut endpoints: Vec<Endpoint> = view.socket.get(paths::ENDPOINT).await?;
            let labels_of = |endpoint: &Endpoint| endpoint.status.identity.clone().map(|identity| identity.labels);
            endpoints.retain(|endpoint| has_all(&labels_of(endpoint).unwrap_or_default(), labels));
            ensure!(!endpoints.is_empty(), "no endpoint of this node has the labels {}", labels.join(", "));
            view.output.value(&endpoints)?;
        }
        Command::Get { id: Some(id), .. } => {
            let endpoint: Endpoint = view.socket.get(&id.path()).await?;
            view.output.value(&endpoint)?;
        }
        Command::Log { id } => {
            let path = format!("{}/{}", id.path(), paths::LOG);
            let log: Vec<EndpointChange> = view.socket.get(&path).await?;
            view.output.list(&["TIME", "STATE", "REASON"], &log, |change| {
                vec![time_of_day(change.time), change.state.clone(), change.reason.clone()]
            })?;
        }
        Command::Add(_) | Command::Delete(_) => {}
        Command::Health { id } => {
            let path = format!("{}/{}", id.path(), paths::ENDPOINT_HEALTH);
            let health: EndpointHealth = view.socket.get(&path).await?;
            match view.output.output {
                Form::Table => print(&health_text(&health))?,
                _ => view.output.value(&health)?,
            }
            return Ok(if health.overall_health == "OK" { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints advice about endpoints to standard error, because programs read the list on standard output.
fn warn(endpoints: &[Endpoint]) {
    for endpoint in endpoints {
        if let Some(warning) = &endpoint.status.warning {
            eprintln!("warning: endpoint {}: {}", endpoint.id, visible(warning));
        }
    }
}

/// Formats name, addresses and identity of an endpoint.
fn added(endpoint: &Endpoint) -> String {
    let status = &endpoint.status;
    let addresses = status
        .networking
        .addressing
        .iter()
        .flat_map(|pair| pair.ipv4.map(|ip| ip.to_string()).into_iter().chain(pair.ipv6.map(|ip| ip.to_string())));
    let mut text = format!("endpoint  {} ({})\n", endpoint.id, visible(&status.external_identifiers.pod_name));
    text += &format!("address   {}\n", addresses.collect::<Vec<_>>().join(", "));
    if let Some(identity) = &status.identity {
        text += &format!("identity  {} ({})\n", identity.id, visible(&identity.labels.join(", ")));
    }
    text
}

fn health_text(health: &EndpointHealth) -> String {
    let mut text = format!("Overall Health: {}\n", health.overall_health);
    text += &format!("BPF Health:     {}\nPolicy Health:  {}\n", health.bpf, health.policy);
    text += &format!("Connected:      {}\n", if health.connected { "yes" } else { "no" });
    text + &health.problems.iter().map(|problem| format!("   {}\n", visible(problem))).collect::<String>()
}

fn row(endpoint: &Endpoint) -> Vec<Cell> {
    let status = &endpoint.status;
    let enforced = |enforced: bool| if enforced { "Enabled" } else { "Disabled" }.to_owned().into();
    let (identity, labels) = match &status.identity {
        Some(identity) => (identity.id.to_string(), Cell::lines(&identity.labels)),
        None => Default::default(),
    };
    let address = status.networking.addressing.first().cloned().unwrap_or_default();
    vec![
        endpoint.id.to_string().into(),
        enforced(status.policy.ingress_enforced),
        enforced(status.policy.egress_enforced),
        identity.into(),
        labels,
        address.ipv6.map(|ip| ip.to_string()).unwrap_or_default().into(),
        address.ipv4.map(|ip| ip.to_string()).unwrap_or_default().into(),
        status.state.clone().into(),
    ]
}
