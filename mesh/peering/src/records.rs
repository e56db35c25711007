//! What a cluster remembers of the invitations that it has sent or used: one private file for each.

use std::fs;
use std::io::ErrorKind;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use bootstrap::files;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// How long an invitation can be used.
pub(crate) const LIFETIME: Duration = Duration::from_secs(86_400);

/// How long a record is kept, so that a late file is refused as too old and not as unknown.
const KEPT: Duration = Duration::from_secs(30 * 86_400);

/// An invitation of ours.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Sent {
    pub(crate) to: String,
    pub(crate) created: SystemTime,
    pub(crate) state: SentState,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum SentState {
    /// No reply yet. The key is that of our certificate request.
    Open {
        token: String,
        key: String,
        validity: Duration,
    },
    /// The certificate waits for the other cluster.
    Accepted {
        at: SystemTime,
        certificate: String,
    },
    Fetched {
        at: SystemTime,
    },
    /// The other cluster was disconnected.
    Withdrawn {
        at: SystemTime,
    },
}

/// An invitation of another cluster that we have replied to.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Joined {
    pub(crate) cluster: String,
    pub(crate) at: SystemTime,
    /// `None` once the certificate is there, or will never come.
    pub(crate) waiting: Option<Waiting>,
}

/// What is needed to fetch our certificate, and to use it.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Waiting {
    pub(crate) until: SystemTime,
    pub(crate) endpoints: Vec<String>,
    pub(crate) authority: String,
    pub(crate) token: String,
    pub(crate) key: String,
    /// It can be fetched only once, so it is kept until the cluster's store has it.
    pub(crate) certificate: Option<String>,
}

/// A folder of records, by the id of their invitation.
pub(crate) struct Records<T>(PathBuf, PhantomData<T>);

// === impl Records ===

impl<T: Serialize + DeserializeOwned> Records<T> {
    pub(crate) fn new(folder: PathBuf) -> Self {
        Self(folder, PhantomData)
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.0
    }

    pub(crate) fn get(&self, id: &str) -> Result<Option<T>> {
        // An id comes from another cluster, and must not name any other file.
        if id.len() != 32 || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Ok(None);
        }
        let path = self.0.join(id);
        let record = files::read(&path)?.map(|text| serde_json::from_str(&text).ok());
        record.map(|record| record.with_context(|| format!("{} is damaged: remove it", path.display()))).transpose()
    }

    pub(crate) fn put(&self, id: &str, record: &T) -> Result<()> {
        files::folder(&self.0)?;
        files::write(&self.0.join(id), &serde_json::to_string(record)?, files::PRIVATE)
    }

    /// All records with their ids. Old ones are removed.
    pub(crate) fn all(&self) -> Result<Vec<(String, T)>> {
        let entries = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.with_context(|| format!("list {}", self.0.display()))?,
        };
        let mut all = Vec::new();
        for entry in entries.flatten() {
            let id = entry.file_name().to_string_lossy().into_owned();
            let age = entry.metadata().and_then(|metadata| metadata.modified()).ok().and_then(|at| at.elapsed().ok());
            if age.is_some_and(|age| age > KEPT) {
                fs::remove_file(entry.path()).ok();
            } else if let Some(record) = self.get(&id)? {
                all.push((id, record));
            }
        }
        Ok(all)
    }
}

/// A time in the form of RFC 3339, to the second.
pub(crate) fn date(time: SystemTime) -> String {
    format!("{:.0}", jiff::Timestamp::try_from(time).unwrap_or_default())
}
