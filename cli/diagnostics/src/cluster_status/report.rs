//! The status of a cluster, as text that fits on a screen.

use cli_support::abridge::{REASON, first, shorten};
use cli_support::output::{Tone, paint, visible};
use serde::Serialize;

use super::placer::PLACER;
use super::workload::{Messages, Workload};

/// The parts of an installation: a title, the name of the workload, and what its absence means.
const PARTS: [(&str, &str, Option<&str>); 4] = [
    ("Causeway", "causeway", None),
    ("Operator", "causeway-operator", None),
    ("Store", "causeway-store", Some("an etcd of yours")),
    ("ClusterMesh", "clustermesh-apiserver", Some("disabled")),
];

/// Messages of each kind that are shown without `--verbose`.
const SHOWN: usize = 8;

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Report {
    workloads: Vec<Workload>,
    /// Workloads that every installation needs, and this one lacks.
    missing: Vec<&'static str>,
    helm_chart_version: Option<String>,
    /// `None` if they cannot be counted.
    pub(super) pods: Option<Pods>,
}

/// The running pods that do not use the network of their node.
#[derive(Serialize)]
pub(super) struct Pods {
    pub(super) all: usize,
    pub(super) managed: usize,
}

// === impl Report ===

impl Report {
    pub(super) fn new(workloads: Vec<Workload>, helm_chart_version: Option<String>) -> Self {
        let needed = PARTS.iter().filter(|(.., absent)| absent.is_none()).map(|(_, name, _)| *name);
        let missing = needed.filter(|name| workloads.iter().all(|it| it.name != *name)).collect();
        Self { workloads, missing, helm_chart_version, pods: None }
    }

    pub fn first_problem(&self, ignore_warnings: bool) -> Option<String> {
        let warnings = if ignore_warnings { Vec::new() } else { self.lines(|it| &it.warnings, false) };
        self.errors(false).into_iter().chain(warnings).next()
    }

    pub fn text(&self, verbose: bool) -> String {
        let mut text = String::new();
        for (title, name, absent) in PARTS {
            let state = match (self.workloads.iter().find(|it| it.name == name), absent) {
                (Some(workload), _) => state(workload),
                (None, Some(meaning)) => meaning.to_owned(),
                (None, None) => paint(Tone::Bad, "missing"),
            };
            text += &format!("{:<20}{state}\n", format!("{title}:"));
        }
        text += "\n";
        for Workload { kind, name, desired, ready, available, .. } in &self.workloads {
            text += &format!(
                "{kind:<20}{name:<24}Desired: {desired}, Ready: {ready}/{desired}, Available: {available}/{desired}\n"
            );
        }
        text +=
            &self.counts("Containers:", |it| it.phases.iter().map(|(key, count)| format!("{key}: {count}")).collect());
        if let Some(Pods { all, managed }) = &self.pods {
            text += &format!("{:<20}{managed}/{all} managed by Causeway\n", "Cluster Pods:");
        }
        if let Some(version) = &self.helm_chart_version {
            text += &format!("{:<20}{}\n", "Helm chart version:", visible(version));
        }
        text += &self
            .counts("Image versions:", |it| it.images.iter().map(|(key, count)| format!("{key}: {count}")).collect());
        for (title, lines) in [
            ("Errors", self.errors(verbose)),
            ("Warnings", self.lines(|it| &it.warnings, verbose)),
            ("Notices", self.lines(|it| &it.notices, verbose)),
        ] {
            if !lines.is_empty() {
                let limit = if verbose { usize::MAX } else { SHOWN };
                text += &format!("{title}:\n{}", first(lines, limit, &title.to_lowercase(), "--verbose"));
            }
        }
        text
    }

    fn counts(&self, mut title: &str, of: impl Fn(&Workload) -> Vec<String>) -> String {
        let with_pods = self.workloads.iter().filter(|it| !it.phases.is_empty());
        with_pods
            .map(|it| format!("{:<20}{:<24}{}\n", std::mem::take(&mut title), it.name, visible(&of(it).join(", "))))
            .collect()
    }

    fn errors(&self, verbose: bool) -> Vec<String> {
        let missing =
            self.missing.iter().map(|name| format!("{name}: it does not exist; `causeway upgrade` restores it"));
        missing.chain(self.lines(|it| &it.errors, verbose)).collect()
    }

    /// Pods with the same message share a line. The placer's comes first and whole: it is the cause of many, and may announce a loss.
    fn lines(&self, of: fn(&Workload) -> &Messages, verbose: bool) -> Vec<String> {
        let line = |(message, places): (&String, &Vec<String>)| {
            let (message, more) = (visible(message), places.len() - 1);
            match verbose {
                true => format!("{}: {message}", places.join(", ")),
                false if places[0] == PLACER => format!("{PLACER}: {message}"),
                false if more == 0 => format!("{}: {}", places[0], shorten(&message, REASON)),
                false => format!("{} and {more} more: {}", places[0], shorten(&message, REASON)),
            }
        };
        let mut messages: Vec<_> = self.workloads.iter().flat_map(|workload| &of(workload).0).collect();
        messages.sort_by_key(|(_, places)| places[0] != PLACER);
        messages.into_iter().map(line).collect()
    }
}

fn state(workload: &Workload) -> String {
    let count = |messages: &Messages| messages.0.values().map(Vec::len).sum::<usize>();
    let counted = |count: usize, what: &str| format!("{count} {what}{}", if count == 1 { "" } else { "s" });
    match (count(&workload.errors), count(&workload.warnings)) {
        (0, 0) => paint(Tone::Good, "OK"),
        (0, warnings) => paint(Tone::Doubtful, &counted(warnings, "warning")),
        (errors, _) => paint(Tone::Bad, &counted(errors, "error")),
    }
}

#[cfg(test)]
mod tests;
