//! `causeway kvstore migrate`: copies an etcd v3 store to another one. It copies keys, leases, roles and users at one
//! revision, follows later changes, and finally compares both stores.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use etcd_client::Client;

mod access;
mod digest;
mod follow;
mod keys;
mod leases;

use access::Access;
use cli_support::output::print;
use digest::Digest;
use follow::Follower;
use leases::Leases;

/// How long the cut-over waits for the last changes.
const DRAIN: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Source store: a URL, or a client configuration file as for etcd.config
    #[arg(long)]
    from: String,
    /// Destination store, which must be empty: a URL or a client configuration file
    #[arg(long)]
    to: String,
    /// Cut over as soon as everything is copied; by default changes are followed until Ctrl-C
    #[arg(long)]
    once: bool,
    /// At the cut-over, raise the NOSPACE alarm on the source, so that it refuses further writes
    #[arg(long)]
    freeze: bool,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let from = connect(&args.from).await.with_context(|| format!("reach --from {}", args.from))?;
    let to = connect(&args.to).await.with_context(|| format!("reach --to {}", args.to))?;
    tokio::select! {
        done = migrate(&args, from, to) => done,
        () = second_interrupt() => bail!(
            "interrupted before the end of the cut-over: --from is unchanged; empty --to before you try again"
        ),
    }
}

async fn connect(place: &str) -> Result<Client> {
    let kind = if Path::new(place).is_file() { "etcd.config" } else { "etcd.address" };
    let options = kvstore::Options::parse(&format!("{kind}={place}"))?;
    Ok(kvstore::etcd_client(&options.etcd_config()?).await?)
}

async fn migrate(args: &Args, mut from: Client, mut to: Client) -> Result<ExitCode> {
    let clusters = (keys::cluster(&mut from).await?, keys::cluster(&mut to).await?);
    ensure!(clusters.0 != clusters.1, "--from and --to are the same store (cluster {:x})", clusters.0);
    let there = keys::count(&mut to).await?;
    ensure!(there == 0, "--to has {there} keys, but must be empty: give it a new data directory");
    let access = Access::read(&mut from).await?;
    access.write(&mut to).await?;
    let mut leases = Leases::default();
    for id in leases::all(&mut from).await? {
        leases.carry(&mut from, &mut to, id).await?;
    }
    let (revision, copied) = keys::copy(&mut from, &mut to, &mut leases).await?;
    print(&format!("copied {copied} keys at revision {revision}, {} leases, {}\n", leases.count(), access.counts()))?;
    print(&access.not_carried())?;
    print("not copied: revisions, versions and history; clients must start their watches again\n")?;
    let mut follower = Follower::begin(from.clone(), to.clone(), leases, revision).await?;
    if !args.once {
        print("following changes; Ctrl-C cuts over\n")?;
        follower.follow_until(interrupt()).await?;
    }
    if args.freeze {
        freeze(&mut from).await?;
    }
    let revision = keys::revision(&mut from).await?;
    tokio::time::timeout(DRAIN, follower.follow_to(revision))
        .await
        .with_context(|| format!("revision {revision} was not reached in {} s", DRAIN.as_secs()))??;
    let at = follower.revision();
    let (source, copy) = (Digest::of(&mut from, at).await?, Digest::of(&mut to, 0).await?);
    ensure!(source == copy, "the copy differs: {source} at --from, {copy} at --to; is somebody writing to --to?");
    print(&format!("cut over at revision {at} of --from: {copy} on both\n"))?;
    Ok(ExitCode::SUCCESS)
}

/// A store with the NOSPACE alarm refuses puts, and still serves reads, deletes and keep-alives.
async fn freeze(from: &mut Client) -> Result<()> {
    from.alarm(etcd_client::AlarmAction::Activate, etcd_client::AlarmType::Nospace, None)
        .await
        .context("raise the alarm NOSPACE at --from")?;
    print("the source refuses further writes; `causeway kvstore alarm disarm` there allows them again\n")
}

async fn interrupt() {
    if tokio::signal::ctrl_c().await.is_err() {
        // If signals are unavailable, it runs until it is killed.
        std::future::pending::<()>().await;
    }
}

async fn second_interrupt() {
    interrupt().await;
    interrupt().await;
}
