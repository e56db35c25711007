//! What must come of a variant, and the outputs in which that is looked up.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use regex::{RegexBuilder, escape};

use super::remote::Remote;
use super::scene::Scene;

/// Something that an operator can read.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Page {
    /// `causeway status --verbose`, and the table `rejected`.
    AgentStatus,
    AgentMetrics,
    /// What the agent uses: its tables of nodes, addresses, identities and services.
    AgentTables,
    Kernel,
    /// `kvstoremesh-dbg status --verbose`
    MirrorStatus,
    MirrorMetrics,
    /// The keys and values in the API server's store.
    Mirrored,
    ApiStatus,
    /// Those of the API server's store.
    StoreMetrics,
    /// Those of the agent and of the API server.
    Logs,
    /// The value of a key in the store of east.
    Key(String),
}

/// Pages as of one moment: each is read once.
pub(super) struct Pages<'s> {
    pub(super) scene: &'s Scene,
    read: BTreeMap<Page, String>,
}

type Check = Box<dyn Fn(&mut Pages<'_>) -> Result<()>>;

/// A variant needs a check of each kind.
#[derive(Default)]
pub(super) struct Checks {
    status: Vec<Check>,
    metrics: Vec<Check>,
    contained: Vec<Check>,
}

// === impl Pages ===

impl<'s> Pages<'s> {
    pub(super) fn new(scene: &'s Scene) -> Self {
        Self { scene, read: BTreeMap::new() }
    }

    pub(super) fn get(&mut self, page: &Page) -> Result<&str> {
        if !self.read.contains_key(page) {
            self.read.insert(page.clone(), self.scene.read(page)?);
        }
        Ok(&self.read[page])
    }

    /// The sum of the series whose lines match.
    pub(super) fn sum(&mut self, page: &Page, series: &str) -> Result<f64> {
        let regex = RegexBuilder::new(&format!("^{series}.* ([0-9.]+)$")).multi_line(true).build()?;
        regex.captures_iter(self.get(page)?).map(|found| Ok(found[1].parse::<f64>()?)).sum()
    }
}

// === impl Checks ===

impl Checks {
    /// The page of a status matches.
    pub(super) fn status(mut self, page: Page, regex: String) -> Self {
        self.status.push(matches(page, regex, true));
        self
    }

    /// The series that match have at least this sum.
    pub(super) fn metric(mut self, page: Page, series: String, least: f64) -> Self {
        self.metrics.push(Box::new(move |pages| {
            let sum = pages.sum(&page, &series)?;
            ensure!(sum >= least, "{page:?}: {series} is {sum}, not {least}");
            Ok(())
        }));
        self
    }

    /// The metrics name an alarm.
    pub(super) fn alarm(self, page: Page, name: &str) -> Self {
        self.metric(page, format!("causeway_mesh_alarm\\{{name=\"{}\"", escape(name)), 1.0)
    }

    /// The metrics say that a cluster is not ready.
    pub(super) fn not_ready(mut self, page: Page, cluster: &str) -> Self {
        self.metrics.push(matches(page, format!("_readiness_status.*target_cluster=\"{cluster}\". 0$"), true));
        self
    }

    pub(super) fn has(mut self, page: Page, regex: String) -> Self {
        self.contained.push(matches(page, regex, true));
        self
    }

    pub(super) fn lacks(mut self, page: Page, regex: String) -> Self {
        self.contained.push(matches(page, regex, false));
        self
    }

    pub(super) fn holds(mut self, check: impl Fn(&mut Pages<'_>) -> Result<()> + 'static) -> Self {
        self.contained.push(Box::new(check));
        self
    }

    /// The cluster's honest pod is in the kernel and in the mirror.
    pub(super) fn keeps(self, remote: &Remote) -> Self {
        self.has(Page::Kernel, remote.honest()).has(Page::Mirrored, remote.honest())
    }

    /// Nothing of the cluster is used.
    pub(super) fn ignores(self, remote: &Remote) -> Self {
        self.lacks(Page::Kernel, remote.honest()).lacks(Page::Mirrored, remote.honest())
    }

    pub(super) fn complete(self) -> Result<Self> {
        ensure!(
            [&self.status, &self.metrics, &self.contained].iter().all(|kind| !kind.is_empty()),
            "a kind of check is missing"
        );
        Ok(self)
    }

    pub(super) fn verify(&self, pages: &mut Pages<'_>) -> Result<()> {
        for (kind, checks) in [("status", &self.status), ("metrics", &self.metrics), ("containment", &self.contained)] {
            checks.iter().try_for_each(|check| check(pages)).context(kind)?;
        }
        Ok(())
    }
}

// === impl Remote ===

impl Remote {
    /// Matches the address of its honest pod.
    pub(super) fn honest(&self) -> String {
        format!("{}[^0-9]", escape(&self.pod(10)))
    }
}

fn matches(page: Page, regex: String, wanted: bool) -> Check {
    let compiled = RegexBuilder::new(&regex).multi_line(true).build();
    Box::new(move |pages| {
        let text = pages.get(&page)?;
        match compiled.as_ref().map_err(Clone::clone)?.find(text) {
            Some(found) => ensure!(wanted, "{page:?} has {:?}", found.as_str()),
            None => {
                // The lines that have the first word of what is missing.
                let word = regex.split(|c: char| !c.is_alphanumeric() && c != '-').find(|word| word.len() > 3);
                let near = text.lines().filter(|line| word.is_some_and(|word| line.contains(word))).take(8);
                ensure!(!wanted, "{page:?} lacks {regex}; it has {:#?}", near.collect::<Vec<_>>());
            }
        }
        Ok(())
    })
}
