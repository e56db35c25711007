//! `causeway leave`: takes this host out of its cluster, so that it can join another one.
//!
//! The host's files go last, so a run that was cut short can be repeated.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bootstrap::{Layout, Membership, WithoutMember, files};
use cli_support::output::print;
use kvstore::{Backend, Range};
use model::NodeName;
use netlink::Netlink;
use operator::NodeKeys;
use wire::own;

use super::host;

/// In the order in which they are stopped. The store follows when the host's keys are deleted.
const UNITS: [&str; 4] = ["causeway-hubble-relay", "causeway-agent", "causeway-join", "causeway-operator"];

/// The agent's directories by option, and where they are unless somebody chose others.
const DIRECTORIES: [(&str, &str); 2] = [("state-dir", "/var/run/causeway"), ("lib-dir", "/var/lib/causeway")];

/// How long the store has to answer the first request.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

const LAST_COPY: &str =
    "this server's member may be the last with the store's data, which leaving deletes: bring the store back first";

/// Take this host out of its cluster, so that it can join another one
///
/// Stops the host's processes, removes its node from the store, and deletes its certificates, its state and the network of
/// its pods. Manifests, and the options in agent.yaml and operator.yaml, stay.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Leave although that loses pods, writes, the mesh or the whole cluster; without it, the command lists what would be lost
    #[arg(long, short)]
    force: bool,
}

/// What this host is to the store.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    /// It has no data: a plain host, a clone, or a server after a run that has ended among the last files.
    Client,
    /// A server of a cluster on its owner's etcd. Whether there are others is not known.
    ServerOnOwnEtcd,
    OnlyMember,
    Member {
        others: usize,
    },
}

pub(crate) async fn run(args: &Args) -> Result<ExitCode> {
    let layout = Layout::default();
    let Some(member) = bootstrap::membership(&layout)? else {
        print("This host is in no cluster: nothing is changed.\n")?;
        return Ok(ExitCode::SUCCESS);
    };
    ensure!(nix::unistd::geteuid().is_root(), "only root can take this host out of cluster {}", member.own.name);
    let (part, doubt) = Part::of(&layout, &member).await?;
    let has_other_servers = matches!(part, Part::Member { .. });
    let mut losses = Vec::from_iter(doubt);
    let mut needs_learners = false;
    if has_other_servers {
        match bootstrap::without_own_member(&layout).await {
            Ok(WithoutMember::GoesOn) => {}
            Ok(WithoutMember::NeedsLearners) => needs_learners = true,
            // A store that works can remove the others, so no force is needed.
            Ok(WithoutMember::Stops(others)) => bail!(
                "nothing is changed: the store would have no majority without this host's member ({others}). Bring the other \
                 servers back, or first run `causeway kvstore member remove NAME` for those that are lost"
            ),
            Ok(WithoutMember::StaysDown(others)) => losses.push(format!("{LAST_COPY} ({others})")),
            Err(error) => losses.push(format!("{LAST_COPY} ({error:#})")),
        }
    }
    losses.extend(other_losses(&layout, &member, part)?);
    ensure!(
        args.force || losses.is_empty(),
        "nothing is changed: {}. To leave all the same, repeat with --force",
        losses.join(". Also, ")
    );
    if needs_learners {
        bootstrap::promote_heirs(&layout)
            .await
            .context("nothing is changed: the other server cannot take the store over")?;
    }
    let store_goes_on = has_other_servers || layout.has_own_etcd();
    let (node, options) = (host::node_name(&layout)?, bootstrap::options_of(&layout, "agent")?);
    let data_dir = super::downgrade::data_dir(&layout).unwrap_or_else(|_| layout.store_data.clone());
    // Of a symbolic link, only the link is removed.
    let store_data = data_dir.canonicalize().ok();
    let path = |option: &str, default: &str| PathBuf::from(options.get(option).map_or(default, String::as_str));
    tokio::task::block_in_place(|| UNITS.into_iter().try_for_each(bootstrap::disable))?;
    let socket = path("socket-path", api::paths::SOCKET);
    ensure!(
        std::os::unix::net::UnixStream::connect(&socket).is_err(),
        "an agent that systemd did not start runs at {}: stop it and this host's other processes, and repeat the command",
        socket.display()
    );
    if (store_goes_on || !member.is_first)
        && let Err(error) = remove_node(&layout, &member, &node).await
    {
        eprintln!(
            "warning: the node is not removed from the store: {error:#}; its keys expire, or `causeway node remove {node}` \
             on another host deletes them"
        );
    }
    if store_goes_on {
        clustermesh_commands::withdraw_readers(&layout).await?;
    }
    if has_other_servers && let Err(error) = bootstrap::remove_own_member(&layout).await {
        if !args.force {
            tokio::task::block_in_place(|| bootstrap::enable(bootstrap::of_server(&layout)))?;
            bail!("the store does not let this host's member go, so the host runs again: {error:#}");
        }
        eprintln!(
            "warning: the member is not removed: {error:#}; run `causeway kvstore member remove {node}` on another server"
        );
    }
    if part == (Part::Member { others: 2 }) {
        eprintln!("warning: two servers are left, and the store stops if either fails: add a third");
    }
    if has_other_servers && let Some(dir) = super::downgrade::backup_dir(&layout) {
        eprintln!("warning: the backups in {dir} end here: set backup-dir in store.yaml of another server");
    }
    if member.is_first || layout.store().exists() {
        tokio::task::block_in_place(|| {
            clustermesh_commands::stop_serving(&layout)?;
            bootstrap::disable("causeway-store")
        })?;
    }
    let pins = path("bpf-root", "/sys/fs/bpf/causeway");
    datapath::cleanup(&pins).with_context(|| format!("clean up after pins at {}", pins.display()))?;
    encryption::remove_all()?;
    remove_state(&options)?;
    // They hold the cluster's keys, and a recovery in the next cluster would ask for them.
    super::recover::rescue_files(&data_dir).iter().try_for_each(|file| files::remove(file))?;
    bootstrap::forget_cluster(&layout)?;
    if let Some(chosen) = store_data.filter(|chosen| chosen.read_dir().is_ok_and(|mut left| left.next().is_some())) {
        eprintln!("warning: remove the store's files in {}: they hold the cluster's keys", chosen.display());
    }
    let manifests = layout.config.join("manifests");
    print(&format!("This host has left cluster {}. The files in {} stay.\n", member.own.name, manifests.display()))?;
    Ok(ExitCode::SUCCESS)
}

