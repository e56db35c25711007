//! `causeway envoy`.

use std::fmt::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use cli_support::client::Socket;
use cli_support::output::{Form, Output, print, visible};
use envoy::{Folder, admin};
use serde_json::{Value, json};

/// The statistics of `status`, with their names there.
const FIGURES: [(&str, &str); 3] = [
    ("control_plane.connected_state", "connected"),
    ("listener_manager.total_listeners_active", "listeners"),
    ("server.total_connections", "connections"),
];

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    socket: Socket,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show whether Envoy runs and is connected to the agent; exits with 1 if not
    Status(Output),
    /// Print what Envoy has been given, as JSON; private keys are left out
    Config {
        #[arg(value_enum, default_value = "all")]
        part: Part,
    },
    /// Print Envoy's metrics
    Metrics,
    /// Write the file for an Envoy that the agent does not start
    Bootstrap {
        /// Where to write it [default: standard output]
        file: Option<PathBuf>,
    },
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Part {
    All,
    Listeners,
    Routes,
    Clusters,
    Secrets,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let folder = Folder::beside(&args.socket.socket_path);
    match args.command {
        Command::Status(output) => return status(&folder, output).await,
        Command::Config { part } => {
            let query = match part {
                Part::All => "",
                Part::Listeners => "?resource=dynamic_listeners",
                Part::Routes => "?resource=dynamic_route_configs",
                Part::Clusters => "?resource=dynamic_active_clusters",
                Part::Secrets => "?resource=dynamic_active_secrets",
            };
            print(&get(&folder, &format!("/config_dump{query}")).await?)?;
        }
        Command::Metrics => print(&get(&folder, "/stats/prometheus?usedonly").await?)?,
        Command::Bootstrap { file } => {
            let text = format!("{:#}\n", envoy::bootstrap(&folder));
            match file {
                Some(file) => std::fs::write(&file, text).with_context(|| format!("write {}", file.display()))?,
                None => print(&text)?,
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn status(folder: &Folder, output: Output) -> Result<ExitCode> {
    let server: Value = serde_json::from_str(&get(folder, "/server_info").await?).context("read Envoy's answer")?;
    // Such as 9e558093/1.40.2/Clean/RELEASE/BoringSSL.
    let version = server["version"].as_str().and_then(|version| version.split('/').nth(1));
    let mut status = json!({"version": version, "uptime": server["uptime_current_epoch"]});
    let page = get(folder, &format!("/stats?filter={}", FIGURES.map(|(name, _)| name).join("%7C"))).await?;
    for (name, field) in FIGURES {
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")?.parse::<u64>().ok());
        status[field] = value.unwrap_or_default().into();
    }
    let is_connected = status["connected"] == 1;
    status["connected"] = is_connected.into();
    if output.output == Form::Table {
        let [version, uptime] = ["version", "uptime"].map(|field| visible(status[field].as_str().unwrap_or("unknown")));
        let mut text = format!("Envoy:        {version}, running for {uptime}\n");
        let agent = if is_connected { "connected" } else { "NOT connected, so Envoy applies the rules that it had" };
        writeln!(
            text,
            "Agent:        {agent}\nListeners:    {}\nConnections:  {}",
            status["listeners"], status["connections"]
        )?;
        print(&text)?;
    } else {
        output.value(&status)?;
    }
    Ok(if is_connected { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn get(folder: &Folder, path: &str) -> Result<String> {
    admin::get(folder, path).await.with_context(|| {
        let socket = folder.admin();
        format!(
            "no Envoy answers at {}; on a plain host the agent starts it with the first rule for HTTP or TLS",
            socket.display()
        )
    })
}
