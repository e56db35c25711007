//! `causeway ip`.

use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use api::{IpEntry, paths};
use cli_support::view::View;
use model::Prefix;

use super::identity::with_labels;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    view: View,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// List all IP prefixes that this node knows
    List,
    /// Look up an address or prefix, or the prefixes of identities with given labels
    Get {
        /// Address or prefix
        #[arg(required_unless_present = "labels")]
        cidr: Option<Prefix>,
        /// Only prefixes whose identity has this label; may be given several times
        #[arg(long, short, value_delimiter = ',', conflicts_with = "cidr")]
        labels: Vec<String>,
    },
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    args.view.show(async || list(&args.view, &args.command).await).await
}

async fn list(view: &View, command: &Command) -> Result<ExitCode> {
    let mut entries: Vec<IpEntry> = view.socket.get(paths::IP).await?;
    match command {
        Command::List => {}
        Command::Get { cidr: Some(cidr), .. } => {
            let found = find(&entries, *cidr).cloned();
            entries = vec![found.with_context(|| {
                format!("this node knows no prefix that contains {cidr}: it is outside the cluster (identity world)")
            })?];
        }
        Command::Get { cidr: None, labels } => {
            let identities = with_labels(view, labels).await?;
            entries.retain(|entry| identities.iter().any(|identity| identity.id == entry.identity));
            ensure!(!entries.is_empty(), "no address has an identity with the labels {}", labels.join(", "));
        }
    }
    view.output.list(&["IP", "IDENTITY", "HOST", "SOURCE"], &entries, |entry| {
        let host = entry.host_ip.clone().unwrap_or_default();
        vec![entry.cidr.clone(), entry.identity.to_string(), host, entry.metadata.source.clone()]
    })?;
    Ok(ExitCode::SUCCESS)
}

/// The entry of this prefix; for an address that of the longest matching prefix.
fn find(entries: &[IpEntry], wanted: Prefix) -> Option<&IpEntry> {
    let prefixes = entries.iter().filter_map(|entry| Some((entry.cidr.parse::<Prefix>().ok()?, entry)));
    let fits = prefixes.filter(|(prefix, _)| *prefix == wanted || (wanted.is_host() && prefix.covers(wanted)));
    fits.max_by_key(|(prefix, _)| prefix.bits()).map(|(_, entry)| entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_the_longest_prefix_and_a_prefix_itself() {
        let entry = |cidr: &str| IpEntry {
            cidr: cidr.to_owned(),
            identity: 1,
            host_ip: None,
            encrypt_key: 0,
            metadata: api::IpMetadata { source: "kvstore".to_owned(), namespace: None, name: None },
        };
        let entries = ["10.0.0.0/8", "10.1.0.0/16", "10.1.1.1/32"].map(entry);
        for (wanted, expected) in [
            ("10.1.1.1", Some("10.1.1.1/32")),
            ("10.1.1.2/32", Some("10.1.0.0/16")),
            ("10.1.0.0/16", Some("10.1.0.0/16")),
            ("10.1.0.0/17", None),
            ("192.0.2.1", None),
        ] {
            assert_eq!(find(&entries, wanted.parse().unwrap()).map(|it| it.cidr.as_str()), expected, "{wanted}");
        }
    }
}
