//! `causeway status`: fits on one screen, whatever the size of the cluster and the number of alarms.

mod alarms;
mod sections;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use api::{ClusterHealth, Healthz, State, Status, paths};
use cli_support::abridge::{REASON, shorten};
use cli_support::output::{Form, Tone, paint, print, visible};
use cli_support::timeout;
use cli_support::view::View;
use cli_support::{kubernetes, retry};
use diagnostics::cluster_status;
use diagnostics::doctor::ServerFault;

use super::health;

/// Target number of lines for the whole output: a large terminal.
const SCREEN: usize = 48;
/// How long members of the store have to answer.
const MEMBERS_WITHIN: Duration = Duration::from_secs(1);
/// The same where the exit code depends on it.
const VOTERS_WITHIN: Duration = Duration::from_secs(2);

/// Fails if the agent is degraded, or if the cluster has an error.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    view: View,
    #[command(flatten)]
    kubernetes: kubernetes::Options,
    /// Print one line, for probes
    #[arg(long, conflicts_with = "verbose")]
    brief: bool,
    /// Also print the probe results of each node
    #[arg(long, conflicts_with = "brief")]
    all_health: bool,
    /// Print all alarms, controllers, maps, sources and probe results
    #[arg(long, overrides_with = "verbose")]
    #[arg(aliases = ["all-addresses", "all-clusters", "all-controllers", "all-nodes", "all-redirects"])]
    verbose: bool,
    /// Wait until the agent runs and is healthy, or until the cluster has neither errors nor warnings
    #[arg(long)]
    wait: bool,
    /// With --context and --wait: do not wait for warnings to end
    #[arg(long)]
    ignore_warnings: bool,
    /// With --wait: say on standard error what is waited for
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true")]
    #[arg(action = clap::ArgAction::Set, value_name = "BOOL")]
    interactive: bool,
    /// Timeout for --wait
    #[arg(long, visible_alias = "wait-duration", default_value = "5m", value_parser = timeout)]
    timeout: Duration,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    if args.kubernetes.is_given() {
        return of_cluster(&args).await;
    }
    args.kubernetes.check_host()?;
    ensure!(!args.ignore_warnings, "--ignore-warnings is about a Kubernetes cluster: add --context");
    kubernetes::suggest_context(&args.view.socket);
    if args.wait {
        let began = tokio::time::Instant::now();
        let ill = |health: &Healthz| (health.cilium.state != State::Ok).then(|| visible(&health.cilium.msg));
        let said = std::cell::RefCell::new(None);
        let ask = async || {
            let answer = args.view.socket.get::<Healthz>(paths::HEALTHZ).await;
            let missing = answer.as_ref().map_or_else(|error| Some(format!("cannot {error:#}")), ill);
            if let Some(missing) =
                missing.filter(|it| args.interactive && said.replace(Some(it.clone())).as_ref() != Some(it))
            {
                eprintln!("waiting: {}", shorten(&missing, REASON));
            }
            answer
        };
        // The status below tells more than the timeout.
        if let Err(error) = retry::until(args.timeout, ask, ill).await {
            eprintln!("error: {error:#}");
        }
        while args.brief && began.elapsed() < args.timeout && ill_voters(&args).await.is_some() {
            tokio::time::sleep(MEMBERS_WITHIN).await;
        }
    }
    args.view
        .show(async || {
            let health: Healthz = args.view.socket.get(paths::HEALTHZ).await?;
            let degraded = health.cilium.state != State::Ok;
            match (args.brief, args.view.output.output) {
                (true, _) if degraded && !has_lasting_fault(&args).await => print(&brief(&health))?,
                (true, _) => match ill_voters(&args).await {
                    Some(ill) => return print(&format!("degraded: {ill}\n")).map(|()| ExitCode::FAILURE),
                    None if degraded => print(&brief(&health))?,
                    None => print("OK\n")?,
                },
                (false, Form::Table) => {
                    let nodes = nodes(&args).await?;
                    let members = members(&args, health.kvstore.state != State::Failure).await;
                    print(&(members.unwrap_or_default() + &text(&health, args.verbose, &nodes)))?;
                }
                (false, _) => args.view.output.value(&health)?,
            }
            Ok(if degraded { ExitCode::FAILURE } else { ExitCode::SUCCESS })
        })
        .await
}

