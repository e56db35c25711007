//! `causeway clustermesh invite`, `join` and `accept`: two clusters on plain hosts meet.
//!
//! Standard output has the file for the other cluster and nothing else. What people read goes to standard error.

mod carried_file;

use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use api::paths;
use bootstrap::Layout;
use cli_support::client::Socket;
use cli_support::output::print;
use cli_support::retry;
use cli_support::timeout;
use model::ClusterName;
use peering::{Host, Invitation, MAX_CLOCK_OFFSET, Outcome, Pki, Platform, Reply, Request, Server};

use self::carried_file::{CarriedFile, print_privately};
use super::connect::{self, test_connection};
use super::host::first_host;
use super::{api_server, facts, status};
use crate::certificates::validity;

#[derive(clap::Args)]
pub(super) struct Invite {
    /// Name of the other cluster
    #[arg(long, value_name = "CLUSTER")]
    to: ClusterName,
    #[command(flatten)]
    offer: Offer,
}

#[derive(clap::Args)]
pub(super) struct Join {
    #[command(flatten)]
    file: CarriedFile,
    #[command(flatten)]
    offer: Offer,
}

#[derive(clap::Args)]
pub(super) struct Accept {
    #[command(flatten)]
    file: CarriedFile,
    /// How long to wait until both clusters read each other
    #[arg(long, default_value = "60s", value_parser = timeout)]
    timeout: Duration,
}

/// How the other cluster will read this one.
#[derive(clap::Args)]
struct Offer {
    /// Address at which the other cluster reaches this host, if `enable` has not set one [default: the address of the
    /// cluster's store]
    #[arg(long)]
    address: Option<IpAddr>,
    /// How long the other cluster's certificate is valid. It is renewed when half of that has passed
    #[arg(long, value_name = "TIME", default_value = "365d", value_parser = validity)]
    valid_for: Duration,
    /// How long to wait until the API server is ready
    #[arg(long, default_value = "60s", value_parser = timeout)]
    timeout: Duration,
}

pub(super) async fn invite(layout: &Layout, socket: &Socket, Invite { to, offer }: &Invite) -> Result<()> {
    let host = this_host(layout, socket).await?;
    ensure!(*to != host.facts.own.name, "{to} is this host's own cluster: give the name of the other one");
    let endpoints = api_server::start(layout, offer.address, offer.timeout).await?.urls;
    let invitation = host.invite(to, &endpoints, offer.valid_for)?;
    print_privately(&invitation.text()?)?;
    eprintln!("Fingerprint of the invitation: {}", invitation.fingerprint());
    eprintln!(
        "Within a day, copy it to the first host of {to}, and run there:\n  causeway clustermesh join FILE > reply"
    );
    Ok(())
}

pub(super) async fn join(layout: &Layout, socket: &Socket, Join { file, offer }: &Join) -> Result<()> {
    let host = this_host(layout, socket).await?;
    let invitation = Invitation::parse(&file.read()?).with_context(|| file.unusable())?;
    let theirs = host.check_invitation(&invitation).with_context(|| file.unusable())?.own;
    file.compare("invitation", &theirs, &invitation.from.endpoints, &invitation.fingerprint())?;
    if !file.no_check {
        look(&invitation).await.with_context(|| format!("nothing was changed: cluster {}", theirs.name))?;
    }
    if file.dry_run {
        return Ok(());
    }
    let endpoints = api_server::start(layout, offer.address, offer.timeout).await?.urls;
    let reply = host.join(&invitation, &endpoints, offer.valid_for)?;
    print_privately(&reply.text()?)?;
    eprintln!("Fingerprint of the reply: {}", reply.fingerprint());
    eprintln!("Copy it to the first host of {}, and run there:\n  causeway clustermesh accept FILE", theirs.name);
    Ok(())
}

pub(super) async fn accept(layout: &Layout, socket: &Socket, Accept { file, timeout }: &Accept) -> Result<()> {
    let host = this_host(layout, socket).await?;
    let reply = Reply::parse(&file.read()?).with_context(|| file.unusable())?;
    let (theirs, remote) = host.check_reply(&reply).with_context(|| file.unusable())?;
    let (own, name) = (&host.facts.own.name, &theirs.own.name);
    file.compare("reply", &theirs.own, &remote.endpoints, &reply.fingerprint())?;
    if !file.no_check {
        test_connection(layout, &remote, name, theirs.own.id).await?;
    }
    if file.dry_run {
        return Ok(());
    }
    // The store first: if it is down, the invitation stays open.
    connect::share(layout, own, name, &remote).await?;
    host.accept(&reply)?;
    if !file.no_check {
        connect::wait_until_read(socket, name, *timeout).await?;
        let missing =
            |is_fetched: &bool| (!is_fetched).then(|| "`causeway clustermesh enable` there says why".to_owned());
        let waited = retry::until(*timeout, async || host.is_fetched(&reply), missing).await;
        waited.with_context(|| format!("{own} reads {name}, but {name} has not fetched its certificate yet"))?;
    }
    print(&format!("Clusters {own} and {name} read each other, on every host and on those that join later.\n"))
}

/// Asks the API server of the cluster that invites whether the invitation is open, and compares the clocks.
async fn look(invitation: &Invitation) -> Result<()> {
    let server =
        Server { endpoints: &invitation.from.endpoints, authority: &invitation.from.authority, identity: None };
    let response = peering::ask(&server, &Request::Look { token: invitation.token.clone() }).await;
    let response = response.context("cannot reach it: open the port in its firewall, or go on with --no-check")?;
    let offset = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs().abs_diff(response.time);
    ensure!(
        offset <= MAX_CLOCK_OFFSET.as_secs(),
        "its clock differs from ours by {offset} s: set both (`timedatectl`)"
    );
    match response.outcome {
        Outcome::Open => Ok(()),
        Outcome::Refused(why) => bail!("it says {why:.200?}: have it run `causeway clustermesh invite` again"),
        _ => bail!("its API server has failed: `journalctl -u causeway-apiserver` there says why"),
    }
}

/// This cluster, as its options and the agent of this host describe it.
async fn this_host(layout: &Layout, socket: &Socket) -> Result<Host> {
    first_host(layout)?;
    let options = bootstrap::options_of(layout, "operator")?;
    let mut facts = facts::of_options(&options)?;
    if let Some(why) = facts.unfit(Platform::Hosts) {
        bail!(why);
    }
    let range = |name: &str| options.get(name).map_or("auto", String::as_str);
    facts.services =
        operator::ServiceRanges::parse(range("ipv4-service-range"), range("ipv6-service-range"))?.prefixes().into();
    facts.options = Some(super::host::cluster_options(layout, socket, &facts.own.name).await?);
    let nodes: Vec<api::Node> = socket.get(paths::NODES).await.context("ask which nodes this cluster has")?;
    facts::add_nodes(&mut facts, &nodes);
    let connected = facts::connected(&facts.own, &status::ask(socket).await?, &nodes);
    Ok(Host { pki: Pki::of(layout), facts, connected, now: SystemTime::now() })
}
