//! The files of a cluster's first host that decide who may read it: authorities, users and invitations.
//!
//! | authority | signs |
//! |---|---|
//! | `mesh-ca` | the certificates of other clusters. The API server trusts it, the cluster's own store does not |
//! | `apiserver-ca`, and until the first rotation the cluster's `ca` | the certificate of the API server |

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result};
use bootstrap::{Layout, files};
use certificates::authority::{Authority, CertifiedKey};
use model::ClusterName;

use crate::Users;
use crate::records::{Joined, Records, Sent, SentState};

/// Where the files are.
#[derive(Debug, Clone)]
pub struct Pki {
    /// The directory with certificates and keys.
    pub directory: PathBuf,
    /// The file of users that the API server follows.
    pub users: PathBuf,
}

// === impl Pki ===

impl Pki {
    /// The name of the authority for other clusters' certificates.
    pub const CLIENTS: &str = "mesh-ca";
    /// The name of the authority for the API server's certificate, once it has one of its own.
    pub const SERVER: &str = "apiserver-ca";

    /// The files of an installed host.
    pub fn of(layout: &Layout) -> Self {
        Self { directory: layout.pki(), users: layout.config.join("apiserver-users.yaml") }
    }

    /// The paths of a certificate and its key.
    pub fn pair(&self, name: &str) -> (PathBuf, PathBuf) {
        (self.directory.join(format!("{name}.crt")), self.directory.join(format!("{name}.key")))
    }

    /// Keeps other commands and the API server from changing the files, until the result is dropped.
    pub fn lock(&self) -> Result<File> {
        let locked = File::open(&self.directory).and_then(|folder| folder.lock().map(|()| folder));
        locked.with_context(|| format!("lock {}", self.directory.display()))
    }

    /// Loads the authority of this name.
    pub fn authority(&self, name: &str) -> Result<Authority> {
        let paths = self.pair(name);
        Authority::load(&read_pair(&paths)?).with_context(|| format!("use {} and its key", paths.0.display()))
    }

    /// Loads the authority for the API server's certificate.
    pub fn server_authority(&self) -> Result<Authority> {
        self.authority(if self.pair(Self::SERVER).0.exists() { Self::SERVER } else { "ca" })
    }

    /// Reads the file of users.
    pub fn users(&self) -> Result<Users> {
        let text = files::read(&self.users)?.unwrap_or_default();
        Users::parse(&text).with_context(|| format!("understand {}", self.users.display()))
    }

    /// Changes the file of users. The caller holds the lock.
    pub fn change_users<T>(&self, change: impl FnOnce(&mut Users) -> Result<T>) -> Result<T> {
        let mut users = self.users()?;
        let before = users.text()?;
        let changed = change(&mut users)?;
        if users.text()? != before {
            files::write(&self.users, &users.text()?, files::PUBLIC)?;
        }
        Ok(changed)
    }

    /// Ends the access of a cluster, and every invitation between it and us. Returns whether there was any.
    pub fn revoke(&self, cluster: &ClusterName, now: SystemTime) -> Result<bool> {
        let _turn = self.lock()?;
        let mut was_any = self.change_users(|users| Ok(users.revoke(cluster).is_ok()))?;
        for (id, sent) in self.sent().all()? {
            if sent.to == cluster.as_str() && matches!(sent.state, SentState::Open { .. } | SentState::Accepted { .. })
            {
                self.sent().put(&id, &Sent { state: SentState::Withdrawn { at: now }, ..sent })?;
                was_any = true;
            }
        }
        Ok(self.stop_waiting_for(cluster)? || was_any)
    }

    /// Gives up fetching a certificate from a cluster. Returns whether one was awaited. The caller holds the lock.
    pub fn stop_waiting_for(&self, cluster: &ClusterName) -> Result<bool> {
        let mut all = self.joined().all()?;
        all.retain(|(_, joined)| joined.cluster == cluster.as_str() && joined.waiting.is_some());
        all.iter().try_for_each(|(id, joined)| self.joined().put(id, &Joined { waiting: None, ..joined.clone() }))?;
        Ok(!all.is_empty())
    }

    /// The users that have not yet shown that they use both current authorities.
    pub fn users_behind(&self) -> Result<Vec<String>> {
        let (current, shown) = (self.generation()?, self.generations()?);
        Ok(self.users()?.names().filter(|user| shown.get(*user) != Some(&current)).map(str::to_owned).collect())
    }

    /// Notes that a user has both current authorities.
    pub(crate) fn note_up_to_date(&self, user: &str) -> Result<()> {
        let (current, mut shown) = (self.generation()?, self.generations()?);
        if shown.insert(user.to_owned(), current.clone()) == Some(current) {
            return Ok(());
        }
        files::write(&self.generations_file(), &serde_json::to_string(&shown)?, files::PUBLIC)
    }

    /// The files and folders, other than certificates, that `disable` removes. The users stay, since their names must not be used again.
    pub fn state(&self) -> [PathBuf; 3] {
        [self.generations_file(), self.sent().folder().into(), self.joined().folder().into()]
    }

    pub(crate) fn sent(&self) -> Records<Sent> {
        Records::new(self.directory.join("invitations"))
    }

    pub(crate) fn joined(&self) -> Records<Joined> {
        Records::new(self.directory.join("joins"))
    }

    fn generation(&self) -> Result<String> {
        let both = [self.authority(Self::CLIENTS)?, self.server_authority()?];
        Ok(both.map(|authority| crate::protocol::fingerprint_of(authority.certificate())).join(" "))
    }

    fn generations(&self) -> Result<BTreeMap<String, String>> {
        // Users fill it again within a minute.
        Ok(files::read(&self.generations_file())?.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default())
    }

    fn generations_file(&self) -> PathBuf {
        self.directory.join("mesh-generations.json")
    }
}

/// Replaces a certificate and its key. If it is interrupted, [`read_pair`] completes it or finds the old pair.
///
/// # Errors
///
/// When a file cannot be written.
pub fn write_pair((certificate, key): &(PathBuf, PathBuf), made: &CertifiedKey) -> Result<()> {
    files::write(&next(key), &made.key, files::PRIVATE)?;
    files::write(certificate, &made.certificate, files::PUBLIC)?;
    fs::rename(next(key), key).with_context(|| format!("write {}", key.display()))
}

/// Reads a certificate and its key.
///
/// # Errors
///
/// When a file is missing or cannot be read.
pub fn read_pair((certificate, key): &(PathBuf, PathBuf)) -> Result<CertifiedKey> {
    let read = |path: &Path| files::read(path)?.with_context(|| format!("{} is missing", path.display()));
    let certificate = read(certificate)?;
    let pending = files::read(&next(key))?.map(|key| CertifiedKey { certificate: certificate.clone(), key });
    if pending.is_some_and(|pair| Authority::load(&pair).is_ok()) {
        fs::rename(next(key), key).with_context(|| format!("write {}", key.display()))?;
    }
    Ok(CertifiedKey { certificate, key: read(key)? })
}

fn next(key: &Path) -> PathBuf {
    key.with_extension("key.next")
}
