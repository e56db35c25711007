//! `users.yaml`: additional users, one for each remote cluster. The file is watched for changes.
//!
//! ```text
//! users:
//! - name: remote-west     the common name of the certificate
//!   role: remote          or local
//! ```
//! An invalid file changes nothing. The store checks open watches again when users change, so a
//! removed user loses its watches, too.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use etcd_client::Client;
use kvstore::EtcdConfig;
use model::ClusterName;
use serde::Deserialize;
use statedb::Writer;
use tables::Alarm;
use wire::access;

use super::store_roles;

/// How often the file is read without a file event. Kubernetes replaces mounted files through symbolic links, which file
/// events do not report reliably.
const LOOK: Duration = Duration::from_secs(2);

/// The maximum size of the file. A mesh has at most 511 clusters, so a larger file is no list of users.
const MAX_BYTES: u64 = 256 << 10;

/// The role of each user, by user name.
type Users = BTreeMap<String, String>;

#[derive(Deserialize)]
struct UsersFile {
    #[serde(default)]
    users: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    name: String,
    role: String,
}

/// A step to make the store's users equal to those of the file.
#[derive(Debug, PartialEq, Eq)]
enum Change {
    Add(String, String),
    Remove(String),
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add(name, role) => write!(f, "{name} is added with role {role}"),
            Self::Remove(name) => write!(f, "{name} is removed"),
        }
    }
}

