//! `causeway chaos`: breaks the demo, which the crate `chaos` does, or installed clusters, which this one does.
//!
//! ```text
//!   catalog, file, random ──> Scenario ──plan──> faults on nodes ──asks──> runner ──> report
//!                                                                            │ JSON lines, by exec or ssh
//!                       Site (Kubernetes, or hosts) ──starts──> a helper on each node that takes part
//! ```
//! A helper sends the probes of its node's pods, watches the agent, and makes the faults. It undoes everything when its input
//! ends or falls silent. No fault needs the helper to end it: the kernel resumes a paused process when its tracer is gone and
//! ignores a cut after its time, and what is killed is started again by the kubelet or by systemd.

mod catalog;
mod connection;
mod fault;
mod helper;
mod installed;
mod layout;
mod objects;
mod options;
mod plan;
mod protocol;
mod random;
mod report;
mod runner;
mod scenario;
mod site;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use cli_support::output::{Output, print, visible_lines};
use serde_json::{Value, json};

use self::options::{Clusters, RunOptions};

const DEMO_DIR: &str = "CAUSEWAY_DEMO_DIR";

#[derive(clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// List the scenarios of the demo, or those of installed clusters
    List {
        /// Those for --context and --host
        #[arg(long)]
        installed: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Run scenarios and report; against the demo unless --context or --host is given. Fails if a check failed
    Run {
        /// Names of the scenarios, or `all`; for installed clusters also `random`, and files that end in .yaml
        #[arg(required = true)]
        scenarios: Vec<String>,
        /// On the demo: run more repetitions for longer, and include scenarios that `all` skips
        #[arg(long, conflicts_with = "installed")]
        long: bool,
        /// Directory of the demo that was kept [default: target/demo, or else /var/tmp/causeway-demo]
        #[arg(long, env = DEMO_DIR)]
        demo_dir: Option<PathBuf>,
        #[command(flatten)]
        clusters: Clusters,
        #[command(flatten)]
        options: RunOptions,
        #[command(flatten)]
        output: Output,
    },
    /// End a run on installed clusters, and remove what is left of one that was killed
    #[command(mut_group("installed", |group| group.required(true)))]
    Repair(Clusters),
    /// Print the report of the last run
    Report {
        /// Format of the report
        #[arg(long, default_value = "text", value_parser = ["text", "table", "json", "html", "junit"])]
        format: String,
        /// Directory of the demo that was kept [default: target/demo, or else /var/tmp/causeway-demo]
        #[arg(long, env = DEMO_DIR)]
        demo_dir: Option<PathBuf>,
        /// Directory of a report about installed clusters
        #[arg(long)]
        report_dir: Option<PathBuf>,
    },
    /// The part of a run that is on a node
    #[command(hide = true)]
    Helper(cli_support::client::Socket),
    /// The process of a run's pod
    #[command(hide = true)]
    Idle { run: String, pod: String },
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let demo = |dir: Option<PathBuf>| dir.unwrap_or_else(testbed::command::kept_folder);
    match args.command {
        Command::List { installed, output } => list(installed, output)?,
        Command::Run { scenarios, clusters, options, output, demo_dir, .. } if clusters.is_given() => {
            refuse_flag(demo_dir, "--context or --host")?;
            return installed::run(&scenarios, &clusters, &options, output).await;
        }
        Command::Run { scenarios, long, demo_dir, output, .. } => {
            let options = chaos::Options { demo_dir: demo(demo_dir), scenarios, long };
            let done = tokio::task::block_in_place(|| chaos::run(&options, |line| report::progress(output, line)))?;
            return report::conclude(&done, &options.demo_dir.join("chaos"), output);
        }
        Command::Repair(clusters) => installed::repair(&clusters).await?,
        Command::Report { format, demo_dir, report_dir } => {
            refuse_flag(report_dir.as_ref().and(demo_dir.clone()), "--report-dir")?;
            let file = report_dir.unwrap_or_else(|| demo(demo_dir).join("chaos")).join(report::file_name(&format));
            let text = std::fs::read_to_string(&file).with_context(|| {
                format!(
                    "read {}: `causeway chaos run` writes it, and --demo-dir or --report-dir says where",
                    file.display()
                )
            })?;
            print(&visible_lines(&text))?;
        }
        Command::Helper(socket) => helper::run(socket).await?,
        Command::Idle { .. } => drop(runtime::terminated().await?),
    }
    Ok(ExitCode::SUCCESS)
}

/// Refuses `--demo-dir`, but not its variable, which a shell may keep for other commands.
fn refuse_flag(demo_dir: Option<PathBuf>, other: &str) -> Result<()> {
    let is_flag = demo_dir.is_some_and(|dir| std::env::var_os(DEMO_DIR).as_deref() != Some(dir.as_os_str()));
    anyhow::ensure!(!is_flag, "--demo-dir cannot be used with {other}: leave out one of them");
    Ok(())
}

fn list(installed: bool, output: Output) -> Result<()> {
    let of_demo = |row: &chaos::Scenario| {
        let mesh = if row.api_servers { "--clusters 3" } else { "any" };
        json!({"name": row.name, "seconds": row.seconds, "mesh": mesh, "what": row.what})
    };
    let (fields, rows): (&[&str], Vec<Value>) = match installed {
        false => (&["name", "seconds", "mesh", "what"], chaos::SCENARIOS.iter().map(of_demo).collect()),
        true => (
            &["name", "what"],
            catalog::all().map(|it| json!({"name": it.name, "what": it.steps.describe()})).collect(),
        ),
    };
    let head: Vec<_> = fields.iter().map(|field| field.to_uppercase()).collect();
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let head: Vec<_> = head.iter().map(String::as_str).collect();
    output.list(&head, &rows, |row| fields.iter().map(|field| text(&row[field])).collect::<Vec<_>>())
}
