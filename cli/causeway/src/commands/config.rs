//! `causeway config`: shows the options of this node's agent, whatever their source.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Context, Result};
use api::paths;
use cli_support::output::{Form, print, visible};
use cli_support::view::View;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    view: View,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show all options, which is the default
    #[command(visible_alias = "view")]
    List,
    /// Print the value of one option
    Get {
        /// Name of the option, such as cluster-name
        name: String,
    },
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    args.view.show(async || show(&args.view, &args.command).await).await
}

async fn show(view: &View, command: &Option<Command>) -> Result<ExitCode> {
    let options: BTreeMap<String, String> = view.socket.get(paths::OPTIONS).await?;
    match (command, view.output.output) {
        (Some(Command::Get { name }), form) => {
            let value = find(&options, name)?;
            if form == Form::Table { print(&format!("{}\n", visible(value)))? } else { view.output.value(&value)? }
        }
        (_, Form::Table) => {
            let rows: Vec<_> = options.iter().collect();
            view.output.list(&["OPTION", "VALUE"], &rows, |(name, value)| vec![(*name).clone(), (*value).clone()])?;
        }
        _ => view.output.value(&options)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Cilium's API names options in CamelCase, without dashes.
fn find<'a>(options: &'a BTreeMap<String, String>, name: &str) -> Result<&'a String> {
    let plain = |name: &str| name.replace(['-', '_'], "").to_lowercase();
    let found = options.iter().find(|(option, _)| plain(option) == plain(name));
    let nearest = || options.keys().min_by_key(|option| strsim::levenshtein(option, name)).cloned().unwrap_or_default();
    let found = found.with_context(|| format!("the agent has no option {name:?}: did you mean {}?", nearest()))?;
    Ok(found.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_is_found_in_every_spelling() {
        let options = BTreeMap::from([("cluster-name".to_owned(), "east".to_owned())]);
        for name in ["cluster-name", "ClusterName", "cluster_name"] {
            assert_eq!(find(&options, name).unwrap(), "east", "{name}");
        }
        assert!(find(&options, "cluster-nmae").unwrap_err().to_string().ends_with("did you mean cluster-name?"));
    }
}
