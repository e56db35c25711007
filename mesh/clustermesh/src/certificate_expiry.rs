//! Watches when the certificates of a process expire: a metric for each, and an alarm 30, 7 and 1 days ahead.
//!
//! A file that cannot be read is left out. Whoever uses it reports that.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use certificates::Details;
use kvstore::EtcdConfig;
use prometheus::{GaugeVec, Opts, Registry};
use runtime::Tasks;
use statedb::{Upsert, Writer};
use tables::Alarm;

const DAY: Duration = Duration::from_secs(86_400);

/// The time between two looks at the files.
const LOOK: Duration = Duration::from_secs(20);

/// On a server of plain hosts, these lie beside the client's certificate. The store has no alarms that `status` would show.
const OF_MEMBER: [&str; 3] = ["member.crt", "member-client.crt", "members-ca.crt"];

/// Where the certificates of a process are.
#[derive(Debug, Clone, Default)]
pub struct CertificateFiles {
    /// Files with certificates or authorities.
    pub files: Vec<PathBuf>,
    /// A directory of client files, which name more of them.
    remotes: Option<PathBuf>,
}

/// Says how soon a certificate expires, if that is within 30 days. The text changes only at 7 days, 1 day and the end.
pub fn expiry_warning(not_after: SystemTime, now: SystemTime) -> Option<&'static str> {
    let Ok(left) = not_after.duration_since(now) else { return Some("has expired") };
    let stages = [(1, "expires within a day"), (7, "expires within 7 days"), (30, "expires within 30 days")];
    stages.into_iter().find(|(days, _)| left <= *days * DAY).map(|(_, text)| text)
}

// === impl CertificateFiles ===

impl CertificateFiles {
    /// Those for the cluster's own store.
    pub fn of_store(store: &kvstore::Options) -> Self {
        let mut files = store.etcd_config().map(Self::of_client).unwrap_or_default();
        files.extend(files.first().map(|file| OF_MEMBER.map(|name| file.with_file_name(name))).into_iter().flatten());
        Self { files, remotes: None }
    }

    /// The files that a client configuration names.
    pub fn of_client(config: EtcdConfig) -> Vec<PathBuf> {
        [config.cert_file, config.trusted_ca_file.or(config.ca_file)].into_iter().flatten().collect()
    }

    /// Adds those for the remote clusters of a directory.
    #[must_use]
    pub fn with_remotes(self, remotes: Option<PathBuf>) -> Self {
        Self { remotes, ..self }
    }

    /// All files, as the client files name them now.
    pub fn paths(&self) -> BTreeSet<PathBuf> {
        let clients = self.remotes.iter().flat_map(|directory| crate::client_files(directory).unwrap_or_default());
        let named = clients.filter_map(|(_, path)| kvstore::load_config(&path).ok()).flat_map(Self::of_client);
        self.files.iter().cloned().chain(named).collect()
    }

    /// Starts the task that watches them.
    ///
    /// # Panics
    ///
    /// When it is called twice for a registry.
    pub fn watch(self, tasks: &Tasks, registry: &Registry, alarms: Writer<Alarm>) {
        let opts = Opts::new("causeway_certificate_expires_timestamp_seconds", "When a certificate in use expires.");
        let gauge = GaugeVec::new(opts, &["file", "subject"]);
        let gauge = runtime::metrics::register(registry, gauge.expect("name and labels are constants"));
        tasks.spawn("certificate-expiry", async move {
            let mut known = BTreeSet::new();
            loop {
                let files = self.clone();
                let found = tokio::task::spawn_blocking(move || files.read(runtime::wall())).await.unwrap_or_default();
                publish(&found, &mut known, &gauge, &alarms, runtime::wall());
                runtime::sleep(LOOK).await;
            }
        });
    }

    /// The certificates that count, each with its file. Of those with one subject, it is the one that lasts longest.
    fn read(&self, now: SystemTime) -> Vec<(String, Details)> {
        let of_file = |path: PathBuf| {
            let mut all = certificates::details(&path).unwrap_or_default();
            // An authority that has expired is left out of its file's trust, and harmless while another one is valid.
            if all.iter().all(|one| one.is_authority) && all.iter().any(|one| one.not_after > now) {
                all.retain(|one| one.not_after > now);
            }
            all.sort_by(|a, b| (&a.subject, b.not_after).cmp(&(&b.subject, a.not_after)));
            all.dedup_by(|a, b| a.subject == b.subject);
            all.into_iter().map(move |one| (path.display().to_string(), one))
        };
        self.paths().into_iter().flat_map(of_file).collect()
    }
}

