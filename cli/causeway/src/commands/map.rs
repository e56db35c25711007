//! `causeway map`: shows the kernel's maps, and the agent's writes to them.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use api::{Map, MapEvent, MapRow, paths};
use cli_support::output::{Form, print, time_of_day, visible};
use cli_support::view::View;

/// Interval between two requests with --follow.
const POLL: Duration = Duration::from_millis(300);

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    view: View,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// List the maps, how full they are, and errors of writes
    List {
        /// Also print the number of writes and the last error
        #[arg(long)]
        verbose: bool,
    },
    /// Show the entries of a map
    Get {
        /// Name of the map, as in `causeway map list`
        name: String,
    },
    /// Show the agent's most recent writes to a map
    Events {
        /// Name of the map, as in `causeway map list`
        name: String,
        /// Continue with new writes
        #[arg(long, short)]
        follow: bool,
    },
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    if let Command::Events { name, follow: true } = &args.command {
        return follow(&args.view, name).await;
    }
    args.view.show(async || list(&args.view, &args.command).await).await
}

async fn list(view: &View, command: &Command) -> Result<ExitCode> {
    match command {
        Command::List { verbose } => {
            let maps: Vec<Map> = view.socket.get(paths::MAP).await?;
            let head = ["Name", "Num entries", "Max entries", "Num errors", "Updates", "Deletes", "Last error"];
            let shown = if *verbose { head.len() } else { 4 };
            view.output.list(&head[..shown], &maps, |map| {
                let numbers = [map.entries.to_string(), map.capacity.to_string(), map.errors.to_string()];
                let mut row = vec![map.name.clone()];
                row.extend(numbers);
                row.extend([map.updates.to_string(), map.deletes.to_string()]);
                row.push(map.last_error.clone().unwrap_or_default());
                row.truncate(shown);
                row
            })?;
        }
        Command::Get { name } => {
            let rows: Vec<MapRow> = view.socket.get(&format!("{}/{name}", paths::MAP)).await?;
            view.output.list(&["Key", "Value"], &rows, |row| vec![row.key.clone(), row.value.clone()])?;
        }
        Command::Events { name, .. } => {
            let events: Vec<MapEvent> = view.socket.get(&format!("{}/{name}/events", paths::MAP)).await?;
            view.output.list(&["Time", "Action", "Key", "Value", "Error"], &events, |event| {
                let (time, action) = (time_of_day(event.time), event.action.clone());
                vec![time, action, event.key.clone(), event.value.clone(), event.error.clone().unwrap_or_default()]
            })?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints events as they arrive, one line each.
async fn follow(view: &View, name: &str) -> Result<ExitCode> {
    let mut since = 0;
    loop {
        let path = format!("{}/{name}/events?since={since}", paths::MAP);
        let events: Vec<MapEvent> = view.socket.get(&path).await?;
        for event in &events {
            since = event.number + 1;
            if view.output.output == Form::Table {
                let error = event.error.as_deref().map(|error| format!(" failed: {error}")).unwrap_or_default();
                let line = format!("{} {} {} {}{error}", time_of_day(event.time), event.action, event.key, event.value);
                print(&format!("{}\n", visible(line.trim_end())))?;
            } else {
                print(&format!("{}\n", serde_json::to_string(event)?))?;
            }
        }
        tokio::time::sleep(POLL).await;
    }
}