async fn of_cluster(args: &Args) -> Result<ExitCode> {
    ensure!(!args.all_health, "--all-health is about one agent: `causeway doctor` has the probes of all nodes");
    let cluster = args.kubernetes.cluster().await?;
    let show = |report: &cluster_status::Report, is_ready: bool| {
        match (args.brief, args.view.output.output) {
            (true, _) if is_ready => print("OK\n")?,
            (true, _) => print(&format!("degraded: {}\n", report.first_problem(false).unwrap_or_default()))?,
            (false, Form::Table) => print(&report.text(args.verbose))?,
            (false, _) => args.view.output.value(report)?,
        }
        Ok(if is_ready { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    };
    let is_due = std::cell::Cell::new(args.wait);
    let round = async || {
        if is_due.replace(false) {
            let Args { timeout: limit, ignore_warnings, interactive: is_interactive, .. } = *args;
            let (report, is_ready) =
                cluster_status::wait(&cluster, &cluster_status::Wait { limit, ignore_warnings, is_interactive })
                    .await?;
            return show(&report, is_ready);
        }
        let report = cluster_status::read(&cluster).await?;
        show(&report, report.first_problem(true).is_none())
    };
    args.view.show(round).await
}

/// The output of --brief. An agent of an earlier version repeats all alarms there, so only the first line counts.
fn brief(health: &Healthz) -> String {
    format!("degraded: {}\n", shorten(&visible(&health.cilium.msg), REASON))
}

/// This command asks the members of the store, so that thousands of agents need not.
async fn member_states(args: &Args, within: Duration) -> Option<Vec<kvstore::MemberState>> {
    let options: BTreeMap<String, String> = args.view.socket.get(paths::OPTIONS).await.ok()?;
    let config = kvstore::Options::parse(options.get("kvstore-opt")?).ok()?.etcd_config().ok()?;
    Some(kvstore::member_states(&config, within).await)
}

/// What is wrong with voters of the store, and with this server's member. Whoever restarts servers one by one must not go on meanwhile.
async fn ill_voters(args: &Args) -> Option<String> {
    if let Some(fault) = server_fault() {
        return Some(format!("store members: {}", fault.problem));
    }
    let members = member_states(args, VOTERS_WITHIN).await?;
    let own = bootstrap::member_name(&bootstrap::Layout::default()).ok().flatten();
    let counts = |member: &&kvstore::MemberState| {
        !member.is_learner || own.as_ref().is_some_and(|own| own.as_str() == member.name)
    };
    let ill: Vec<String> = members.iter().filter(counts).filter(|it| !it.is_well()).map(ToString::to_string).collect();
    let fault = if ill.is_empty() { unlisted_member(&members)?.to_owned() } else { visible(&ill.join(", ")) };
    Some(format!("store members: {fault}"))
}

/// A removed member notes that in its data, which may be lost too. Members that do not answer may be listed under other names.
fn unlisted_member(members: &[kvstore::MemberState]) -> Option<&'static str> {
    let own = bootstrap::member_name(&bootstrap::Layout::default()).ok()??;
    let is_unlisted =
        !members.is_empty() && members.iter().all(|member| member.is_well() && member.name != own.as_str());
    is_unlisted.then_some("this server has no member in the store: run `causeway join ADDRESS TOKEN --server`")
}

/// The agent's alarms may end by themselves. A fault of this server does not, and the restart that they suggest would lose what a
/// member has only in memory.
async fn has_lasting_fault(args: &Args) -> bool {
    if server_fault().is_some() {
        return true;
    }
    let is_server = bootstrap::Layout::default().store().exists();
    is_server && ill_voters(args).await.is_some_and(|ill| ill.contains(kvstore::LOST_FILES))
}

/// What the store does not tell of this server.
pub(crate) fn server_fault() -> Option<ServerFault> {
    let layout = bootstrap::Layout::default();
    let needs_join = retired_member(&layout).map(str::to_owned).or_else(|| lost_key(&layout));
    needs_join
        .map(|problem| ServerFault { problem, fix: "causeway token --server    # on another server: prints the TOKEN" })
        .or_else(|| Some(ServerFault { problem: full_disk(&layout)?, fix: "df -h /etc/causeway" }))
}

fn lost_key(layout: &bootstrap::Layout) -> Option<String> {
    let lost = bootstrap::lost_key(layout)?;
    Some(format!(
        "this server has lost {}: run `causeway join ADDRESS TOKEN --server` with another one",
        lost.display()
    ))
}

fn full_disk(layout: &bootstrap::Layout) -> Option<String> {
    let pki = layout.pki();
    let space = nix::sys::statvfs::statvfs(&pki).ok().filter(|_| layout.store().exists())?;
    // Some file systems tell no size.
    (space.blocks() > 0 && space.blocks_available() == 0).then(|| {
        format!(
            "the disk of {} is full, so this server may miss new tokens and revocations: make room there",
            pki.display()
        )
    })
}

fn retired_member(layout: &bootstrap::Layout) -> Option<&'static str> {
    let data = super::downgrade::data_dir(layout).ok().filter(|_| layout.store().exists())?;
    if kvstore_server::has_writes_that_others_lack(&data) {
        return Some(
            "this server's member has stopped for good, with acknowledged writes that the others have forgotten: keep them by \
             `causeway recover --force`, or lose them by `causeway join ADDRESS TOKEN --server --force`",
        );
    }
    kvstore_server::is_retired(&data)
        .then_some("this server's member has stopped for good: run `causeway join ADDRESS TOKEN --server`")
}

