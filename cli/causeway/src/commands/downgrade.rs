//! `causeway prepare-downgrade`. It first finds out all that it would do, so a refusal has changed nothing.

mod applied;
mod chart;
mod host;
mod marked_lines;
mod options_file;
mod store;
mod store_files;
mod undo;

use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use cli_support::kubernetes;
use cli_support::output::{print, visible};
use model::{Defaults, Release};

pub(crate) use self::store_files::data_dir;
use super::defaults::changes::{Change, Options};
use super::host::Host;

/// Turns off what the older release lacks, while this one can still clean up after it. Afterwards, install the older package on
/// this host, or take the last step that it prints for the chart. Without --force it only says what would be lost, unless nothing would
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The release that is going to run: 0.2.0 or 0.3.0
    #[arg(value_name = "RELEASE", value_parser = older, required_unless_present_any = ["undo", "unprepared"])]
    release: Option<Defaults>,
    /// Accept what is lost
    #[arg(long, short)]
    force: bool,
    /// Turn on again what an earlier run has turned off on this host
    #[arg(long, conflicts_with_all = ["release", "force"])]
    undo: bool,
    /// For the package's script: 0.2.0 is being installed
    #[arg(long, hide = true, conflicts_with_all = ["release", "force", "undo"])]
    unprepared: bool,
    #[command(flatten)]
    host: Host,
    #[command(flatten)]
    kubernetes: kubernetes::Options,
}

/// Its agent takes over the tracked flows, but not the table of translations.
const FLOWS_IN_0_2: &str = "When an agent of 0.2.0 starts, connections that its node translates may be reset or fail to open: \
    those that are masqueraded, come from outside, use a node port, or go from the node itself to a Service. Such flows of UDP may lose \
    a datagram, or get another port or backend";

const OPENED_IN_0_2: &str = "PODS BECOME OPEN: with policy-on-unsupported=open, 0.2.0 drops each policy that has a rule for HTTP, TLS, a \
    listener or authentication. Set it to closed first, and such rules allow nothing";

const FEWER_DEVICES_IN_0_2: &str =
    "0.2.0 serves only the devices with a default route or the node's address. Name the others in `devices` first";

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    match args.release {
        Some(release) if args.kubernetes.is_given() => {
            let cluster = args.kubernetes.cluster().await?;
            let plan = chart::Plan::read(&cluster, release).await?;
            args.announce(release, &plan.losses)?;
            plan.carry_out(&cluster).await?;
        }
        Some(release) => {
            let plan = host::Plan::read(&args.host, release).await?;
            args.announce(release, &plan.losses)?;
            plan.carry_out(&args.host).await?;
        }
        None if args.kubernetes.is_given() => {
            bail!("--undo is for plain hosts: `helm rollback` to the revision before the preparation undoes it")
        }
        None if args.unprepared => applied::keep_unprepared(&args.host.layout())?,
        None => tokio::task::block_in_place(|| undo::run(&args.host))?,
    }
    Ok(ExitCode::SUCCESS)
}

impl Args {
    fn announce(&self, release: Defaults, losses: &[String]) -> Result<()> {
        if losses.is_empty() {
            return print(&format!("Nothing is lost on the way to {release}.\n"));
        }
        let lines: String = losses.iter().map(|loss| format!("- {}\n", visible(loss))).collect();
        print(&format!("On the way to {release}:\n{lines}"))?;
        ensure!(self.force, "nothing is changed: repeat with --force to accept that");
        Ok(())
    }
}

fn older(text: &str) -> Result<Defaults, &'static str> {
    let release = text.parse().ok().filter(|release: &Defaults| release.release() < Release::CURRENT);
    release.ok_or("it is 0.2.0 or 0.3.0; the way to 0.1.0 leads through 0.2.0")
}

/// Where policies fail open, no loss may say that they allow nothing.
fn warn_of_open_pods(losses: &mut Vec<String>, options: &Options) {
    if options.get("policy-on-unsupported") == "open" {
        losses.retain(|loss| !loss.ends_with("allow nothing"));
        losses.push(OPENED_IN_0_2.to_owned());
    }
}

/// A node that encrypts serves all devices even with the defaults of 0.2.0, so no change of the defaults tells of this.
fn warn_of_open_devices(losses: &mut Vec<String>, present: Defaults, options: &Options) {
    let encrypts = options.is_on("enable-wireguard") || options.is_on("enable-ipsec");
    if !options.get("devices").is_empty() || (present == Defaults::V0_2 && !encrypts) {
        return;
    }
    if options.is_on("enable-host-firewall") {
        losses.insert(0, format!("THE HOST FIREWALL OPENS at further devices: {FEWER_DEVICES_IN_0_2}"));
    } else if present == Defaults::V0_2 {
        losses.push(FEWER_DEVICES_IN_0_2.to_owned());
    }
}

/// What the change from the present defaults to those of `target` means. `changes` lists those between an older and a newer release.
fn other_defaults(
    present: Defaults,
    target: Defaults,
    changes: impl Fn(Defaults, Defaults) -> Result<Vec<Change>>,
) -> Result<Vec<String>> {
    let undone = changes(target, present)?.into_iter().map(|change| format!("No longer true: {}", change.text));
    Ok(undone.chain(changes(present, target)?.into_iter().map(|change| change.text)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_firewall_is_said_to_open_wherever_it_covers_all_devices() {
        let is_said = |present, on: &[&str]| {
            let options =
                on.iter().chain(&["enable-host-firewall"]).map(|name| ((*name).to_owned(), "true".to_owned()));
            let mut losses = Vec::new();
            warn_of_open_devices(&mut losses, present, &Options(options.collect()));
            losses.first().is_some_and(|loss| loss.starts_with("THE HOST FIREWALL OPENS"))
        };
        assert!(is_said(Defaults::V0_2, &["enable-wireguard"]));
        assert!(is_said(Defaults::V0_3, &[]));
        assert!(!is_said(Defaults::V0_2, &[]));
        assert!(!is_said(Defaults::V0_3, &["devices"]));
    }

    #[test]
    fn rules_are_not_said_to_allow_nothing_where_their_policies_are_dropped() {
        let losses = |value: &str| {
            let mut losses = vec!["Ports with rules for HTTP or TLS allow nothing".to_owned()];
            warn_of_open_pods(&mut losses, &Options([("policy-on-unsupported".to_owned(), value.to_owned())].into()));
            losses
        };
        assert_eq!(losses("open"), [OPENED_IN_0_2]);
        assert_eq!(losses("closed"), ["Ports with rules for HTTP or TLS allow nothing"]);
    }
}
