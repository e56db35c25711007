//! Tells the members of a former cluster that this one has taken its place.
//!
//! They learn that by calling this member. But after a recovery at another address they would call in vain, and two of them would go on
//! as a second store.

use std::{fs, io, path::Path, sync::Arc, time::Duration};

use tokio::task::JoinSet;

use super::{
    Network,
    frames::{Hello, Purpose},
};

/// In the data directory: their peer URLs, a line each. It is removed when each has a member of this cluster.
const FILE: &str = "former-members";
const EVERY: Duration = Duration::from_secs(2);

/// Has the next store on this directory call these peer URLs.
///
/// # Errors
/// When the file cannot be written.
pub fn note_former_members(data_dir: &Path, urls: &[String]) -> io::Result<()> {
    fs::write(data_dir.join(FILE), urls.join("\n"))
}

pub(super) async fn tell_all(network: Arc<Network>) {
    let file = network.options.data_dir.join(FILE);
    let Ok(urls) = fs::read_to_string(&file) else { return };
    let telling: JoinSet<()> = urls.lines().map(|url| tell(network.clone(), url.to_owned())).collect();
    telling.join_all().await;
    if let Err(error) = fs::remove_file(&file) {
        tracing::warn!(%error, file = %file.display(), "cannot remove the list of former members");
    }
}

/// It goes on after the member has stopped, because its disk may come back from a copy.
async fn tell(network: Arc<Network>, url: String) {
    let cluster = network.options.identity.cluster_id;
    let hello = Hello { cluster, replaces: network.handle.former_clusters(), ..Hello::new(Purpose::Members) };
    while !network.options.dialer.connect(&url, &hello).await.is_ok_and(|(_, welcome)| welcome.cluster == cluster) {
        tokio::time::sleep(EVERY).await;
    }
}
