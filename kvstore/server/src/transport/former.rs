//! Calls the members of a former cluster, so that none of them goes on as a second store.
//!
//! They would learn of a recovery by calling this member, but not if it has another address now, or if one of them was recovered too
//! while this one was away. Of two recoveries the later one holds, because it has said that all other writes are lost.
//!
//! Members that join later take the list with their first connection, so the calls outlast the recovered member.

use std::{
    collections::BTreeSet,
    fs, io,
    path::Path,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use tokio::{sync::mpsc, task::JoinSet};

use super::{
    Network,
    frames::{Hello, Purpose, Welcome},
};
use crate::core::SecondStore;

/// In the data directory: the time of the recovery, and their peer URLs, a line each. It is removed when each has a member of this cluster.
const FILE: &str = "former-members";
const TIME: &str = "# recovered at ";
/// Former members that are called because others have named them, at most.
const MAX_URLS: usize = 64;
const EVERY: Duration = Duration::from_secs(2);

/// What the file says.
#[derive(Debug, Clone, Default)]
pub struct FormerMembers {
    /// In milliseconds since 1970, or 0 if that is not known.
    pub(super) recovered_at: u64,
    pub(crate) urls: BTreeSet<String>,
}

impl FormerMembers {
    /// Those that an earlier recovery still calls, and the members at these peer URLs.
    pub fn with(data_dir: &Path, urls: Vec<String>) -> Self {
        let earlier = Self::read(data_dir).urls;
        Self { recovered_at: now(), urls: earlier.into_iter().chain(urls).collect() }
    }

    /// Has the next store on this directory call them.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn write(&self, data_dir: &Path) -> io::Result<()> {
        if self.urls.is_empty() {
            return Ok(());
        }
        let urls: String = self.urls.iter().map(|url| format!("{url}\n")).collect();
        atomic_file::write(&data_dir.join(FILE), format!("{TIME}{}\n{urls}", self.recovered_at), 0o600)
    }

    pub(crate) fn read(data_dir: &Path) -> Self {
        let text = fs::read_to_string(data_dir.join(FILE)).unwrap_or_default();
        let lines = || text.lines().map(str::trim);
        Self {
            recovered_at: lines().find_map(|line| line.strip_prefix(TIME)?.parse().ok()).unwrap_or_default(),
            urls: lines().filter(|line| line.starts_with("http")).map(str::to_owned).collect(),
        }
    }

    /// A time in the future is that of a wrong clock.
    fn is_before(&self, other: &Welcome, now: u64) -> bool {
        other.replaces || (self.recovered_at > 0 && (self.recovered_at + 1..=now).contains(&other.recovered_at))
    }
}

pub(super) async fn call_all(network: Arc<Network>) {
    let former = network.former.wait().await;
    save(&network, former);
    let (named, mut names) = mpsc::channel(MAX_URLS);
    let start = |url: &String| call(network.clone(), url.clone(), named.clone());
    let (mut calling, mut all): (JoinSet<()>, _) = (former.urls.iter().map(start).collect(), former.clone());
    while !calling.is_empty() {
        tokio::select! {
            _ = calling.join_next() => {}
            Some(url) = names.recv() => {
                if all.urls.len() < MAX_URLS && all.urls.insert(url.clone()) {
                    calling.spawn(start(&url));
                    save(&network, &all);
                }
            }
        }
    }
    let file = network.options.data_dir.join(FILE);
    if let Err(error) = fs::remove_file(&file) {
        tracing::warn!(%error, file = %file.display(), "cannot remove the list of former members");
    }
}

fn save(network: &Network, former: &FormerMembers) {
    if let Err(error) = former.write(&network.options.data_dir) {
        tracing::warn!(%error, "cannot save the list of former members");
    }
}

/// It goes on after the member has stopped, because its disk may come back from a copy. `named` gets the peer URLs of a replaced store's
/// members, some of which may have joined after the recovered data was saved.
async fn call(network: Arc<Network>, url: String, named: mpsc::Sender<String>) {
    let (cluster, former) = (network.options.identity.cluster_id, network.former.wait().await);
    loop {
        // A new member learns them with its first snapshot.
        let replaces = network.handle.former_clusters();
        let (from, peer_urls) = (network.options.identity.member_id, network.options.peer_urls.clone());
        let hello = Hello { cluster, from, peer_urls, replaces, ..Hello::new(Purpose::Members) };
        let welcome = network.options.dialer.connect(&url, &hello).await.ok().map(|(_, welcome)| welcome);
        let replaced = welcome.iter().filter(|welcome| hello.replaces.contains(&welcome.cluster));
        for url in replaced.flat_map(|welcome| &welcome.members).flat_map(|member| &member.peer_urls) {
            // Fails only with more than are called.
            drop(named.try_send(url.clone()));
        }
        let has_joined = welcome.as_ref().is_some_and(|welcome| welcome.cluster == cluster);
        let working = welcome.filter(|welcome| !has_joined && welcome.leader != 0);
        let second = working.map(|other| SecondStore {
            cluster: other.cluster,
            is_later: !hello.replaces.contains(&other.cluster) && former.is_before(&other, now()),
        });
        network.handle.found_at(&url, second);
        if has_joined {
            return;
        }
        tokio::time::sleep(EVERY).await;
    }
}

fn now() -> u64 {
    runtime::wall().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_recovery_still_calls_those_of_the_first() {
        let folder = tempfile::tempdir().unwrap();
        for url in ["https://a:1", "https://b:1"] {
            FormerMembers::with(folder.path(), vec![url.to_owned()]).write(folder.path()).unwrap();
        }
        let read = FormerMembers::read(folder.path());
        assert_eq!(Vec::from_iter(read.urls), ["https://a:1", "https://b:1"]);
        assert!(read.recovered_at > 0);
    }

    #[test]
    fn only_a_recovery_that_is_known_to_be_later_holds() {
        let is_before = |own, recovered_at, replaces| {
            let other = Welcome { recovered_at, replaces, ..Welcome::default() };
            FormerMembers { recovered_at: own, urls: BTreeSet::new() }.is_before(&other, 100)
        };
        assert!(is_before(50, 60, false) && is_before(50, 40, true));
        assert!(!is_before(50, 40, false) && !is_before(50, 50, false) && !is_before(50, 0, false));
        assert!(!is_before(50, 101, false), "its clock was ahead");
        assert!(!is_before(0, 60, false));
    }
}
