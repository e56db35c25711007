//! Makes the options of a host's store, and the list of its members, such as 0.2.0 reads them.

use std::path::PathBuf;

use anyhow::Result;
use bootstrap::{Layout, files};

use super::options_file::{self, commented_out};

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

/// A change of one file.
pub(super) struct Edit {
    path: PathBuf,
    change: Box<dyn Fn(&str) -> String + Send + Sync>,
    pub(super) loss: Option<String>,
}

impl Edit {
    /// Those that this host needs.
    pub(super) fn all(layout: &Layout) -> Result<Vec<Self>> {
        let learned = files::read(&bootstrap::lib_dir(layout)?.join("store-members"))?.unwrap_or_default();
        let mut edits = Vec::new();
        if let Some(text) = files::read(&layout.store())? {
            edits.extend(Self::of_options(layout.store(), &text));
        }
        if let Some(text) = files::read(&layout.store_client())?.filter(|_| !layout.has_own_etcd()) {
            edits.extend(Self::of_endpoints(layout.store_client(), &text, &learned));
        }
        Ok(edits)
    }

    fn of_options(path: PathBuf, text: &str) -> Option<Self> {
        let is_new =
            |key: &str| NEW_KEYS.contains(&key) || (key.starts_with("peer-") && key != "peer-transport-security");
        let edited = commented_out(text, is_new);
        let lost = text.lines().zip(edited.lines()).filter(|(old, new)| old != new);
        let lost: Vec<&str> = lost.filter_map(|(old, _)| Some(old.split_once(':')?.0)).collect();
        let backups = if text.lines().any(|line| line.starts_with("backup-dir")) {
            ", so the store takes no backups"
        } else {
            ""
        };
        let loss = Some(format!("{} loses {}{backups}", path.display(), lost.join(", ")));
        (!lost.is_empty()).then(|| Self { path, change: Box::new(move |text| commented_out(text, is_new)), loss })
    }

    /// 0.2.0 learns no members, and the server through which the host has joined may have left.
    fn of_endpoints(path: PathBuf, text: &str, learned: &str) -> Option<Self> {
        let members: Vec<&str> = learned.lines().filter(|line| !line.starts_with('#')).collect();
        let line = format!("endpoints: {}\n", serde_json::json!(members));
        let change = move |text: &str| commented_out(text, |key| key == "endpoints") + &line;
        let is_named = |url: &&str| text.lines().any(|line| !line.starts_with('#') && line.contains(url));
        (!members.iter().all(is_named)).then(|| Self { path, change: Box::new(change), loss: None })
    }

    /// It reads the file again, which an earlier step may have changed.
    pub(super) fn carry_out(&self) -> Result<()> {
        let text = files::read(&self.path)?.unwrap_or_default();
        options_file::replace(&self.path, &(self.change)(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_0_2_refuses_become_comments_and_are_named() {
        let text = "name: default\nbackup-dir: /srv\npeer-server-name: x\n";
        let edit = Edit::of_options("store.yaml".into(), text).unwrap();
        assert_eq!((edit.change)(text), "name: default\n# backup-dir: /srv\n# peer-server-name: x\n");
        assert_eq!(edit.loss.unwrap(), "store.yaml loses backup-dir, peer-server-name, so the store takes no backups");
        assert!(Edit::of_options("store.yaml".into(), "name: default\r\n").is_none());
    }

    #[test]
    fn a_host_gets_the_member_that_is_left() {
        let text = "endpoints:\n- \"http://a2:2379\"\nkey-file: k\n";
        let of = |text, learned| Edit::of_endpoints("client.yaml".into(), text, learned);
        let learned = "# members of http://a2:2379\nhttp://a1:2379\n";
        let edited = (of(text, learned).unwrap().change)(text);
        assert_eq!(
            kvstore::parse_config("client.yaml".as_ref(), &edited.replace("key-file: k\n", "")).unwrap().endpoints,
            ["http://a1:2379"]
        );
        assert!(of(&edited, learned).is_none() && of(text, "").is_none());
    }
}
