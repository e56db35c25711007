//! What the API server of a cluster on plain hosts does for its certificates and users, without being asked.
//!
//! Whatever fails is tried again, and shown as an alarm meanwhile. A certificate that works is never given up.

mod fetch;
mod renew;
mod revocations;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use certificates::Details;
use kvstore::Backend;
use model::ClusterName;
use runtime::Tasks;
use statedb::{Upsert, Writer};
use tables::Alarm;

use crate::pki::read_pair;
use crate::{Pki, write_pair};

/// The longest time between two looks at a certificate. A rotation reaches other clusters in it.
const LOOK: Duration = Duration::from_secs(60);

/// What the tasks work with.
#[derive(Clone)]
pub struct Upkeep {
    /// The files of this host.
    pub pki: Pki,
    /// The name of this cluster.
    pub own: ClusterName,
    /// Its store, from which agents learn how to read other clusters.
    pub store: Arc<dyn Backend>,
    /// The URL at which other clusters read this API server.
    pub url: String,
    /// Where failures are shown.
    pub alarms: Writer<Alarm>,
}

// === impl Upkeep ===

impl Upkeep {
    /// Starts the tasks. `server` are the files of the API server's certificate and key.
    pub fn start(self, tasks: &Tasks, server: (PathBuf, PathBuf)) {
        tasks.spawn("fetch-certificates", self.clone().fetch_certificates());
        tasks.spawn("renew-client-certificates", self.clone().renew_client_certificates());
        tasks.spawn("revocations", self.clone().follow_revocations());
        tasks.spawn("renew-server-certificate", async move {
            loop {
                let pause = self.report("renewal/server", self.pki.renew_server_certificate(&server));
                runtime::sleep(pause.unwrap_or(LOOK)).await;
            }
        });
    }

    /// Raises or ends the alarm of a subject.
    fn report<T>(&self, subject: &str, result: Result<T>) -> Option<T> {
        let name = format!("peering/{subject}");
        match &result {
            Ok(_) => drop(self.alarms.delete(&name.into())),
            Err(error) => {
                if self.alarms.upsert(Alarm::notice(name, format!("{error:#}"))) != Upsert::Unchanged {
                    tracing::warn!("{error:#}");
                }
            }
        }
        result.ok()
    }
}

impl Pki {
    /// Replaces the API server's certificate if half of its validity has passed, or it is not valid yet. One of a foreign
    /// authority is left alone. Returns when to look again.
    ///
    /// # Errors
    ///
    /// When a file cannot be read or written.
    pub fn renew_server_certificate(&self, files: &(PathBuf, PathBuf)) -> Result<Duration> {
        self.renew_server_certificate_at(runtime::wall(), files)
    }

    fn renew_server_certificate_at(&self, now: SystemTime, files: &(PathBuf, PathBuf)) -> Result<Duration> {
        let _turn = self.lock()?;
        let (authority, present) = (self.server_authority()?, read_pair(files)?.certificate);
        let Some(details) = Details::first(&present) else { return Ok(LOOK) };
        let is_ours = Details::all(authority.certificate()).iter().any(|one| details.is_signed_by(one));
        if is_ours && (details.is_due_or_early(now) || !authority.has_issued(&present)) {
            write_pair(files, &authority.renew(&present)?)?;
            tracing::info!(file = %files.0.display(), "renewed the API server's certificate");
        }
        Ok(pause_for(&details))
    }
}

/// The time between two looks at a certificate: several of them fall into the second half of its validity.
fn pause_for(certificate: &Details) -> Duration {
    (certificate.validity() / 10).clamp(Duration::from_secs(1), LOOK)
}

#[cfg(test)]
mod tests {
    use certificates::Purpose;
    use certificates::authority::Authority;

    use super::*;

    /// Regression: one that had been issued while the clock was years ahead stayed.
    #[test]
    fn a_certificate_that_is_not_valid_yet_is_renewed() {
        let folder = tempfile::tempdir().unwrap();
        let pki = Pki { directory: folder.path().to_owned(), users: folder.path().join("users") };
        let (authority, made) = Authority::create("ca").unwrap();
        write_pair(&pki.pair("ca"), &made).unwrap();
        let files = pki.pair("server");
        let issued = authority.issue("server", &[], Purpose::Server).unwrap();
        write_pair(&files, &issued).unwrap();
        let is_kept_at = |now| {
            pki.renew_server_certificate_at(now, &files).unwrap();
            read_pair(&files).unwrap().certificate == issued.certificate
        };
        assert!(is_kept_at(runtime::wall()));
        assert!(!is_kept_at(SystemTime::UNIX_EPOCH));
    }
}
