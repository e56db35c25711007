//! `testbed kubernetes`, which `cargo xtask demo --kubernetes` and `cargo xtask test --kubernetes` run.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::proofs::{PROOFS, Step, UNINSTALL};
use super::scenarios::{RANDOM_FAULTS, SCENARIOS};
use super::stage::Stage;
use super::{node, tools};
use crate::command::print::print_line;
use crate::command::{folder, machine, signals};
use crate::{Ledger, Plan, StoreKind, Wiretap, take_down};

/// What the user chooses.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Leave the clusters running, and print their kubeconfig files
    #[arg(long)]
    keep: bool,
    /// Remove what an earlier run left
    #[arg(long, conflicts_with = "keep")]
    down: bool,
    /// Run the chaos scenarios, too
    #[arg(long)]
    chaos: bool,
    /// Give outages their full length
    #[arg(long)]
    long: bool,
    /// Encrypt by WireGuard, and prove that the underlay shows nothing of the pods
    #[arg(long, conflicts_with = "only")]
    enable_wireguard: bool,
    /// Run these proofs or scenarios against the clusters that --keep has left
    #[arg(long, value_delimiter = ',', conflicts_with = "down")]
    only: Vec<String>,
    /// With --keep: end after this proof
    #[arg(long, requires = "keep", conflicts_with_all = ["only", "chaos"], value_parser = PROOFS.map(|(name, _)| name))]
    until: Option<String>,
    /// Directory for its files
    #[arg(long)]
    dir: PathBuf,
}

/// Runs the demo. To be called before any other thread is started: it blocks signals.
pub fn run(options: &Options) -> Result<()> {
    machine::check(StoreKind::Etcd)?;
    let dir = folder::open(Some(&options.dir))?;
    let (ledger, started) = (dir.join("ledger.json"), Instant::now());
    let print = |line: &str| print_line(&format!("[{:4} s] {line}", started.elapsed().as_secs()));
    let steps = steps(options)?;
    if !options.only.is_empty() {
        let ledger = Ledger::open(&ledger)?.context("no clusters are running: start them with --keep")?;
        let stage: Stage = serde_json::from_slice(&fs::read(dir.join(&ledger.run_id).join("stage.json"))?)?;
        return run_steps(Stage { ledger, ..stage }, &steps, options, print);
    }
    let Some(run_id) = begin(&dir, options.down)? else { return Ok(()) };
    let stage =
        Stage::start(Plan::new(&run_id, &dir, 2), Ledger::create(&run_id, &ledger)?, options.enable_wireguard, print);
    let result = stage.and_then(|mut stage| {
        stage.install()?;
        print("helm install: east with the chart's store, west with an etcd of its own");
        run_steps(stage, &steps, options, print)
    });
    finish(&dir, &run_id, options.keep, result)
}

/// Removes what an earlier run has left. Returns the id for a new one, unless that was all.
pub(super) fn begin(dir: &Path, is_down: bool) -> Result<Option<String>> {
    let ledger = dir.join("ledger.json");
    let is_in_use = Ledger::open(&ledger)?.is_some_and(|other| other.owner_runs());
    ensure!(is_down || !is_in_use, "another demo uses {}: wait for it, or end it with --down", dir.display());
    remove(dir)?;
    if is_down {
        return Ok(None);
    }
    signals::take_down_on_signal(&ledger)?;
    machine::free_run_id().map(Some)
}

/// A run that has failed keeps its logs.
pub(super) fn finish(dir: &Path, run_id: &str, keeps: bool, result: Result<()>) -> Result<()> {
    match (keeps, &result) {
        (true, _) => {}
        (false, Ok(())) => remove(dir)?,
        (false, Err(_)) => end(dir).map(drop)?,
    }
    result.with_context(|| format!("logs are in {}", dir.join(run_id).display()))
}