/// Why the users of a file are not used.
#[derive(Debug, thiserror::Error)]
enum UsersError {
    #[error(transparent)]
    Read(#[from] std::io::Error),
    #[error("a list of users must be a regular file of at most {MAX_BYTES} bytes")]
    NotAFile,
    #[error(transparent)]
    Yaml(#[from] runtime::yaml::Error),
    #[error("a user has no name: set it to the common name of the cluster's certificate")]
    NoName,
    #[error("user {name:?} always exists, with role {role:?}: remove it from the file")]
    BuiltIn { name: String, role: String },
    #[error("user {name:?} has role {role:?}: it must be {} or {}", access::REMOTE, access::LOCAL)]
    UnknownRole { name: String, role: String },
    #[error("user {0:?} is listed twice")]
    Duplicate(String),
    #[error("{0:#}")]
    Store(anyhow::Error),
}

/// Reads the users from the text of a file.
///
/// # Errors
///
/// What is wrong with the file, and how to fix it. In that case none of its users is used.
fn parse(text: &str, cluster: &ClusterName) -> Result<Users, UsersError> {
    let file: UsersFile = match text.trim() {
        "" => UsersFile { users: Vec::new() },
        _ => runtime::yaml::from_str(text)?,
    };
    let ours = store_roles::users(cluster);
    let mut users = Users::new();
    for Entry { name, role } in file.users {
        if name.is_empty() {
            return Err(UsersError::NoName);
        }
        match ours.iter().find(|(known, _)| *known == name) {
            Some((_, has)) if *has == role => continue,
            Some((_, has)) => {
                return Err(UsersError::BuiltIn { name, role: has.to_string() });
            }
            None => {}
        }
        if ![access::REMOTE, access::LOCAL].contains(&role.as_str()) {
            return Err(UsersError::UnknownRole { name, role });
        }
        if users.insert(name.clone(), role).is_some() {
            return Err(UsersError::Duplicate(name));
        }
    }
    Ok(users)
}

/// The steps from the current users to the wanted ones. A user whose role changed is removed and added again.
fn changes(there: &Users, wanted: &Users) -> Vec<Change> {
    let gone = there.iter().filter(|(name, role)| wanted.get(*name) != Some(role));
    let new = wanted.iter().filter(|(name, role)| there.get(*name) != Some(role));
    let gone = gone.map(|(name, _)| Change::Remove(name.clone()));
    gone.chain(new.map(|(name, role)| Change::Add(name.clone(), role.clone()))).collect()
}

/// Applies the file whenever it changes. Runs until dropped. Expects that the store has none of the file's users yet.
pub(super) async fn follow(path: PathBuf, cluster: ClusterName, root: EtcdConfig, alarms: Writer<Alarm>) {
    let name = format!("users/{}", path.display());
    let mut there = Users::new();
    let mut folder = runtime::DirectoryWatch::new(path.parent().unwrap_or(&path));
    loop {
        folder.begin();
        if let Err(why) = apply_file(&path, &cluster, &root, &mut there).await {
            let message = format!("{}: {why}; the previous users stay in force", path.display());
            let alarm = Alarm::new(name.as_str(), message.as_str());
            if alarms.upsert(alarm) != statedb::Upsert::Unchanged {
                tracing::warn!("{message}");
            }
        } else {
            alarms.delete(&name.as_str().into());
        }
        tokio::time::timeout(LOOK, folder.changed()).await.ok();
    }
}

async fn apply_file(
    path: &Path,
    cluster: &ClusterName,
    root: &EtcdConfig,
    there: &mut Users,
) -> Result<(), UsersError> {
    let file = tokio::fs::metadata(path).await?;
    if !file.is_file() || file.len() > MAX_BYTES {
        return Err(UsersError::NotAFile);
    }
    let bytes = tokio::fs::read(path).await?;
    let text = runtime::text_of(bytes)?;
    let changes = changes(there, &parse(&text, cluster)?);
    if changes.is_empty() {
        return Ok(());
    }
    let mut store = kvstore::etcd_client(root).await.map_err(|error| UsersError::Store(error.into()))?;
    for change in changes {
        tracing::info!("users for other clusters: {change}");
        apply(&mut store, change, there).await.map_err(UsersError::Store)?;
    }
    Ok(())
}

async fn apply(store: &mut Client, change: Change, there: &mut Users) -> Result<()> {
    match change {
        Change::Remove(name) => {
            store.user_delete(name.as_str()).await?;
            there.remove(&name);
        }
        Change::Add(name, role) => {
            store_roles::add(store, &name, &role).await?;
            there.insert(name, role);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn users(text: &str) -> Result<Users, String> {
        parse(text, &"east".parse().expect("a name")).map_err(|error| error.to_string())
    }

    #[test]
    fn only_what_is_wholly_understood_is_used() {
        let file = "users:\n- name: remote-west\n  role: remote\n- {name: agents, role: local}\n";
        let found = users(file).unwrap();
        assert_eq!(
            found.into_iter().map(|(name, role)| format!("{name}={role}")).collect::<Vec<_>>(),
            ["agents=local", "remote-west=remote"]
        );
        assert_eq!(users("").unwrap().len(), 0);
        assert_eq!(users("users: [{name: remote, role: remote}]").unwrap().len(), 0, "it is there");
        for (text, part) in [
            ("users: [{name: a, role: root}]", "it must be remote or local"),
            ("users: [{name: admin-east, role: remote}]", "remove it from the file"),
            ("users: [{name: a, role: remote}, {name: a, role: local}]", "twice"),
            ("users: [{name: '', role: remote}]", "has no name"),
            ("users: [{name: a}]", "role"),
            ("users: {", ""),
        ] {
            assert!(users(text).unwrap_err().contains(part), "{text}: {:?}", users(text));
        }
    }

    #[test]
    fn who_changes_its_role_is_made_anew() {
        let of = |pairs: &[(&str, &str)]| -> Users {
            pairs.iter().map(|(name, role)| ((*name).to_owned(), (*role).to_owned())).collect()
        };
        let found =
            changes(&of(&[("a", "remote"), ("b", "remote"), ("c", "local")]), &of(&[("b", "remote"), ("c", "remote")]));
        let remove = |name: &str| Change::Remove(name.to_owned());
        assert_eq!(found, [remove("a"), remove("c"), Change::Add("c".to_owned(), "remote".to_owned())]);
    }

    #[test]
    fn changes_are_sentences_in_a_log() {
        let add = Change::Add("remote-west".to_owned(), "remote".to_owned());
        assert_eq!(add.to_string(), "remote-west is added with role remote");
        assert_eq!(Change::Remove("remote-west".to_owned()).to_string(), "remote-west is removed");
    }
}
