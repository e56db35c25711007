//! `causeway clustermesh enable` and `disable`: the API server of a cluster on plain hosts.

mod setup;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bootstrap::{Layout, Membership, Started, files};
use cli_support::client::call;
use cli_support::output::print;
use cli_support::timeout;
use model::ClusterName;
use peering::Pki;
use tokio::net::TcpStream;
use tokio::time::Instant;

pub(super) use self::setup::urls;
use self::setup::{address_of, complete, url, write};
use super::host::first_host;
use super::{kubernetes, options, revocation};

/// The systemd unit, and the name of its configuration file.
const UNIT: &str = "causeway-apiserver";
const PROCESS: &str = "apiserver";

/// Address of its health API, reachable from this host only.
const HEALTH: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9880);

/// Interval between two health checks.
const ASK: Duration = Duration::from_millis(300);

#[derive(clap::Args)]
pub(super) struct Enable {
    /// On plain hosts: address at which other clusters reach this host [default: the address of the cluster's store]
    #[arg(long)]
    pub(super) address: Option<IpAddr>,
    /// How long to wait until the API server is ready [default: 60s; on Kubernetes 5m]
    #[arg(long, alias = "wait-duration", value_parser = timeout)]
    pub(super) timeout: Option<Duration>,
    #[command(flatten)]
    pub(super) kubernetes: kubernetes::Enable,
}

/// An API server that is ready.
pub(super) struct Running {
    pub(super) urls: Vec<String>,
    /// Its status, if nothing had to be changed.
    unchanged: Option<String>,
}

pub(super) async fn enable(layout: &Layout, args: &Enable) -> Result<()> {
    let Running { urls, unchanged } =
        start(layout, args.address, args.timeout.unwrap_or(Duration::from_secs(60))).await?;
    if let Some(status) = unchanged {
        return print(&format!("Nothing was changed: the API server runs.\n{status}"));
    }
    print(&format!(
        "Other clusters can read cluster {} at {} when you let them in:\n  causeway clustermesh invite --to CLUSTER > FILE\n",
        first_host(layout)?.own.name,
        urls.join(", ")
    ))
}

/// Sets up and starts the API server unless it runs, and waits until it is ready.
pub(super) async fn start(layout: &Layout, address: Option<IpAddr>, limit: Duration) -> Result<Running> {
    let Membership { own, endpoints, .. } = first_host(layout)?;
    let known = urls(layout)?;
    let was_enabled = known.is_some();
    let urls = match known {
        Some(urls) => {
            let differs = |address: &IpAddr| !urls.contains(&url(*address));
            if let Some(address) = address.filter(differs) {
                bail!(
                    "cluster {} is served at {} already: to serve it at {address}, run `causeway clustermesh disable` first, \
                     and give every cluster access anew",
                    own.name,
                    urls.join(", ")
                );
            }
            urls
        }
        None => {
            own.check_meshed().with_context(|| format!("see cluster-id in {}", layout.cluster().display()))?;
            let own_address = || {
                if layout.has_own_etcd() {
                    bootstrap::node_address(layout).ok().map(IpAddr::V4)
                } else {
                    address_of(&endpoints)
                }
            };
            let address = address.or_else(own_address);
            let address = address.context("the address of this host is not known: give --address")?;
            write(layout, own.name.as_str(), address)?;
            vec![url(address)]
        }
    };
    let was_complete = !complete(layout)?;
    if !was_complete {
        // It reads its options when it starts.
        bootstrap::disable(UNIT)?;
    }
    let was_running = status().await.is_ok();
    if !was_running && let Err(error) = revocation::unite(layout, &own.name, &urls).await {
        eprintln!("warning: revocations that only the store has take effect once that answers: {error:#}");
    }
    let started = bootstrap::enable(&[UNIT])?;
    let status = wait(limit, started == Started::NotInstalled).await.with_context(|| match started {
        Started::Yes => format!("the API server is not ready; `journalctl -u {UNIT}` has its log"),
        Started::NotInstalled => format!(
            "systemd has no unit {UNIT} here: start `causeway clustermesh-apiserver clustermesh --config {} --config {}` \
             yourself, then run this again",
            layout.cluster().display(),
            layout.process(PROCESS).display()
        ),
    })?;
    Ok(Running { urls, unchanged: (was_enabled && was_complete && was_running).then_some(status) })
}

