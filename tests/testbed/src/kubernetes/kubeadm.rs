//! `testbed kubeadm`, which `cargo xtask test --e2e` runs: clusters as users make them, and Kubernetes' own network tests.
//!
//! ```text
//!   router, where kubectl, Helm and the tests run ── a network that drops foreign sources ─┬─ east-1: control plane
//!                                                                                          └─ east-2, east-3
//! ```
//! For each variant a new cluster is made. Results are kept for as long as image, chart and tests stay the same, so a run
//! that was interrupted goes on where it was.

mod cluster;
mod config;
mod e2e;
mod mesh;
mod proofs;
mod results;
mod variant;

use std::fs;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use self::cluster::Cluster;
use self::results::Results;
use self::variant::{VARIANTS, Variant};
use super::command::{end, remove};
use crate::command::print::print_line;
use crate::command::{folder, machine, signals};
use crate::{Ledger, Network, Plan, StoreKind};

/// What the user chooses.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Only these variants
    #[arg(long, value_delimiter = ',', value_parser = VARIANTS.map(|variant| variant.name))]
    variant: Vec<String>,
    /// Also run the tests that are not [Conformance]
    #[arg(long)]
    long: bool,
    /// Only tests whose name contains this
    #[arg(long)]
    filter: Option<String>,
    /// Leave the cluster running; the next run of the same variant uses it
    #[arg(long)]
    keep: bool,
    /// Remove what an earlier run left
    #[arg(long, conflicts_with = "keep")]
    down: bool,
    /// Directory for its files
    #[arg(long)]
    dir: PathBuf,
}

/// Runs the variants. To be called before any other thread is started: it blocks signals.
pub fn run(options: &Options) -> Result<()> {
    machine::check(StoreKind::Embedded)?;
    let dir = folder::open(Some(&options.dir))?;
    let is_in_use = Ledger::open(&dir.join("ledger.json"))?.is_some_and(|other| other.owner_runs());
    if options.down {
        return remove(&dir);
    }
    ensure!(!is_in_use, "another run uses {}: wait for it, or end it with --down", dir.display());
    signals::take_down_on_signal(&dir.join("ledger.json"))?;
    let options = Options { dir, variant: options.variant.clone(), filter: options.filter.clone(), ..*options };
    let is_chosen =
        |variant: &&Variant| options.variant.is_empty() || options.variant.iter().any(|it| it == variant.name);
    let variants: Vec<&Variant> = VARIANTS.iter().filter(is_chosen).collect();
    let all_tests = e2e::list(&options.dir)?;
    check_choice(&variants, &all_tests, &options)?;
    let mut failed = Vec::new();
    for variant in variants {
        let started = Instant::now();
        let print = |line: &str| print_line(&format!("[{:4} s] {}: {line}", started.elapsed().as_secs(), variant.name));
        let mut results = Results::open(&options.dir, variant.name)?;
        try_variant(variant, &all_tests, &options, &mut results, &print)
            .or_else(|error| if options.keep { Err(error) } else { end(&options.dir).and(Err(error)) })
            .with_context(|| format!("variant {}; logs are in {}", variant.name, options.dir.display()))?;
        print(&results.totals());
        failed.extend(results.failed().map(|test| format!("{}: {test}", variant.name)));
    }
    if !options.keep {
        remove(&options.dir)?;
    }
    ensure!(failed.is_empty(), "these tests failed:\n  {}", failed.join("\n  "));
    Ok(())
}

impl Options {
    fn wants(&self, test: &str) -> bool {
        self.filter.as_ref().is_none_or(|part| test.contains(part))
    }

    fn tests_of<'a>(&'a self, variant: &'a Variant, all_tests: &'a [String]) -> impl Iterator<Item = &'a String> {
        all_tests.iter().filter(|name| variant.runs(name, self.long) && self.wants(name))
    }

    fn wants_mesh_tests(&self, variant: &Variant) -> bool {
        variant.is_mesh() && self.wants(mesh::NAME)
    }
}

/// Our proofs run whatever the filter is, so a mistyped one would pass.
fn check_choice(variants: &[&Variant], all_tests: &[String], options: &Options) -> Result<()> {
    let Some(filter) = &options.filter else { return Ok(()) };
    let has_tests =
        |variant: &&Variant| options.wants_mesh_tests(variant) || options.tests_of(variant, all_tests).next().is_some();
    let names_a_proof = proofs::PROOFS.iter().any(|(name, _)| options.wants(name));
    ensure!(
        names_a_proof || variants.iter().any(has_tests),
        "no test of these variants has {filter:?} in its name; those that are not [Conformance] need --long"
    );
    Ok(())
}

