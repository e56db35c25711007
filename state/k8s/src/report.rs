//! Reports findings of a directory as alarms and refused policies.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use statedb::{Row, Writer};
use tables::{Alarm, RefusedPolicy};

use crate::finding::{Finding, FindingKind};

/// Maximum number of files in an alarm.
const MAX_NAMED: usize = 3;

/// An alarm of this many bytes takes no further findings. One line of JSON may have thousands.
const MAX_JOINED: usize = 1500;
const MORE: &str = "; and more";

/// The current reports, by file.
pub(crate) struct Report {
    alarms: Writer<Alarm>,
    policies: Writer<RefusedPolicy>,
    reports: BTreeMap<Arc<str>, FileReport>,
}

#[derive(Default)]
struct FileReport {
    alarms: BTreeMap<Arc<str>, Alarm>,
    policies: BTreeMap<<RefusedPolicy as Row>::Key, RefusedPolicy>,
}

// === impl Report ===

impl Report {
    pub(crate) fn new(alarms: Writer<Alarm>, policies: Writer<RefusedPolicy>) -> Self {
        Self { alarms, policies, reports: BTreeMap::new() }
    }

    /// Replaces the reports of a file.
    pub(crate) fn file(&mut self, name: &Arc<str>, findings: &[Finding]) {
        let mut now = FileReport::default();
        // The agent reports policies that are in force in part, together with their pods.
        for finding in findings.iter().filter(|finding| finding.kind != FindingKind::Unsupported) {
            if let Some(policy) = finding.refused_policy(name) {
                now.policies.insert(policy.key(), policy);
                continue;
            }
            let alarm = finding.alarm(name);
            now.alarms.entry(Arc::clone(&alarm.name)).and_modify(|known| join(known, &alarm)).or_insert(alarm);
        }
        self.tell(name, now);
    }

    /// Reports whether the directory can be read.
    pub(crate) fn directory(&mut self, path: &Path, error: Option<&io::Error>) {
        let name: Arc<str> = format!("k8s/{}", path.display()).into();
        let alarm = error.map(|error| {
            let message =
                format!("read manifest directory {}: {error}; nothing changes until it can be read", path.display());
            Alarm::new(Arc::clone(&name), message)
        });
        self.tell(
            &name.clone(),
            FileReport {
                alarms: alarm.into_iter().map(|alarm| (Arc::clone(&name), alarm)).collect(),
                ..FileReport::default()
            },
        );
    }

    /// Reports whether objects of a kind can be read from the API server.
    pub(crate) fn api_server(&mut self, kind: &str, message: Option<String>) {
        let name: Arc<str> = format!("k8s/api-server/{kind}").into();
        let alarm = |message| {
            let alarm = Alarm::new(Arc::clone(&name), message).with_cause("objects cannot be read from the API server");
            (Arc::clone(&name), alarm)
        };
        let alarms = message.map(alarm).into_iter().collect();
        self.tell(&name.clone(), FileReport { alarms, ..FileReport::default() });
    }

    /// Reports applied objects that the store lacks.
    pub(crate) fn applied(&mut self, alarms: impl Iterator<Item = Alarm>) {
        let alarms = alarms.map(|alarm| (Arc::clone(&alarm.name), alarm)).collect();
        self.tell(&"applied".into(), FileReport { alarms, ..FileReport::default() });
    }

    /// Reports subdirectories that cannot be read.
    pub(crate) fn closed(&mut self, folders: &BTreeMap<Arc<str>, String>) {
        let alarm = |(folder, why): (&Arc<str>, &String)| {
            let message = format!("the folder cannot be read: {why}; what its files said stays in force");
            let alarm = Alarm::new(format!("k8s/{folder}/"), message).with_cause("a folder cannot be read");
            (Arc::clone(&alarm.name), alarm)
        };
        self.tell(
            &"folders".into(),
            FileReport { alarms: folders.iter().map(alarm).collect(), ..FileReport::default() },
        );
    }

    /// Reports files with objects that are ignored because of their extension.
    pub(crate) fn left_out<'a>(&mut self, names: impl Iterator<Item = &'a str>) {
        let names: Vec<&str> = names.collect();
        let mut alarms = BTreeMap::new();
        if !names.is_empty() {
            let more =
                if names.len() > MAX_NAMED { format!(" and {} more", names.len() - MAX_NAMED) } else { String::new() };
            let named = names[..names.len().min(MAX_NAMED)].join(", ");
            let message = format!("{named}{more}: not read, for only names that end in .yaml, .yml or .json are");
            let alarm = Alarm::notice("k8s/left-out", message);
            alarms.insert(Arc::clone(&alarm.name), alarm);
        }
        self.tell(&"left out".into(), FileReport { alarms, ..FileReport::default() });
    }

    fn tell(&mut self, about: &Arc<str>, now: FileReport) {
        let before = self.reports.remove(about).unwrap_or_default();
        for (name, alarm) in &now.alarms {
            if before.alarms.get(name) != Some(alarm) {
                tracing::warn!("{name}: {}", alarm.message);
                self.alarms.upsert(alarm.clone());
            }
        }
        for (key, policy) in &now.policies {
            if before.policies.get(key) != Some(policy) {
                tracing::warn!("manifest refused: {} {}: {}", policy.kind, policy.resource, policy.reason);
                self.policies.upsert(policy.clone());
            }
        }
        for name in before.alarms.keys().filter(|name| !now.alarms.contains_key(*name)) {
            self.alarms.delete(name);
        }
        for key in before.policies.keys().filter(|key| !now.policies.contains_key(*key)) {
            self.policies.delete(key);
        }
        if !now.alarms.is_empty() || !now.policies.is_empty() {
            self.reports.insert(Arc::clone(about), now);
        }
    }
}

/// Findings of the same line share an alarm.
fn join(known: &mut Alarm, other: &Alarm) {
    if known.message.len() < MAX_JOINED {
        known.message = format!("{}; {}", known.message, other.message).into();
    } else if !known.message.ends_with(MORE) {
        known.message = format!("{}{MORE}", known.message).into();
    }
    known.degrades |= other.degrades;
}
