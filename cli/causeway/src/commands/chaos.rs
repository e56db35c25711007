//! `causeway chaos`.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use cli_support::output::{Form, Output, print};
use serde_json::json;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// List the scenarios
    List {
        #[command(flatten)]
        output: Output,
    },
    /// Run scenarios against a running demo, repair it, and report; fails if a check failed
    Run {
        /// Names of the scenarios, or `all`
        #[arg(required = true)]
        scenarios: Vec<String>,
        /// Run more repetitions for longer, and include scenarios that `all` skips
        #[arg(long)]
        long: bool,
        #[command(flatten)]
        demo: Demo,
        #[command(flatten)]
        output: Output,
    },
    /// Print the report of the last run
    Report {
        /// Format of the report
        #[arg(long, default_value = "text", value_parser = ["text", "table", "json", "html"])]
        format: String,
        #[command(flatten)]
        demo: Demo,
    },
}

#[derive(clap::Args)]
struct Demo {
    /// Directory of the demo that was kept [default: target/demo, or else /var/tmp/causeway-demo]
    #[arg(long, env = "CAUSEWAY_DEMO_DIR")]
    demo_dir: Option<PathBuf>,
}

impl Demo {
    fn dir(self) -> PathBuf {
        self.demo_dir.unwrap_or_else(testbed::command::kept_folder)
    }
}

pub(crate) fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::List { output } => {
            let rows: Vec<_> = chaos::SCENARIOS
                .iter()
                .map(|row| {
                    // `causeway demo --keep` creates this file.
                    let mesh = if row.api_servers { "--clusters 3" } else { "any" };
                    json!({"name": row.name, "seconds": row.seconds, "mesh": mesh, "what": row.what})
                })
                .collect();
            let text = |value: &serde_json::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            output.list(&["NAME", "SECONDS", "MESH", "WHAT"], &rows, |row| {
                ["name", "seconds", "mesh", "what"].map(|field| text(&row[field])).into()
            })?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Run { scenarios, long, demo, output } => {
            let options = chaos::Options { demo_dir: demo.dir(), scenarios, long };
            let report = chaos::run(&options, |line| {
                // With a format for programs the report goes to standard output.
                match output.output {
                    Form::Table => drop(print(&format!("{line}\n"))),
                    _ => eprintln!("{line}"),
                }
            })?;
            let folder = options.demo_dir.join("chaos");
            report.save(&folder)?;
            match output.output {
                Form::Table => print(&format!("report: {}\n", folder.join("report.html").display()))?,
                Form::Json => print(&report.json()?)?,
                _ => output.value(&report)?,
            }
            Ok(if report.passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
        }
        Command::Report { format, demo } => {
            let name = if format == "text" { "report.txt".to_owned() } else { format!("report.{format}") };
            let file = demo.dir().join("chaos").join(name);
            let text = std::fs::read_to_string(&file).with_context(|| {
                format!("read {}: `causeway chaos run` writes it, and --demo-dir says where", file.display())
            })?;
            print(&text)?;
            Ok(ExitCode::SUCCESS)
        }
    }
}
