//! `causeway prepare-downgrade`. It first finds out all that it would do, so a refusal has changed nothing.

mod agents;
mod applied;
mod chart;
mod host;
mod losses;
mod marked_lines;
mod options_file;
mod package;
mod policies;
mod running_agent;
mod store;
mod store_files;
mod undo;

use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use cli_support::kubernetes;
use cli_support::output::print;
use model::{Defaults, Release};

use self::losses::Loss;
pub(crate) use self::store_files::{backup_dir, data_dir};
use super::host::Host;

/// Turns off what the older release lacks, while this one can still clean up after it. Afterwards, install the older package on
/// this host, or take the last step that it prints for the chart. Without --force it only says what would be lost, unless nothing would
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The release that is going to run: 0.2.0 or 0.3.0
    #[arg(value_name = "RELEASE", value_parser = older, required_unless_present_any = ["undo", "next_package"])]
    release: Option<Defaults>,
    /// Accept what is lost
    #[arg(long, short)]
    force: bool,
    /// Turn on again what an earlier run has turned off on this host. It needs --force if that cuts off other hosts
    #[arg(long, conflicts_with = "release")]
    undo: bool,
    /// For the package's script: what takes its place
    #[arg(long, hide = true, conflicts_with_all = ["release", "force", "undo"])]
    next_package: Option<package::Next>,
    #[command(flatten)]
    host: Host,
    #[command(flatten)]
    kubernetes: kubernetes::Options,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    if let Some(next) = args.next_package {
        package::make_way(&args.host.layout(), next).await?;
        return Ok(ExitCode::SUCCESS);
    }
    match args.release {
        Some(release) if args.kubernetes.is_given() => {
            let cluster = args.kubernetes.cluster().await?;
            let plan = chart::Plan::read(&cluster, release).await?;
            args.announce(release, &plan.losses)?;
            plan.carry_out(&cluster).await?;
        }
        Some(release) => {
            let plan = host::Plan::read(&args.host, release).await?;
            args.announce(release, &plan.losses)?;
            plan.carry_out(&args.host).await?;
        }
        None if args.kubernetes.is_given() => {
            bail!(
                "--undo is for plain hosts. With Helm, set the values again, and turn encryption on by the steps of docs/encryption.md"
            )
        }
        None => tokio::task::block_in_place(|| undo::run(&args.host, args.force))?,
    }
    Ok(ExitCode::SUCCESS)
}

impl Args {
    fn announce(&self, release: Defaults, losses: &[Loss]) -> Result<()> {
        print(&losses::report(release, losses))?;
        ensure!(losses.is_empty() || self.force, "nothing is changed: repeat with --force to accept that");
        Ok(())
    }
}

fn older(text: &str) -> Result<Defaults, &'static str> {
    let release = text.parse().ok().filter(|release: &Defaults| release.release() < Release::CURRENT);
    release.ok_or("it is 0.2.0 or 0.3.0; the way to 0.1.0 leads through 0.2.0")
}