/// Makes metric and alarms equal to what was found. `known` has the labels of the last call.
fn publish(
    found: &[(String, Details)],
    known: &mut BTreeSet<[String; 2]>,
    gauge: &GaugeVec,
    alarms: &Writer<Alarm>,
    now: SystemTime,
) {
    let alarm = |[file, subject]: &[String; 2]| format!("certificate/{file}/{subject}");
    let mut gone = std::mem::take(known);
    for (file, Details { subject, not_after, .. }) in found {
        let labels = [file.clone(), subject.clone()];
        gauge.with_label_values(&labels).set(not_after.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64());
        if let Some(warning) = expiry_warning(*not_after, now) {
            let message = format!("certificate {file} ({subject}) {warning}: see `causeway certificates show`");
            // Open connections go on, and a restart would end them.
            if alarms.upsert(Alarm::notice(alarm(&labels), message.as_str())) != Upsert::Unchanged {
                tracing::warn!("{message}");
            }
        } else {
            alarms.delete(&alarm(&labels).into());
        }
        gone.remove(&labels);
        known.insert(labels);
    }
    for labels in gone {
        gauge.remove_label_values(&labels).ok();
        alarms.delete(&alarm(&labels).into());
    }
}

#[cfg(test)]
mod tests {
    use certificates::Purpose;
    use certificates::authority::Authority;
    use prometheus::core::Collector;

    use super::*;

    #[test]
    fn the_certificate_of_a_server_s_member_is_watched() {
        let folder = tempfile::tempdir().unwrap();
        let (client, member) = (folder.path().join("client.yaml"), folder.path().join("member.crt"));
        let ca = folder.path().join("ca.crt");
        let authority = Authority::create("a").unwrap().0;
        std::fs::write(&ca, authority.certificate()).unwrap();
        std::fs::write(&client, format!("endpoints: [https://192.0.2.1:1]\ntrusted-ca-file: {}", ca.display()))
            .unwrap();
        std::fs::write(&member, authority.issue("a1", &[], Purpose::Server).unwrap().certificate).unwrap();
        let options = kvstore::Options::parse(&format!("etcd.config={}", client.display())).unwrap();
        let found = CertificateFiles::of_store(&options).read(runtime::wall());
        assert_eq!(Vec::from_iter(found.iter().map(|(file, _)| PathBuf::from(file))), [ca, member]);
    }

    #[test]
    fn the_alarm_for_a_remote_cluster_s_certificate_grows_and_ends_with_its_file() {
        let folder = tempfile::tempdir().unwrap();
        let authority = Authority::create("west").unwrap().0.valid_for(40 * DAY);
        let made = authority.issue("remote-east", &[], Purpose::Client).unwrap();
        let (endpoints, authority) = (vec!["https://192.0.2.1:1".to_owned()], authority.certificate().to_owned());
        let remote = crate::SharedRemote { endpoints, authority, certificate: made.certificate, key: made.key };
        remote.install(folder.path(), &"west".parse().unwrap()).unwrap();
        let files = CertificateFiles::default().with_remotes(Some(folder.path().into()));
        let gauge = GaugeVec::new(Opts::new("g", "g"), &["file", "subject"]).unwrap();
        let ((alarms, reader), mut known) = (statedb::table::<Alarm>(), BTreeSet::new());
        let mut after = |days: u32| {
            let now = runtime::wall() + days * DAY;
            publish(&files.read(now), &mut known, &gauge, &alarms, now);
            reader.snapshot().iter().map(|alarm| alarm.message.to_string()).collect::<String>()
        };
        assert_eq!(after(9), "");
        for (days, text) in [(11, "within 30 days"), (34, "within 7 days"), (39, "within a day"), (41, "has expired")] {
            let alarm = after(days);
            assert!(alarm.contains("client.crt (CN=remote-east)") && alarm.contains(text), "{days}: {alarm}");
        }
        assert_eq!(gauge.collect()[0].get_metric().len(), 2);
        crate::uninstall(folder.path(), &"west".parse().unwrap()).unwrap();
        assert_eq!((after(41).as_str(), gauge.collect()[0].get_metric().len()), ("", 0));
    }
}
