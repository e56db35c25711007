//! Remote clusters that one host was told to read, and that all hosts of its cluster then read.
//!
//! ```text
//!   causeway clustermesh connect ──> causeway/v1/<cluster>/mesh/<remote> in the cluster's own store
//!                                        └──each agent──> client file and certificates in its --clustermesh-config
//! ```
//! Each host has the files, so an agent that starts while its store is down still reads remote clusters. An empty value means
//! that a cluster is no longer read. A missing key means nothing: the store may have been restored from an older backup, and a
//! server then writes it back.
//!
//! The private keys in there are for the hosts of this cluster, which all read its store; API servers do not export them.

mod write_back;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use certificates::authority::fingerprint;
use certificates::{Authorities, CertificateError, Pair, Purpose};
use kvstore::{Backend, EtcdConfig, Event, Following, KeyValue};
use model::ClusterName;
use serde::{Deserialize, Serialize};
use statedb::Writer;
use tables::Alarm;

pub use self::write_back::{WriteBack, WriteBackError};

/// No list of endpoints with three certificates comes near it.
const MAX_BYTES: usize = 64 << 10;

/// After files could not be written.
const RETRY: Duration = Duration::from_secs(30);

/// How a remote cluster is read.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct SharedRemote {
    /// Where its API server is.
    pub endpoints: Vec<String>,
    /// Who issued the certificate of that server, PEM.
    pub authority: String,
    /// What we show there, PEM.
    pub certificate: String,
    /// Its private key, PEM.
    pub key: String,
}

// === impl SharedRemote ===

impl SharedRemote {
    /// The value of its key.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("texts are always JSON")
    }

    /// What makes it useless wherever it is read. Dates do not: a host may not know the time yet.
    ///
    /// # Errors
    ///
    /// In one sentence.
    pub fn check(&self) -> Result<(), String> {
        let config = EtcdConfig {
            endpoints: self.endpoints.clone(),
            trusted_ca_file: Some("authority".into()),
            cert_file: Some("certificate".into()),
            key_file: Some("key".into()),
            ..EtcdConfig::default()
        };
        config.check().map_err(|error| error.to_string())?;
        let now = runtime::wall();
        let authorities = Authorities::parse(Path::new("authority"), self.authority.clone(), now).map(drop);
        let certificate = (Path::new("certificate"), self.certificate.clone());
        let pair = Pair::parse(certificate, (Path::new("key"), self.key.clone()), Purpose::Client, now).map(drop);
        for checked in [authorities, pair] {
            match checked {
                Ok(()) | Err(CertificateError::Expired { .. } | CertificateError::NotYet { .. }) => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(())
    }

    /// Writes the client file of this name, and before it the certificates that it names. They have a folder of their own:
    /// a new certificate means another client file, and so a new connection.
    ///
    /// # Errors
    ///
    /// When a file cannot be written. The client file of before stays in use.
    pub fn install(&self, directory: &Path, name: &ClusterName) -> io::Result<()> {
        let all = folder(directory, name);
        let certificates = all.join(&fingerprint(&self.encode())[..12]);
        fs::create_dir_all(&certificates)?;
        let (authority, certificate, key) =
            (certificates.join("ca.crt"), certificates.join("client.crt"), certificates.join("client.key"));
        write(&key, &self.key, 0o600)?;
        write(&certificate, &self.certificate, 0o644)?;
        write(&authority, &self.authority, 0o644)?;
        let quoted = |text: &str| serde_json::Value::from(text).to_string();
        let path = |path: &Path| quoted(&path.display().to_string());
        let endpoints: String = self.endpoints.iter().map(|endpoint| format!("- {}\n", quoted(endpoint))).collect();
        let text = format!(
            "# Written by the agent as `causeway clustermesh connect` said; `causeway clustermesh disconnect {name}` removes it.\n\
             endpoints:\n{endpoints}trusted-ca-file: {}\ncert-file: {}\nkey-file: {}\n",
            path(&authority),
            path(&certificate),
            path(&key)
        );
        write(&directory.join(name.as_str()), &text, 0o644)?;
        for entry in fs::read_dir(&all)? {
            let old = entry?.path();
            if old != certificates {
                fs::remove_dir_all(&old)?;
            }
        }
        Ok(())
    }
}

/// Removes what [`SharedRemote::install`] wrote; a client file that a person wrote stays.
///
/// # Errors
///
/// When a file cannot be removed.
pub fn uninstall(directory: &Path, name: &ClusterName) -> io::Result<()> {
    let certificates = folder(directory, name);
    if !certificates.exists() {
        return Ok(());
    }
    match fs::remove_file(directory.join(name.as_str())) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => fs::remove_dir_all(&certificates),
    }
}