pub(super) async fn disable(layout: &Layout) -> Result<()> {
    if urls(layout)?.is_some() {
        let pki = Pki::of(layout);
        let _turn = pki.lock()?;
        pki.change_users(|users| {
            users.revoke_all();
            Ok(())
        })?;
    }
    withdraw_readers(layout).await?;
    print(match stop_serving(layout)? {
        true => {
            "The API server is stopped. Clusters that read this one keep what they know until they run `disconnect`.\n"
        }
        false => "Nothing was changed: `causeway clustermesh enable` did not run here.\n",
    })
}

/// The clusters that may read this host's API server.
///
/// # Errors
///
/// When a file cannot be read.
pub fn readers(layout: &Layout) -> Result<Vec<ClusterName>> {
    if urls(layout)?.is_none() {
        return Ok(Vec::new());
    }
    Ok(Pki::of(layout).users()?.clusters().into_iter().collect())
}

/// Stops this host's API server, if it has one, and tells the cluster that nobody reads it.
///
/// # Errors
///
/// When its unit does not stop.
pub async fn withdraw_readers(layout: &Layout) -> Result<()> {
    let (Some(urls), Some(member)) = (urls(layout)?, bootstrap::membership(layout)?) else { return Ok(()) };
    bootstrap::disable(UNIT)?;
    if let Err(error) = revocation::forget_api_server(layout, &member.own.name, &urls).await {
        eprintln!("warning: other hosts still take this API server for one that clusters read: {error:#}");
    }
    Ok(())
}

/// Stops this host's API server, and removes what `enable` wrote. Returns whether there was one.
///
/// # Errors
///
/// When its unit does not stop, or a file cannot be changed.
pub fn stop_serving(layout: &Layout) -> Result<bool> {
    let path = layout.process(PROCESS);
    let text = files::read(&path)?.unwrap_or_default();
    if options::urls(&text).is_none() {
        return Ok(false);
    }
    bootstrap::disable(UNIT)?;
    let pki = Pki::of(layout);
    let pairs = [Pki::CLIENTS, Pki::SERVER, PROCESS].into_iter().flat_map(|name| <[_; 2]>::from(pki.pair(name)));
    pairs.chain(pki.state()).try_for_each(|path| files::remove(&path))?;
    // Last, so that an interrupted run can be repeated.
    match options::remove(&text) {
        rest if rest.is_empty() => files::remove(&path)?,
        rest => files::write_options(&path, &rest)?,
    }
    Ok(true)
}

/// Waits for the API server to become ready, and returns its status. `once`: asks a single time, because nothing is
/// about to start it.
async fn wait(limit: Duration, once: bool) -> Result<String> {
    let end = Instant::now() + limit;
    loop {
        let status = status().await;
        let is_ready = |text: &String| text.lines().any(|line| line.starts_with("Ready:") && line.ends_with("yes"));
        if status.as_ref().is_ok_and(is_ready) {
            return status;
        }
        if once || Instant::now() + ASK > end {
            bail!("{}", status.unwrap_or_else(|error| format!("{error:#}")).trim_end());
        }
        tokio::time::sleep(ASK).await;
    }
}

async fn status() -> Result<String> {
    let asked = tokio::time::timeout(Duration::from_secs(5), async {
        let stream = TcpStream::connect(HEALTH).await.with_context(|| format!("it does not answer at {HEALTH}"))?;
        call(stream, "the API server", "/status").await
    });
    let answer = asked.await.context("it does not answer within 5 s")??;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

#[cfg(test)]
pub(super) mod tests;
