//! The options of all commands that show state of the agent: socket, output format and --watch.

use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;

use crate::client::Socket;
use crate::output::{Form, Output, ReaderGone, complaint, print};

/// Options of commands that show state of the agent.
#[derive(Debug, Clone, clap::Args)]
pub struct View {
    #[command(flatten)]
    pub socket: Socket,
    #[command(flatten)]
    pub output: Output,
    /// Repeat every SECONDS until stopped
    #[arg(long, short = 'w', global = true, value_name = "SECONDS", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "2", value_parser = clap::value_parser!(u64).range(1..=3600))]
    watch: Option<u64>,
}

// === impl View ===

impl View {
    /// Calls `show` once, or repeatedly with `--watch`. Then an error is printed and does not end the loop.
    pub async fn show(&self, round: impl AsyncFn() -> Result<ExitCode>) -> Result<ExitCode> {
        let Some(seconds) = self.watch else { return round().await };
        let terminal = std::io::stdout().is_terminal();
        loop {
            if terminal && self.output.output == Form::Table {
                print("\x1b[H\x1b[2J")?;
            }
            if let Err(error) = round().await {
                if error.is::<ReaderGone>() {
                    return Err(error);
                }
                eprintln!("error: {}", complaint(format_args!("{error:#}")));
            }
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            if !terminal && self.output.output == Form::Table {
                print("\n")?;
            }
        }
    }
}
