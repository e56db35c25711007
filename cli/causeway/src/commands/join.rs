//! `causeway join`: adds this host to a cluster.

use std::net::{IpAddr, Ipv4Addr};
use std::process::ExitCode;
use std::time::SystemTime;

use anyhow::{Result, bail, ensure};
use bootstrap::{Address, FormerData, Layout, Newcomer, OTHER_HOSTS, OwnStore, ServerKit, Started, Token};
use kvstore_server::RecoverError;
use model::NodeName;

use super::host::{self, Host};

/// Add this host to a cluster that was created on another host
///
/// `causeway up` on any server of the cluster prints the complete command. On a host that has joined, the
/// command follows a first host that has another address. With --server it also brings back a server whose member was
/// removed, has lost its data, or is of the store from before a recovery.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Name or address of a server, such as the cluster's first host, with :PORT if it is not 2381
    #[arg(value_name = "ADDRESS")]
    first_host: Address,
    /// Token that `causeway token` prints on a server
    token: Token,
    /// Address at which other nodes reach this host [default: the source address of connections to that server]
    #[arg(long, value_name = "IP")]
    address: Option<Ipv4Addr>,
    /// Also run a member of the store, an operator and a join server; needs the token of `causeway token --server`
    #[arg(long)]
    server: bool,
    /// Go on although this host uses another store that works, or this server has acknowledged writes that the other members have
    /// forgotten; those are lost
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    host: Host,
}

pub(crate) async fn run(mut args: Args) -> Result<ExitCode> {
    let layout = args.host.layout();
    if !args.server {
        return join(&args, &layout).await;
    }
    let node = host::node_name(&layout)?;
    bootstrap::renew_early_certificates(&layout)?;
    let (kit, local) = bootstrap::fetch_server_kit(&args.first_host, &args.token, &node).await?;
    args.token = kit.plain_token(&args.token);
    // The agent of a server that comes back may reach no store before its own member runs.
    let is_server = layout.store().exists() && is_own_token(&args, &layout)?;
    if !is_server && join(&args, &layout).await? != ExitCode::SUCCESS {
        return Ok(ExitCode::FAILURE);
    }
    let chosen = bootstrap::options_of(&layout, "agent")?.get("ipv4-node").and_then(|address| address.parse().ok());
    let IpAddr::V4(address) = args.address.or(chosen).map_or(local, IpAddr::V4) else {
        bail!("a server needs an IPv4 address: give --address");
    };
    if is_server && bootstrap::replace_lost_keys(&layout, &kit, &node, address)? {
        eprintln!("the certificates and keys that this server had lost are replaced");
        tokio::task::block_in_place(|| bootstrap::restart(bootstrap::of_server(&layout)))?;
    }
    let has_rejoined = is_server && rejoin(&args, &layout, &kit, &node, address).await?;
    if !layout.store().exists() {
        bootstrap::become_server(&layout, &kit, &node, address).await?;
    }
    let units = bootstrap::of_server(&layout);
    if layout.has_own_etcd() {
        if tokio::task::block_in_place(|| bootstrap::enable(units))? == Started::NotInstalled {
            eprintln!("start the join server and the operator by hand");
        }
        eprintln!("this host is a server");
        return Ok(ExitCode::SUCCESS);
    }
    if tokio::task::block_in_place(|| bootstrap::enable(&units[..1]))? == Started::NotInstalled {
        eprintln!(
            "start `causeway kvstore serve --config-file {}` by hand, then the join server and the operator",
            layout.store().display()
        );
    }
    bootstrap::use_own_store(&layout, address, args.host.wait).await?;
    super::recover::outdate_rescue(&super::downgrade::data_dir(&layout)?)?;
    let since = SystemTime::now();
    if has_rejoined {
        tokio::task::block_in_place(|| bootstrap::restart(&units[1..]))?;
    }
    if tokio::task::block_in_place(|| bootstrap::enable(units))? == Started::Yes && is_server {
        args.host.wait_ready(since).await?;
    }
    let members = bootstrap::count_members(&layout).await?;
    eprintln!("this host is a server, and the store has {} members", members.all);
    if members.is_learner && members.all % 2 == 0 {
        eprintln!("its member votes once there is one more: only an odd number of voters survives more failures");
    }
    Ok(ExitCode::SUCCESS)
}

fn is_own_token(args: &Args, layout: &Layout) -> Result<bool> {
    let authority = bootstrap::membership(layout)?.and_then(|member| member.authority);
    Ok(authority.as_deref() == Some(args.token.authority()))
}

