//! `causeway policy`.

mod check;
mod explain;
mod get;
mod recorded;

use std::process::ExitCode;

pub(super) use self::check::object_lines;
use anyhow::Result;
use api::{Selector, paths};
use cli_support::output::Cell;
use cli_support::view::View;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    view: View,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show the rules in force, and the policies that were refused; with -o json only the rules in force
    Get,
    /// Show the policies that were refused, with the reason, and the pods that are unprotected as a result
    Refused,
    /// Show the selectors in use, and the identities that they select
    Selectors,
    /// Explain which rule allows or denies a connection, and what would change that
    Explain(explain::Explain),
    /// Like `explain`, with the flags of cilium-dbg
    Trace(explain::Trace),
    /// Say of each object in some files whether agents would enforce it; needs no agent
    Validate(check::Validate),
    /// Compare the verdicts of the policies in some files with the expected ones; needs no agent
    Test(check::Test),
    /// List the recorded connections whose verdict the policies in some files would change; needs no agent
    Simulate(recorded::Simulate),
    /// Write the smallest policies that allow recorded connections; needs no agent
    Suggest(recorded::Suggest),
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    args.view.show(async || list(&args.view, &args.command).await).await
}

async fn list(view: &View, command: &Command) -> Result<ExitCode> {
    match command {
        Command::Get => get::rules(view).await?,
        Command::Refused => get::refused(view).await?,
        Command::Explain(question) => return question.run(view).await,
        Command::Trace(question) => return question.run(view).await,
        Command::Validate(files) => return files.run(view.output),
        Command::Test(files) => return files.run(view.output),
        Command::Simulate(files) => return files.run(view.output),
        Command::Suggest(files) => return files.run(view.output),
        Command::Selectors => {
            let selectors: Vec<Selector> = view.socket.get(paths::SELECTORS).await?;
            view.output.list(&["SELECTOR", "USERS", "IDENTITIES"], &selectors, |selector| {
                let users = selector.users.to_string().into();
                vec![Cell::lines(selector.selector.split(',')), users, Cell::lines(&selector.identities)]
            })?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
