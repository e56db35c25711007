//! `causeway up`: creates a cluster on this host.

use std::net::Ipv4Addr;
use std::process::ExitCode;
use std::time::SystemTime;

use anyhow::Result;
use bootstrap::{EtcdOptions, Layout, SetupOptions, Started};
use cli_support::output::print;
use kvstore_server::RecoverError;
use model::{ClusterId, ClusterName, Prefix};

use super::host::{self, Host};
use super::recover::{Recovery, Source};

/// Begin a cluster on this host: certificates, configuration, store, operator and agent
///
/// Prints the command by which other hosts join. Run again it changes nothing that exists, and says how things stand.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Name of the cluster [default: this host's name]
    #[arg(long)]
    cluster_name: Option<ClusterName>,
    /// Its number in a mesh, different for each cluster [default: follows from the name]
    #[arg(long)]
    cluster_id: Option<ClusterId>,
    /// This host's address for other hosts; if the host has lost the one it had, the store moves to this one [default: that of the default route's device]
    #[arg(long, value_name = "IP")]
    address: Option<Ipv4Addr>,
    /// Addresses of the cluster's pods; no network of any host may have them [default: 10.<cluster-id>.0.0/16]
    #[arg(long, value_name = "RANGE")]
    cluster_pool_ipv4_cidr: Option<Prefix>,
    /// Encrypt the packets of pods between hosts, by WireGuard; hosts that join do the same
    #[arg(long)]
    enable_wireguard: bool,
    /// Make this server's member the only one of the store, after most servers are lost for good: the same as `causeway recover`
    #[arg(long)]
    force_new_cluster: bool,
    #[command(flatten)]
    etcd: EtcdOptions,
    #[command(flatten)]
    host: Host,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let layout = args.host.layout();
    args.etcd.check().await?;
    let options = SetupOptions {
        etcd: args.etcd,
        name: args.cluster_name,
        id: args.cluster_id,
        address: args.address,
        pool: args.cluster_pool_ipv4_cidr,
        enable_wireguard: args.enable_wireguard,
        node: host::node_name(&layout)?,
        is_only_member: args.force_new_cluster || args.address.is_none() || is_only_member(&layout),
    };
    if args.force_new_cluster {
        Recovery::check(&layout, &options, Source::OwnData, false).await?.carry_out(&layout).await?;
    } else if let Some(moving) = Recovery::of_move(&layout, &options).await? {
        match moving.carry_out_quietly(&layout).await {
            Err(error) if matches!(error.downcast_ref(), Some(RecoverError::Locked(_))) => eprintln!(
                "the store was started by hand and still runs, so it keeps its ID: if this machine is a copy, keep the original off"
            ),
            changed => changed?,
        }
    }
    set_up(&args.host, &options).await
}

/// False if that is not known.
fn is_only_member(layout: &Layout) -> bool {
    let stored = || kvstore_server::inspect(&super::downgrade::data_dir(layout).ok()?).ok();
    !bootstrap::may_have_other_servers(layout) || stored().is_some_and(|stored| stored.other_members.is_empty())
}

/// Writes what is missing, starts the processes, and prints the command for other hosts.
pub(super) async fn set_up(host: &Host, options: &SetupOptions) -> Result<ExitCode> {
    let layout = host.layout();
    let setup = bootstrap::set_up(&layout, options, operator::default_pool)?;
    let own = &setup.own;
    let since = SystemTime::now();
    match setup.written.len() {
        _ if setup.moved_from.is_some() => {
            eprintln!("the store of cluster {} moves to {}", own.name, setup.address);
            tokio::task::block_in_place(|| bootstrap::restart(bootstrap::of_server(&layout)))?;
        }
        0 if options.etcd.is_given() => {
            eprintln!("this host now has these endpoints and certificates for etcd, and gives them to hosts that join");
            tokio::task::block_in_place(|| bootstrap::restart(bootstrap::of_server(&layout)))?;
        }
        0 => eprintln!("cluster {} (number {}) is set up on this host already", own.name, own.id),
        count => {
            let place = layout.config.display();
            eprintln!("cluster {} (number {}) is set up on this host: {count} files in {place}", own.name, own.id);
        }
    }
    let started = tokio::task::block_in_place(|| bootstrap::enable(bootstrap::of_server(&layout)))?;
    let is_ready = match started {
        Started::Yes => {
            host.wait_ready(since).await?;
            true
        }
        Started::NotInstalled => host.start_by_hand(&by_hand(&layout)).await,
    };
    match setup.moved_from {
        None => eprintln!("other hosts join by this command, as root:"),
        Some(old) => {
            let served = bootstrap::options_of(&layout, "apiserver")?.remove("listen-client-urls");
            if served.is_some_and(|urls| urls.contains(&format!("//{old}:"))) {
                eprintln!(
                    "other clusters look for this one at {old}: run `causeway clustermesh disable`, and invite each again"
                );
            }
            eprintln!("every other host of the cluster finds the store by this command, as root:");
        }
    }
    // A restored store may have a later token than this host's files.
    let has_shared = started == Started::Yes && bootstrap::share_secrets(&layout).await.is_ok();
    let token = if has_shared { bootstrap::current(&layout)? } else { setup.token };
    print(&format!("causeway join {} {token}\n", setup.address))?;
    Ok(if is_ready { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// What the units would run.
fn by_hand(layout: &Layout) -> Vec<String> {
    let (cluster, store) = (layout.cluster(), layout.store());
    let process = |name: &str| host::process(layout, name);
    let all = [
        format!("causeway kvstore serve --config-file {}", store.display()),
        format!("causeway join-server --config {} --pki-dir {}", cluster.display(), layout.pki().display()),
        process("operator"),
        process("agent"),
    ];
    all[usize::from(layout.has_own_etcd())..].to_vec()
}