/// A line for a store with several members.
async fn members(args: &Args, is_store_up: bool) -> Option<String> {
    let members = if is_store_up { member_states(args, MEMBERS_WITHIN).await } else { None };
    let members = members.unwrap_or_default();
    let own_fault = server_fault().map(|fault| fault.problem).or_else(|| unlisted_member(&members).map(str::to_owned));
    let msg = own_fault.iter().cloned().chain(members.iter().map(ToString::to_string));
    let msg = msg.collect::<Vec<_>>().join(", ");
    let is_well = own_fault.is_none() && members.iter().all(kvstore::MemberState::is_well);
    let level = if is_well { State::Ok } else { State::Warning };
    (!msg.is_empty()).then(|| format!("{:<15}{}\n", "Store members:", state(&Status { state: level, msg }, true)))
}

/// Which probe results to print.
async fn nodes(args: &Args) -> Result<String> {
    if !args.all_health && !args.verbose {
        return Ok(String::new());
    }
    let health: ClusterHealth = args.view.socket.get(paths::CLUSTER_HEALTH).await?;
    Ok(if args.verbose { health::details(&health) } else { health::lines(&health.nodes, &health.local.name) })
}

/// Everything if `verbose`, else a summary of limited length.
fn state(status: &Status, verbose: bool) -> String {
    let tone = match status.state {
        State::Ok | State::Disabled => Tone::Good,
        State::Warning => Tone::Doubtful,
        State::Failure => Tone::Bad,
    };
    let msg = visible(&status.msg);
    let msg = if verbose { msg } else { shorten(&msg, REASON) };
    format!("{}   {msg}", paint(tone, &format!("{:?}", status.state)))
}

fn text(health: &Healthz, verbose: bool, nodes: &str) -> String {
    let mut text = String::new();
    let mut line = |name: &str, value: &str| {
        // Writing to a string does not fail.
        writeln!(text, "{:<15}{value}", format!("{name}:")).ok();
    };
    line("KVStore", &state(&health.kvstore, verbose));
    line("Causeway", &state(&health.cilium, verbose));
    line("Node", &health.node);
    let versions = &health.versions;
    let store = versions.store.as_deref().unwrap_or("store not known yet");
    line("Versions", &format!("causeway {}, kernel {}, {}", versions.causeway, versions.kernel, visible(store)));
    // An agent of an earlier version does not report it.
    if !health.attachment.is_empty() {
        line("Attachment", &visible(&health.attachment));
    }
    line("IPAM", &sections::ipam(&health.ipam, verbose));
    let cluster = health.cluster_health.as_ref().map(|cluster| {
        // With --all-health all nodes are listed anyway.
        let summary = health::summary(cluster, &health.node);
        if nodes.is_empty() { summary } else { format!("{}\n{nodes}", summary.lines().next().unwrap_or_default()) }
    });
    text += &sections::mesh(&health.cluster_mesh, verbose);
    text += &cluster.unwrap_or_default();
    text += &sections::controllers(health, verbose);
    text += &sections::maps(&health.maps, verbose);
    text += &sections::sources(health, verbose);
    // The alarms come last, right above the prompt, in the remaining space.
    text += &match verbose {
        true => alarms::all(health),
        false => alarms::block(health, SCREEN.saturating_sub(cli_support::abridge::rows(&text))),
    };
    text
}

#[cfg(test)]
mod tests;
