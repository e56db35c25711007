//! `causeway certificates`: the authorities and certificates of a mesh.
//!
//! They are in one of three places: the Secrets of a Kubernetes cluster (`--context`), a directory with a folder for each
//! of these Secrets (`--dir`), or the files of this host.

mod host;
mod issue;
mod place;
mod rotate;
mod show;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use cli_support::kubernetes;
use cli_support::output::Output;

use self::place::Place;

const DAY: Duration = Duration::from_secs(86_400);

#[derive(clap::Args)]
pub struct Args {
    /// Directory with a folder for each Secret of Cilium's chart; may be given once for each cluster
    #[arg(long, global = true)]
    dir: Vec<PathBuf>,
    #[command(flatten)]
    kubernetes: kubernetes::Options,
    /// Contexts of further clusters that share the authority
    #[arg(long, global = true, value_name = "CONTEXT,...", value_delimiter = ',')]
    destination_context: Vec<String>,
    #[command(flatten)]
    output: Output,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Create an authority: for one cluster, or the same one for several
    CreateCa(issue::CreateCa),
    /// Issue the certificates of a cluster, or renew them now
    Issue(issue::Issue),
    /// Show certificates, and when they expire; fails if one has expired
    Show(show::Args),
    /// Replace the authority. Both stay trusted until --finish, and peers that know only the old one stay connected
    Rotate(rotate::Args),
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let mut places: Vec<Place> = args.dir.into_iter().map(Place::Directory).collect();
    if args.kubernetes.is_given() || !args.destination_context.is_empty() {
        places.push(Place::Cluster(args.kubernetes.cluster().await?));
    }
    for context in &args.destination_context {
        places.push(Place::Cluster(args.kubernetes.cluster_of(Some(context)).await?));
    }
    match args.command {
        Command::Show(show) => return show::run(args.output, &places, &show).await,
        Command::CreateCa(create) => {
            ensure!(
                !places.is_empty(),
                "give --dir or --context; on plain hosts `causeway up` has created the authority"
            );
            issue::create_ca(&places, &create).await?;
        }
        Command::Issue(issue) if places.is_empty() => host::issue(&issue)?,
        Command::Issue(issue) => issue::run(&places, &issue).await?,
        Command::Rotate(rotate) if places.is_empty() => host::rotate(&rotate)?,
        Command::Rotate(rotate) => rotate::run(&places, &rotate).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Parses for how long a certificate is valid.
pub fn validity(text: &str) -> Result<Duration, String> {
    let time = match text.strip_suffix('d') {
        Some(days) => days.parse::<u32>().ok().map(|days| days * DAY),
        None => runtime::duration(text),
    };
    let allowed = Duration::from_secs(10)..=36_500 * DAY;
    time.filter(|time| allowed.contains(time))
        .ok_or_else(|| "give a time from 10s to 36500d, such as 90d or 12h".to_owned())
}