async fn rejoin(args: &Args, layout: &Layout, kit: &ServerKit, node: &NodeName, address: Ipv4Addr) -> Result<bool> {
    let data = super::downgrade::data_dir(layout)?;
    let stored = kvstore_server::has_member(&data)?.then(|| kvstore_server::inspect(&data));
    let former = if let Some(stored) = stored.filter(|stored| !stored.as_ref().is_err_and(RecoverError::is_unreadable))
    {
        FormerData::Usable { store_id: stored.ok().and_then(|stored| stored.cluster_ids.last().copied()) }
    } else if kvstore_server::has_writes_that_others_lack(&data) && !args.force {
        FormerData::LastCopy
    } else {
        FormerData::Dispensable
    };
    let announce = || {
        eprintln!(
            "this server becomes a new member of the store; writes that only its former one has will be lost, and that one's files \
             go to {}/before-*",
            data.display()
        );
    };
    bootstrap::rejoin(layout, (&args.first_host, kit), (node, address), (&data, former), announce).await
}

async fn join(args: &Args, layout: &Layout) -> Result<ExitCode> {
    let since = SystemTime::now();
    let own = match bootstrap::membership(layout)? {
        Some(member) => {
            ensure!(
                member.authority.is_some() || !layout.store_client().exists(),
                "nothing is changed: this host has lost {}. Copy it from another host, and repeat the command",
                layout.pair("ca").0.display()
            );
            ensure!(
                member.authority.as_deref() == Some(args.token.authority()),
                "this host belongs to cluster {} already, and the token is for another: nothing is changed; `causeway \
                 leave` takes the host out of it",
                member.own.name
            );
            eprintln!("this host belongs to cluster {} already", member.own.name);
            if !member.is_first && !layout.has_own_etcd() {
                join_again(args, layout).await?;
            } else if !layout.has_own_etcd() {
                let server = &args.first_host;
                ensure!(
                    bootstrap::compare_stores(layout, server).await? != Some(OwnStore::Works),
                    "nothing is changed: this server's store works, and that of {server} is a second one. On the servers of the \
                     store that you give up, run `systemctl stop causeway-store` and `causeway join ADDRESS TOKEN --server`"
                );
            }
            member.own
        }
        None => bootstrap::join(layout, &args.first_host, &args.token, &newcomer(args, layout)?).await?,
    };
    let started = tokio::task::block_in_place(|| bootstrap::enable(&OTHER_HOSTS))?;
    let is_ready = match started {
        Started::Yes => {
            args.host.wait_ready(since).await?;
            true
        }
        Started::NotInstalled => args.host.start_by_hand(&[host::process(layout, "agent")]).await,
    };
    if is_ready {
        eprintln!("this host is one of cluster {}, with its applied objects", own.name);
        eprintln!("if other hosts have files in {}, copy them here", layout.config.join("manifests").display());
    }
    Ok(if is_ready { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// For a plain host whose store has moved, or was restored.
async fn join_again(args: &Args, layout: &Layout) -> Result<()> {
    let (server, host) = (&args.first_host, newcomer(args, layout)?);
    let compare = async || {
        let own = bootstrap::compare_stores(layout, server).await?;
        ensure!(
            args.force || own != Some(OwnStore::Works),
            "nothing is changed: this host's store works, and that of {server} is another one. If that is a mistaken recovery, bring \
             its server back by `causeway join ADDRESS TOKEN --server`. With --force this host follows it, and its present store may stop"
        );
        Ok(own)
    };
    let mut own = compare().await?;
    if bootstrap::join_again(layout, server, &args.token, &host).await? {
        eprintln!("its store is from before this host joined, and has admitted it again");
        own = compare().await?;
    }
    if own.is_none() {
        return Ok(());
    }
    if let Err(error) = bootstrap::name_former_members(layout, server, &args.token, &host.node).await {
        eprintln!("warning: the server is not told of this host's former store, so see that it stays off: {error}");
    }
    bootstrap::follow_store(layout, server)?;
    eprintln!("its store has moved: {} has the new address", layout.store_client().display());
    tokio::task::block_in_place(|| bootstrap::restart(&["causeway-agent", "causeway-operator"]))
}

fn newcomer(args: &Args, layout: &Layout) -> Result<Newcomer> {
    let agent = bootstrap::options_of(layout, "agent")?;
    Ok(Newcomer {
        node: host::node_name(layout)?,
        address: args.address.or_else(|| agent.get("ipv4-node")?.parse().ok()),
        take_over: agent.get("take-over").is_some_and(|value| value == "true"),
    })
}
