//! `causeway fqdn`.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use api::{DnsLookup, paths};
use cli_support::client::{Socket, encode};
use cli_support::endpoint_name::EndpointName;
use cli_support::output::print;
use cli_support::view::View;
use model::NamePattern;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// The names that pods have resolved through the DNS proxy
    #[command(subcommand)]
    Cache(Cache),
}

#[derive(clap::Subcommand)]
enum Cache {
    /// List the cached names and their addresses
    List(List),
    /// Remove names from the cache, so that toFQDNs no longer allows their addresses
    Clean(Clean),
}

#[derive(clap::Args)]
struct List {
    #[command(flatten)]
    view: View,
    /// Only what this endpoint has resolved: its number, or NAMESPACE/NAME
    #[arg(long, short)]
    endpoint: Option<EndpointName>,
    /// Only names that match, as in matchPattern
    #[arg(long, short = 'p')]
    matchpattern: Option<NamePattern>,
    /// Only answers (lookup), or only expired ones that a connection keeps
    #[arg(long, short, value_parser = ["lookup", "connection"])]
    source: Option<String>,
}

#[derive(clap::Args)]
struct Clean {
    #[command(flatten)]
    socket: Socket,
    /// Only names that match, as in matchPattern
    #[arg(long, short = 'p')]
    matchpattern: Option<NamePattern>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    force: bool,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::Cache(Cache::List(args)) => args.view.show(async || list(&args).await).await,
        Command::Cache(Cache::Clean(args)) => clean(&args).await,
    }
}

async fn list(args: &List) -> Result<ExitCode> {
    let endpoint = match &args.endpoint {
        Some(name) => format!("/{}", name.number(&args.view.socket).await?),
        None => String::new(),
    };
    let (pattern, source) = (query(args.matchpattern.as_ref()), args.source.as_deref().unwrap_or_default());
    let path = format!("{}{endpoint}?{pattern}&source={source}", paths::FQDN_CACHE);
    let lookups: Vec<DnsLookup> = args.view.socket.get(&path).await?;
    args.view.output.list(&["ENDPOINT", "SOURCE", "FQDN", "TTL", "EXPIRATION TIME", "IPS"], &lookups, |it| {
        let (endpoint, ttl) = (it.endpoint_id.to_string(), it.ttl.to_string());
        vec![endpoint, it.source.clone(), it.fqdn.clone(), ttl, it.expiration_time.clone(), it.ips.join(",")]
    })?;
    Ok(ExitCode::SUCCESS)
}

async fn clean(args: &Clean) -> Result<ExitCode> {
    ensure!(args.force, "this cuts the connections that toFQDNs allows by these names: repeat with --force to confirm");
    let path = format!("{}?{}", paths::FQDN_CACHE, query(args.matchpattern.as_ref()));
    let removed: usize = args.socket.delete(&path).await?;
    print(&format!("addresses removed from the DNS cache: {removed}\n"))?;
    Ok(ExitCode::SUCCESS)
}

fn query(pattern: Option<&NamePattern>) -> String {
    format!("matchpattern={}", encode(pattern.map_or("", NamePattern::as_str)))
}
