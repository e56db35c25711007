//! `causeway identity`.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use api::{Endpoint, Identity, paths};
use cli_support::output::Cell;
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
    /// List all identities that this node knows, or those with given labels
    List {
        /// Only identities with all of these labels, such as k8s:app=web
        labels: Vec<String>,
        /// Only identities of this node's endpoints
        #[arg(long)]
        endpoints: bool,
    },
    /// Show one identity, by number or labels
    Get {
        /// Number of the identity
        #[arg(required_unless_present = "label")]
        id: Option<u32>,
        /// Label of the identity; may be given several times
        #[arg(long, value_delimiter = ',', conflicts_with = "id")]
        label: Vec<String>,
    },
}

const HEAD: [&str; 2] = ["ID", "LABELS"];

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    args.view.show(async || list(&args.view, &args.command).await).await
}

async fn list(view: &View, command: &Command) -> Result<ExitCode> {
    let row = |identity: &Identity| vec![identity.id.to_string().into(), Cell::lines(&identity.labels)];
    match command {
        Command::List { labels, endpoints } => {
            let mut identities = with_labels(view, labels).await?;
            if *endpoints {
                let local: Vec<Endpoint> = view.socket.get(paths::ENDPOINT).await?;
                let used = |id| local.iter().any(|it| it.status.identity.as_ref().is_some_and(|used| used.id == id));
                identities.retain(|identity| used(identity.id));
            }
            view.output.list(&HEAD, &identities, row)?;
        }
        Command::Get { id: None, label } => {
            let identities = with_labels(view, label).await?;
            ensure!(!identities.is_empty(), "no identity has the labels {}", label.join(", "));
            view.output.list(&HEAD, &identities, row)?;
        }
        Command::Get { id: Some(id), .. } => {
            let identity: Identity = view.socket.get(&format!("{}/{id}", paths::IDENTITY)).await?;
            view.output.list(&HEAD, &[identity], row)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// The identities that have all of these labels.
pub(super) async fn with_labels(view: &View, labels: &[String]) -> Result<Vec<Identity>> {
    let mut identities: Vec<Identity> = view.socket.get(paths::IDENTITY).await?;
    identities.retain(|identity| has_all(&identity.labels, labels));
    Ok(identities)
}
