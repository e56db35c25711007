//! etcd's flags for a cluster of several members.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use kvstore_server::{Replication, peer_address};

use super::{duration::duration_or_zero, peers};

#[derive(clap::Args)]
#[group(id = "cluster")]
#[command(next_help_heading = "Members")]
pub(super) struct Args {
    /// Peer URLs in the member list
    #[arg(long, value_delimiter = ',', default_value = "http://localhost:2380")]
    pub(super) initial_advertise_peer_urls: Vec<String>,
    /// URLs to listen on for other members [default: none while it is alone, else --initial-advertise-peer-urls]
    #[arg(long, value_delimiter = ',')]
    listen_peer_urls: Vec<String>,
    /// All members, for an empty data directory: NAME=URL, separated by commas
    #[arg(long, value_delimiter = ',')]
    initial_cluster: Vec<String>,
    /// Token from which the cluster ID is computed; by default a member that is alone gets a random ID
    #[arg(long)]
    pub(super) initial_cluster_token: Option<String>,
    /// What an empty data directory does: start a `new` cluster, or join an `existing` one to which it was added
    #[arg(long, default_value = "new", value_parser = ["new", "existing"])]
    initial_cluster_state: String,
    /// Remove all other members, after a majority is lost for good
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    force_new_cluster: Option<bool>,
    /// Milliseconds between two heartbeats, at most 1000
    #[arg(long, default_value_t = 100)]
    heartbeat_interval: u64,
    /// Milliseconds without a leader before an election: at least five heartbeats, and at most 50000
    #[arg(long, default_value_t = 1000)]
    election_timeout: u64,
    /// Entries that are kept for members that lag; one that lacks more gets a snapshot
    #[arg(long, default_value_t = 5000)]
    snapshot_catchup_entries: u64,
    /// Largest number of learners
    #[arg(long, default_value_t = 1)]
    max_learners: usize,
    /// Refuse changes of members that would leave no quorum [default: true]
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    strict_reconfig_check: Option<bool>,
    /// Interval at which members compare hashes of their data; 0 means 5m
    #[arg(long, default_value = "5m", value_parser = duration_or_zero)]
    corrupt_check_time: Duration,
    #[command(flatten)]
    tls: peers::Args,
}

// === impl Args ===

impl Args {
    /// # Errors
    /// If the flags contradict each other.
    pub(super) fn replication(&self, name: &str) -> Result<Replication> {
        self.initial_advertise_peer_urls
            .iter()
            .try_for_each(|url| check_advertised("--initial-advertise-peer-urls", url))?;
        let (initial_cluster, joins) = (self.members(name)?, self.initial_cluster_state == "existing");
        let has_others = initial_cluster.iter().any(|(member, _)| member != name);
        if let Some((member, url)) = initial_cluster.iter().find(|(_, url)| has_others && peer_address(url).is_none()) {
            bail!("--initial-cluster has {member}={url}, which is not of the form NAME=http[s]://HOST:PORT");
        }
        let defaults = Replication::default();
        let (heartbeat_interval, election_timeout) = match self.timing() {
            Ok(timing) => timing,
            Err(error) if has_others => return Err(error),
            // Earlier releases took any value.
            Err(error) => {
                tracing::warn!("{error}; the defaults apply");
                (defaults.heartbeat_interval, defaults.election_timeout)
            }
        };
        Ok(Replication {
            listen_peer_urls: self.listen_peer_urls.clone(),
            initial_cluster,
            joins,
            force_new_cluster: self.force_new_cluster == Some(true),
            tls: self.tls.files()?,
            heartbeat_interval,
            election_timeout,
            snapshot_catchup_entries: self.snapshot_catchup_entries,
            max_learners: self.max_learners,
            strict_reconfig_check: self.strict_reconfig_check != Some(false),
            corrupt_check_time: if self.corrupt_check_time.is_zero() {
                defaults.corrupt_check_time
            } else {
                self.corrupt_check_time
            },
        })
    }

    fn timing(&self) -> Result<(Duration, Duration)> {
        let Self { heartbeat_interval: heartbeat, election_timeout: election, .. } = *self;
        ensure!(
            (1..=1_000).contains(&heartbeat),
            "--heartbeat-interval is {heartbeat}, and must be 1 to 1000 milliseconds"
        );
        ensure!(
            (5 * heartbeat..=50_000).contains(&election),
            "--election-timeout is {election}, and must be at least five heartbeats ({}) and at most 50000 milliseconds",
            5 * heartbeat
        );
        Ok((Duration::from_millis(heartbeat), Duration::from_millis(election)))
    }

    fn members(&self, own: &str) -> Result<Vec<(String, String)>> {
        let mut members: Vec<(String, String)> = Vec::new();
        let advertised: Vec<&str> =
            self.initial_advertise_peer_urls.iter().map(|url| url.trim_end_matches('/')).collect();
        for member in &self.initial_cluster {
            let Some((name, url)) = member.trim_end_matches('/').split_once('=') else {
                bail!("--initial-cluster has {member:?}, which is not of the form NAME=URL");
            };
            match members.iter().find(|(_, other)| other == url) {
                Some((first, _)) if first == name => {
                    bail!("--initial-cluster names the member {name:?} twice at {url}: once is enough")
                }
                Some((first, _)) => {
                    bail!("--initial-cluster has {url} for both {first:?} and {name:?}: each needs its own")
                }
                None => members.push((name.to_owned(), url.to_owned())),
            }
        }
        let listed: Vec<&str> = members.iter().filter(|(name, _)| name == own).map(|(_, url)| &**url).collect();
        let Some((first, _)) = members.first() else { return Ok(members) };
        ensure!(
            !listed.is_empty(),
            "--initial-cluster names the member {first:?}, but --name is {own:?}: the list must have that name"
        );
        if let Some(url) = listed.iter().find(|url| !advertised.contains(url)) {
            bail!(
                "--initial-cluster has {own}={url}, and --initial-advertise-peer-urls says {}: a member named twice, or at \
                 another URL, would be another member",
                advertised.join(",")
            );
        }
        if let Some(url) = advertised.iter().find(|url| !listed.contains(url)) {
            bail!(
                "--initial-cluster lacks {own}={url}, which is in --initial-advertise-peer-urls: the list must have this member"
            );
        }
        Ok(members)
    }
}

/// # Errors
/// If clients could not connect to the URL.
pub(super) fn check_advertised(flag: &str, url: &str) -> Result<()> {
    let authority = url.split_once("://").map_or(url, |(_, rest)| rest);
    let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host);
    if ["0.0.0.0", "[::]"].contains(&host) {
        bail!(
            "{flag} has {url}: {host} means all addresses of this host, and clients cannot connect to it: give an \
             address that they reach"
        );
    }
    if !url.contains("://") {
        bail!("{flag} has {url:?}, which is not of the form http[s]://HOST:PORT");
    }
    Ok(())
}
