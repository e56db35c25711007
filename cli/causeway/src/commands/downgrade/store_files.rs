//! Makes the options of a host's store, and the list of its members, such as 0.2.0 reads them.

use std::path::PathBuf;

use anyhow::Result;
use bootstrap::{Layout, files};
use serde_json::json;

use super::marked_lines::MarkedFile;

/// The keys of `store.yaml` that came with 0.3.0, apart from those for peers.
const NEW_KEYS: [&str; 10] = [
    "backup-dir",
    "backup-interval",
    "backup-retention",
    "corrupt-check-time",
    "election-timeout",
    "force-new-cluster",
    "heartbeat-interval",
    "log-opt",
    "snapshot-catchup-entries",
    "strict-reconfig-check",
];

/// The keys that `causeway token --server` and `join --server` add to `store.yaml`.
const FOR_PEERS: [&str; 6] = [
    "initial-cluster-state",
    "initial-cluster",
    "listen-peer-urls",
    "initial-advertise-peer-urls",
    "max-learners",
    "peer-transport-security",
];

/// `store.yaml`, without the keys that 0.2.0 refuses.
pub(super) struct StoreOptions {
    pub(super) file: MarkedFile,
    pub(super) had_peers: bool,
    pub(super) loss: Option<String>,
}

impl StoreOptions {
    pub(super) fn of(mut file: MarkedFile) -> Result<Self> {
        let had_peers = !file.turn_off(|key| FOR_PEERS.contains(&key))?.is_empty();
        let lost = file.turn_off(|key| NEW_KEYS.contains(&key) || key.starts_with("peer-"))?;
        write_whole_durations(&mut file)?;
        let backups = if lost.iter().any(|key| key == "backup-dir") { ", so the store takes no backups" } else { "" };
        let loss = (!lost.is_empty()).then(|| format!("{} loses {}{backups}", file.path().display(), lost.join(", ")));
        Ok(Self { file, had_peers, loss })
    }
}

/// 0.2.0 takes no fraction, as in `1.5h`.
fn write_whole_durations(file: &mut MarkedFile) -> Result<()> {
    for (key, value) in file.values()? {
        if let Some(duration) = value.as_str().filter(|text| text.contains('.')).and_then(runtime::duration) {
            file.set(&key, &json!(format!("{}ms", duration.as_millis().max(1))))?;
        }
    }
    Ok(())
}

/// The directory that `store.yaml` names, which the owner may have moved to another disk.
pub(crate) fn data_dir(layout: &Layout) -> Result<PathBuf> {
    let values = MarkedFile::read(&layout.store())?.values()?;
    let named = values.get("data-dir").and_then(|path| path.as_str());
    Ok(named.map_or_else(|| layout.store_data.clone(), PathBuf::from))
}

pub(crate) fn backup_dir(layout: &Layout) -> Option<String> {
    let values = MarkedFile::read(&layout.store()).ok()?.values().ok()?;
    values.get("backup-dir")?.as_str().map(str::to_owned)
}

/// `store-client.yaml` with the present members. 0.2.0 learns none, and the server through which the host has joined may have left.
pub(super) fn client_options(layout: &Layout) -> Result<MarkedFile> {
    let mut file = MarkedFile::read(&layout.store_client())?;
    if !layout.has_own_etcd() {
        let learned = files::read(&bootstrap::lib_dir(layout)?.join("store-members"))?;
        name_members(&mut file, &learned.unwrap_or_default())?;
    }
    Ok(file)
}

fn name_members(file: &mut MarkedFile, learned: &str) -> Result<()> {
    let members: Vec<&str> = learned.lines().filter(|line| !line.starts_with('#')).collect();
    let named = file.values()?.get("endpoints").map(ToString::to_string);
    if named.is_some_and(|named| !members.iter().all(|url| named.contains(url))) {
        file.set("endpoints", &json!(members))?;
        file.remove_marks();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::marked_lines::tests::file;
    use super::*;

    #[test]
    fn keys_that_0_2_refuses_are_named() {
        let options = StoreOptions::of(file("name: default\nbackup-dir: /srv\npeer-server-name: x\n")).unwrap();
        assert_eq!(
            options.loss.unwrap(),
            "options.yaml loses backup-dir, peer-server-name, so the store takes no backups"
        );
        assert!(!options.had_peers);
        assert!(!StoreOptions::of(file("name: default\r\n")).unwrap().file.has_changed());
    }

    #[test]
    fn a_fraction_becomes_whole_milliseconds() {
        let options = StoreOptions::of(file("name: a.b\nauto-compaction-retention: 1.5h\n")).unwrap();
        let expected = json!({"name": "a.b", "auto-compaction-retention": "5400000ms"});
        assert_eq!(json!(options.file.values().unwrap()), expected);
    }

    /// Regression: a store of three members was taken for one without peers.
    #[test]
    fn peers_are_seen_in_an_indented_file() {
        assert!(StoreOptions::of(file("  name: a1\n  listen-peer-urls: https://a1:2380\n")).unwrap().had_peers);
    }

    #[test]
    fn a_host_gets_the_member_that_is_left() {
        let mut client = file("endpoints:\n- \"http://a2:2379\"\nkey-file: k\n");
        name_members(&mut client, "").unwrap();
        assert!(!client.has_changed());
        name_members(&mut client, "# members of http://a2:2379\nhttp://a1:2379\n").unwrap();
        client.undo().unwrap();
        assert_eq!(client.values().unwrap()["endpoints"], json!(["http://a1:2379"]));
    }
}
