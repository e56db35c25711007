//! Merges the examinations of all nodes: a row for each pair of clusters, and each finding once.

use std::collections::{BTreeMap, BTreeSet};

use api::{Examination, Finding, Layer, Severity};
use cli_support::output::{Tone, columns, paint, visible, width};
use serde::Serialize;

use super::manifests;

/// Nodes that the text names for one finding, and findings that it shows. JSON has all.
const NAMED: usize = 5;
const SHOWN: usize = 50;

#[derive(Debug, Serialize)]
pub(super) struct Diagnosis {
    /// Number of nodes that were asked, and of their probes of other nodes.
    nodes: usize,
    probes: usize,
    pub(super) errors: usize,
    warnings: usize,
    pairs: Vec<Pair>,
    findings: Vec<Shared>,
}

/// How the nodes of one cluster see another, or their own.
#[derive(Debug, Serialize)]
struct Pair {
    from: String,
    to: String,
    /// The layers with errors, each with the number of nodes that found one.
    failing: BTreeMap<Layer, usize>,
}

/// A finding with the nodes that made it.
#[derive(Debug, Serialize)]
struct Shared {
    from: String,
    #[serde(flatten)]
    finding: Finding,
    nodes: Vec<String>,
}

impl Diagnosis {
    pub(super) fn of(examinations: &[Examination]) -> Self {
        let mut pairs: BTreeMap<(&str, String), BTreeMap<Layer, BTreeSet<&str>>> = BTreeMap::new();
        let mut remotes: BTreeMap<&str, BTreeSet<&String>> = BTreeMap::new();
        for Examination { cluster, remotes: own, .. } in examinations {
            remotes.entry(cluster).or_default().extend(own);
        }
        for (from, remotes) in &remotes {
            let all = remotes.iter().map(|name| name.as_str()).chain([*from]);
            pairs.extend(all.map(|to| ((*from, to.to_owned()), BTreeMap::new())));
        }
        let common = manifests::most_common(examinations);
        let mut shared: BTreeMap<(Finding, &str), Vec<String>> = BTreeMap::new();
        for examination in examinations {
            let Examination { cluster, node, .. } = examination;
            let differs = common.get(cluster.as_str()).and_then(|other| manifests::difference(examination, other));
            let compared = lacking(examination, &remotes[cluster.as_str()]).into_iter().chain(differs);
            for finding in examination.findings.iter().cloned().chain(compared) {
                if finding.severity == Severity::Error {
                    pairs
                        .entry((cluster, finding.to.clone()))
                        .or_default()
                        .entry(finding.layer)
                        .or_default()
                        .insert(node);
                }
                shared.entry((finding, cluster)).or_default().push(node.clone());
            }
        }
        let errors = shared.keys().filter(|(finding, _)| finding.severity == Severity::Error).count();
        let pair = |((from, to), layers): ((&str, String), BTreeMap<Layer, BTreeSet<&str>>)| Pair {
            from: from.to_owned(),
            to,
            failing: layers.iter().map(|(layer, nodes)| (*layer, nodes.len())).collect(),
        };
        Self {
            nodes: examinations.len(),
            probes: examinations.iter().map(|examination| examination.probed).fold(0, usize::saturating_add),
            errors,
            warnings: shared.len() - errors,
            pairs: pairs.into_iter().map(pair).collect(),
            findings: shared
                .into_iter()
                .map(|((finding, from), nodes)| Shared { from: from.to_owned(), finding, nodes })
                .collect(),
        }
    }

    pub(super) fn text(&self) -> String {
        let row = |pair: &Pair| {
            let layers = pair.failing.iter().map(|(layer, nodes)| format!("{layer} ({nodes})"));
            let layers = if pair.failing.is_empty() { "-".to_owned() } else { layers.collect::<Vec<_>>().join(", ") };
            vec![pair.from.clone(), pair.to.clone(), layers]
        };
        let mut text = columns(&["FROM", "TO", "FAILS AT (NODES)"], self.pairs.iter().map(row), width()) + "\n";
        for Shared { from, finding, nodes } in self.findings.iter().take(SHOWN) {
            let mark = match finding.severity {
                Severity::Error => paint(Tone::Bad, "error"),
                Severity::Warning => paint(Tone::Doubtful, "warning"),
            };
            let more = if nodes.len() > NAMED { format!(" and {} more", nodes.len() - NAMED) } else { String::new() };
            let nodes = nodes[..nodes.len().min(NAMED)].join(", ");
            let Finding { layer, to, message, fix, .. } = finding;
            // Texts come from other machines. A line end in one could forge a fix.
            let [head, message, fix] = [&format!("{layer}: {from} -> {to}, on {nodes}{more}"), message, fix]
                .map(|text| visible(&text.replace('\n', " ")));
            text += &format!("{mark}: {head}\n    {message}\n    fix: {fix}\n\n");
        }
        if self.findings.len() > SHOWN {
            text += &format!("and {} more findings: causeway doctor -o json\n", self.findings.len() - SHOWN);
        }
        let Self { nodes, probes, errors, warnings, .. } = self;
        text + &format!("nodes asked: {nodes}, paths probed: {probes}, errors: {errors}, warnings: {warnings}\n")
    }
}

/// The remote clusters that other nodes of its cluster read, and this one does not.
fn lacking(examination: &Examination, remotes: &BTreeSet<&String>) -> Vec<Finding> {
    let is_silent = |finding: &Finding| (finding.layer, finding.severity) == (Layer::Agent, Severity::Error);
    if examination.findings.iter().any(is_silent) || examination.remotes.len() == remotes.len() {
        return Vec::new();
    }
    let finding = |name: &&String| {
        let fix = "causeway clustermesh connect FILE    # or copy the client file from another node";
        super::error(
            Layer::ClientFile,
            name,
            "other nodes have a client file for this cluster, and these have none",
            fix,
        )
    };
    remotes.iter().filter(|name| !examination.remotes.contains(name)).map(finding).collect()
}

#[cfg(test)]
mod tests;
