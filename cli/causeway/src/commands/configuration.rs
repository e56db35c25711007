//! `causeway configuration`: prints the options of each process, as a configuration file or as the tables of
//! `docs/configuration.md`. Both are generated from the definitions of the command line.

mod groups;
mod markdown;
mod option;
#[cfg(test)]
mod tests;
mod yaml;

use std::process::ExitCode;

use anyhow::Result;
use cli_support::output::print;

/// Print the options of a process as a configuration file, or all options as Markdown
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    form: Form,
}

#[derive(clap::Subcommand)]
enum Form {
    /// Print a configuration file for --config with all options of a process, commented out, with their defaults
    Yaml {
        /// Name of the process
        process: Process,
    },
    /// Print the options of every process as Markdown tables
    Markdown,
}

/// The processes that read a configuration file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Process {
    /// `causeway agent`
    Agent,
    /// `causeway operator`
    Operator,
    /// `causeway clustermesh-apiserver clustermesh`
    Clustermesh,
    /// `causeway clustermesh-apiserver kvstoremesh`
    Kvstoremesh,
    /// `causeway join-server`
    JoinServer,
    /// `causeway hubble relay`
    HubbleRelay,
}

pub(crate) fn run(args: &Args, command: &clap::Command) -> Result<ExitCode> {
    match args.form {
        Form::Yaml { process } => print(&yaml::file(process, command))?,
        Form::Markdown => print(&markdown::tables(command))?,
    }
    Ok(ExitCode::SUCCESS)
}

// === impl Process ===

impl Process {
    const ALL: [Self; 6] =
        [Self::Agent, Self::Operator, Self::Clustermesh, Self::Kvstoremesh, Self::JoinServer, Self::HubbleRelay];

    /// The command that starts it.
    fn words(self) -> &'static [&'static str] {
        match self {
            Self::Agent => &["agent"],
            Self::Operator => &["operator"],
            Self::Clustermesh => &["clustermesh-apiserver", "clustermesh"],
            Self::Kvstoremesh => &["clustermesh-apiserver", "kvstoremesh"],
            Self::JoinServer => &["join-server"],
            Self::HubbleRelay => &["hubble", "relay"],
        }
    }

    /// The name in headings.
    fn title(self) -> &'static str {
        match self {
            Self::Agent => "Agent",
            Self::Operator => "Operator",
            Self::Clustermesh => "API server",
            Self::Kvstoremesh => "kvstoremesh",
            Self::JoinServer => "Join server",
            Self::HubbleRelay => "Hubble relay",
        }
    }

    fn command(self, root: &clap::Command) -> &clap::Command {
        self.words().iter().fold(root, |command, word| {
            command.find_subcommand(word).expect("the enum Command has each of these words, and a test asks for all")
        })
    }
}