/// `--force` agrees to all losses at once, so the refusal names them all.
fn other_losses(layout: &Layout, member: &Membership, part: Part) -> Result<Vec<String>> {
    let cluster = &member.own.name;
    let mut losses = Vec::new();
    if super::downgrade::data_dir(layout).is_ok_and(|data| kvstore_server::has_writes_that_others_lack(&data)) {
        losses.push(
            "this server has acknowledged writes that the other members have forgotten, which `causeway recover --force` would keep"
                .to_owned(),
        );
    }
    match part {
        Part::ServerOnOwnEtcd => losses.push(format!(
            "this is a server of cluster {cluster}: if it is the last one, its authority and its operator go with it"
        )),
        Part::OnlyMember => losses.push(format!(
            "this is the first host of cluster {cluster}: leaving deletes its store and its authority, and ends the cluster for all \
             its hosts"
        )),
        Part::Client | Part::Member { .. } => {}
    }
    let readers = match clustermesh_commands::readers(layout) {
        Ok(readers) => Vec::from_iter(readers.iter().map(ToString::to_string)).join(", "),
        // A damaged file must not keep --force from working.
        Err(error) => format!("their list cannot be read: {error:#}"),
    };
    if !readers.is_empty() {
        losses.push(format!(
            "other clusters read {cluster} through this host ({readers}), and would learn of no more changes until another \
             server runs `causeway clustermesh invite` for each"
        ));
    }
    // The kernel knows them also while the agent is down.
    let links = Netlink::open()?.links()?;
    let pods = links.iter().filter(|link| link.name.starts_with("lxc") && link.name != "lxc_health").count();
    if pods > 0 {
        losses.push(format!(
            "pods of this host would lose their network ({pods} in all), unless you delete those of `causeway endpoint list`"
        ));
    }
    Ok(losses)
}

/// Deletes the node's keys, unless they are those of another machine: this one may be its clone.
async fn remove_node(layout: &Layout, member: &Membership, node: &NodeName) -> Result<()> {
    let cluster = &member.own.name;
    let store = kvstore::Options::parse(&format!("etcd.config={}", layout.store_client().display()))?.connect().await?;
    let read = tokio::time::timeout(STORE_TIMEOUT, store.range(Range::key(own::node_key(cluster, node)))).await;
    let registered = read.context("it does not answer")??.kvs.pop().and_then(|kv| own::decode_registration(&kv.value));
    let addresses = Netlink::open()?.addresses(None)?;
    let is_here = |ip| addresses.iter().any(|(_, net)| net.addr() == ip);
    if registered.is_some_and(|holder| !holder.addresses.into_iter().any(is_here)) {
        eprintln!("node {node} stays in the store: it is registered at an address that this host does not have");
        return Ok(());
    }
    NodeKeys::find(&*store, cluster, node).await?.remove(&*store).await.map(drop)
}

/// Removes the agent's directories. One that the owner chose may have other files, so it is only named.
fn remove_state(options: &BTreeMap<String, String>) -> Result<()> {
    for (option, default) in DIRECTORIES {
        files::remove(Path::new(default))?;
        if let Some(chosen) = options.get(option).filter(|chosen| Path::new(chosen).exists()) {
            eprintln!("warning: remove the agent's files in {chosen} ({option}) before this host joins a cluster");
        }
    }
    Ok(())
}

// === impl Part ===

impl Part {
    /// With what the user must agree to.
    async fn of(layout: &Layout, member: &Membership) -> Result<(Self, Option<String>)> {
        if layout.has_own_etcd() {
            return Ok((if member.is_first { Self::ServerOnOwnEtcd } else { Self::Client }, None));
        }
        let has_store = layout.store().exists() || layout.store_data.exists();
        if has_store && let Some(original) = bootstrap::original_server(layout).await? {
            let doubt = format!(
                "this host has the files of the server at {original}, which runs; leaving deletes them here, and the server stays as \
                 it is"
            );
            return Ok((Self::Client, Some(doubt)));
        }
        let alone = if has_store && member.is_first { Self::OnlyMember } else { Self::Client };
        if !bootstrap::may_have_other_servers(layout) {
            return Ok((alone, None));
        }
        Ok(match bootstrap::count_members(layout).await {
            Ok(count) if count.others > 0 => (Self::Member { others: count.others }, None),
            Err(error) if has_store => (alone, Some(format!("{LAST_COPY} ({error:#})"))),
            Ok(_) | Err(_) => (alone, None),
        })
    }
}