fn try_variant(
    variant: &Variant,
    all_tests: &[String],
    options: &Options,
    results: &mut Results,
    print: &dyn Fn(&str),
) -> Result<()> {
    let mut due = e2e::due(options.tests_of(variant, all_tests).cloned(), results)?;
    let proofs: Vec<_> = proofs::PROOFS.iter().filter(|(name, _)| !results.has_passed(name)).collect();
    let is_mesh_due = options.wants_mesh_tests(variant) && !results.has_passed(mesh::NAME);
    if due.is_empty() && proofs.is_empty() && !is_mesh_due && !options.keep {
        return Ok(());
    }
    let cluster = kept(variant, options).map_or_else(|| start(variant, options, print), Ok)?;
    for (name, prove) in proofs {
        let (outcome, word, seen) = match prove(&cluster) {
            Ok(seen) => (results::Outcome::Passed, "holds ", seen),
            Err(error) => (results::Outcome::Failed, "FAILED", format!("{error:#}")),
        };
        print(&format!("{word} {name}: {seen}"));
        results.note(name, outcome, &seen)?;
    }
    if is_mesh_due {
        let totals = mesh::conformance(&cluster, results)?;
        print(&format!("holds  {}: {totals}", mesh::NAME));
        results.note(mesh::NAME, results::Outcome::Passed, &totals)?;
    }
    while !due.is_empty() {
        e2e::run_part(&cluster, variant, &mut due, results)?;
        print(&format!("{}; {} to go", results.totals(), due.len()));
    }
    if options.keep {
        print_line(&format!(
            "  sudo nsenter --net=/run/netns/{} env KUBECONFIG={} bash",
            cluster.router,
            cluster.kubeconfig()
        ));
    }
    Ok(())
}

/// The first of the clusters that `--keep` has left, if it is of this variant.
fn kept(variant: &Variant, options: &Options) -> Option<Cluster> {
    let ledger = Ledger::open(&options.dir.join("ledger.json")).ok()??;
    let saved = fs::read(options.dir.join(&ledger.run_id).join("cluster.json")).ok()?;
    let (name, version, mut cluster): (String, String, Cluster) = serde_json::from_slice(&saved).ok()?;
    let is_current = name == variant.name && results::version().is_ok_and(|now| now == version);
    (is_current && cluster.nodes.iter_mut().all(|node| node.process.is_alive())).then_some(cluster)
}

fn start(variant: &Variant, options: &Options, print: &dyn Fn(&str)) -> Result<Cluster> {
    remove(&options.dir)?;
    let run_id = machine::free_run_id()?;
    let mut ledger = Ledger::create(&run_id, &options.dir.join("ledger.json"))?;
    let plan = match variant.is_mesh() {
        true => Plan::new(&run_id, &options.dir, 2),
        false => Plan::of_one_cluster(&run_id, &options.dir, 3),
    };
    Network::create(&plan, &mut ledger)?;
    let mut clusters = Vec::new();
    for cluster in &plan.clusters {
        let cluster = Cluster::start(&plan, cluster, variant, &mut ledger)?;
        print(&format!("kubeadm has made the cluster {} of {} nodes", cluster.name, cluster.nodes.len()));
        cluster.install(variant)?;
        print("Causeway is installed");
        clusters.push(cluster);
    }
    if let [east, west] = &clusters[..] {
        mesh::connect(east, west)?;
    }
    let first = clusters.swap_remove(0);
    fs::write(plan.dir.join("cluster.json"), serde_json::to_vec(&(variant.name, results::version()?, &first))?)?;
    Ok(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_that_names_no_test_is_refused() {
        let all_tests = ["[sig-network] DNS should provide DNS for services [Conformance]".to_owned()];
        let check = |filter: &str| {
            let filter = Some(filter.to_owned());
            let options =
                Options { variant: Vec::new(), long: false, filter, keep: false, down: false, dir: "".into() };
            check_choice(&VARIANTS.each_ref(), &all_tests, &options)
        };
        check("DNS").unwrap();
        check(mesh::NAME).unwrap();
        assert!(check("DSN").unwrap_err().to_string().starts_with("no test of these variants"));
    }
}