/// Keeps the files of a directory as the cluster's store says. Runs until dropped.
pub async fn follow_shared(store: Arc<dyn Backend>, own: ClusterName, directory: PathBuf, alarms: Writer<Alarm>) {
    let prefix = wire::own::mesh_prefix(&own);
    let mut following = Following::new(store, prefix.clone());
    // What could not be written, by key: a disk may be full for a while.
    let mut unwritten: BTreeMap<Bytes, KeyValue> = BTreeMap::new();
    loop {
        let told: Vec<KeyValue> = tokio::select! {
            events = following.next() => events.into_iter().filter_map(put).collect(),
            () = runtime::sleep(RETRY), if !unwritten.is_empty() => unwritten.values().cloned().collect(),
        };
        for kv in told {
            let key = String::from_utf8_lossy(&kv.key).into_owned();
            let alarm = format!("clustermesh/shared/{}", key.trim_start_matches(&prefix));
            let done = apply(&directory, key.trim_start_matches(&prefix), &kv);
            match &done {
                Err(ApplyError::Write(_)) => drop(unwritten.insert(kv.key.clone(), kv)),
                _ => drop(unwritten.remove(&kv.key)),
            }
            match done {
                Ok(()) => drop(alarms.delete(&alarm.into())),
                Err(why) => {
                    let message = format!("cannot apply {key} from the cluster's store: {why}");
                    tracing::warn!("{message}");
                    alarms.upsert(Alarm::new(alarm, message));
                }
            }
        }
    }
}

fn put(event: Event) -> Option<KeyValue> {
    match event {
        Event::Created(kv) | Event::Modified(kv) => Some(kv),
        _ => None,
    }
}

/// Why a host's files do not match the store; they are left as they were.
#[derive(Debug, thiserror::Error)]
enum ApplyError {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Write(String),
}

fn apply(directory: &Path, name: &str, kv: &KeyValue) -> Result<(), ApplyError> {
    let name = ClusterName::try_new(name).map_err(|error| ApplyError::Invalid(error.to_string()))?;
    if kv.value.len() > MAX_BYTES {
        let why = format!("it has {} bytes, and at most {MAX_BYTES} are read", kv.value.len());
        return Err(ApplyError::Invalid(why));
    }
    let done = if kv.value.is_empty() {
        uninstall(directory, &name)
    } else {
        // What serde says may quote the value, which has a private key.
        let shared: SharedRemote = serde_json::from_slice(&kv.value)
            .map_err(|error| ApplyError::Invalid(format!("line {} is invalid", error.line())))?;
        shared.check().map_err(ApplyError::Invalid)?;
        shared.install(directory, &name)
    };
    let failed = |error| format!("change the files of cluster {name} in {}: {error}", directory.display());
    done.map_err(|error| ApplyError::Write(failed(error)))
}

/// Where the certificates for a cluster are.
fn folder(directory: &Path, name: &ClusterName) -> PathBuf {
    directory.join(format!("{name}.pki"))
}

/// Puts a file in place at once and whole; one that says the same already is left alone, for it means a new connection.
fn write(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    if fs::read(path).is_ok_and(|there| there == text.as_bytes()) {
        return Ok(());
    }
    atomic_file::write(path, text, mode)
}

#[cfg(test)]
mod tests;