fn steps(options: &Options) -> Result<Vec<Step>> {
    let all = [&PROOFS[..], &SCENARIOS, &[RANDOM_FAULTS, UNINSTALL]].concat();
    if let Some(last) = PROOFS.iter().position(|(name, _)| Some(*name) == options.until.as_deref()) {
        return Ok(PROOFS[..=last].to_vec());
    }
    if options.only.is_empty() {
        let scenarios = SCENARIOS.into_iter().filter(|_| options.chaos);
        return Ok(PROOFS.into_iter().chain(scenarios).chain((!options.keep).then_some(UNINSTALL)).collect());
    }
    let names = all.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
    let find = |wanted: &String| all.iter().find(|(name, _)| name == wanted).copied();
    options.only.iter().map(|name| find(name).with_context(|| format!("--only: {name} is none of {names}"))).collect()
}

fn run_steps(mut stage: Stage, steps: &[Step], options: &Options, print: impl Fn(&str)) -> Result<()> {
    stage.is_long = options.long;
    let save = |stage: &Stage| anyhow::Ok(fs::write(stage.plan.dir.join("stage.json"), serde_json::to_vec(stage)?)?);
    save(&stage)?;
    for (name, step) in steps {
        // Pods lose their network with the release, and there are none before the nodes are ready.
        let is_tapped = stage.encrypts && ![PROOFS[0].0, UNINSTALL.0].contains(name);
        let wiretap = is_tapped.then(|| Wiretap::start(&stage.plan)).transpose()?;
        let seen = step(&mut stage).and_then(|seen| match wiretap.map(Wiretap::stop).transpose()? {
            None => Ok(seen),
            Some(heard) => heard.check_encrypted().map(|()| format!("{seen}; {} encrypted packets", heard.encrypted)),
        });
        save(&stage)?;
        print(&format!("holds  {name}: {}", seen.with_context(|| format!("{name} FAILED"))?));
    }
    print(&format!("{0} of {0} hold", steps.len()));
    if options.keep {
        let kubectl = tools::program("kubectl")?;
        for cluster in stage.clusters() {
            let (netns, file) = (&cluster.plan.store_netns, cluster.api.kubeconfig("admin"));
            print_line(&format!("\nkubeconfig of {}: {file}", cluster.plan.name));
            print_line(&format!("  sudo nsenter --net=/run/netns/{netns} {kubectl} --kubeconfig={file} get pods -A"));
        }
        let (file, netns) = (stage.administrator()?.kubeconfig, &stage.east.plan.store_netns);
        print_line(&format!("\nkubeconfig with both as contexts: {file}"));
        print_line(&format!(
            "  sudo nsenter --net=/run/netns/{netns} causeway clustermesh status --kubeconfig={file} --context=east"
        ));
        print_line(&format!(
            "  sudo nsenter --net=/run/netns/{netns} causeway hubble observe --follow --kubeconfig={file} --context=east"
        ));
        print_line("\nHubble's page, at http://127.0.0.1:12000 in that network namespace:");
        print_line(&format!(
            "  sudo nsenter --net=/run/netns/{netns} {kubectl} --kubeconfig={file} -n kube-system port-forward service/hubble-ui 12000:80"
        ));
        print_line("\nremove both with: cargo xtask demo --kubernetes --down");
    }
    Ok(())
}

/// Ends what runs. Returns the directories of all runs, also of those that have failed.
pub(super) fn end(dir: &Path) -> Result<Vec<PathBuf>> {
    Ledger::open(&dir.join("ledger.json"))?.as_ref().map(take_down).transpose()?;
    let entries = fs::read_dir(dir)?.flatten().map(|entry| entry.path());
    let runs: Vec<_> =
        entries.filter(|run| run.join("east/kubernetes").exists() || run.join("nodes").exists()).collect();
    runs.iter().for_each(|run| node::remove_cgroups(run));
    Ok(runs)
}

pub(super) fn remove(dir: &Path) -> Result<()> {
    end(dir)?.iter().try_for_each(|run| fs::remove_dir_all(run).with_context(|| format!("remove {}", run.display())))
}
