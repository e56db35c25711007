//! Checks everything that an agent needs before it changes anything: consistent options, a capable kernel, and
//! directories that no other agent uses. A failed check leaves nothing behind.
//!
//! It does not check whether etcd answers: an agent can start without it.

mod directory;
mod port;
mod refusals;

use anyhow::{Result, bail, ensure};
use model::ClusterIdLayout;
use netlink::Netlink;

use crate::{Args, range_check};

pub(crate) use directory::Held;
pub use port::{Holder, holder};
pub use refusals::{Refusal, Subject, refusals};

/// Longest path of a Unix socket: the size of `sun_path` without the terminating zero byte.
const MAX_SOCKET_PATH: usize = 107;

/// Returns the options with the defaults that the agent finds out by itself; `None` if it cannot.
pub fn completed(args: &Args, netlink: &mut Netlink) -> Option<Args> {
    crate::defaults::complete(args, netlink).ok()
}

/// Checks everything, and then locks the directories for as long as the result lives.
pub(crate) fn check(args: &Args, netlink: &mut Netlink) -> Result<Held> {
    let places = [("--state-dir", &args.state_dir), ("--lib-dir", &args.lib_dir)];
    let owner = directory::Owner { cluster: args.own.name.to_string(), id: args.own.id.get() };
    for (option, path) in places {
        directory::check(option, path, (!args.allow_cluster_change).then_some(&owner))?;
    }
    if !crate::pod_ranges::are_handed_out(args) {
        crate::node::own(args)?;
        range_check::check(args, netlink)?;
    }
    kvstore::Options::parse(&args.kvstore_opt)?.check()?;
    directory::check_socket(&args.socket_path)?;
    // Check this before anything that another agent of this node would hold, so that the error names its process ID.
    directory::not_running(&args.socket_path)?;
    directory::not_held("--bpf-root", &args.bpf_root)?;
    features(args)?;
    port::check(args.tunnel_port(), netlink)?;
    for address in std::iter::once(args.agent_health_addr).chain(args.prometheus_serve_addr) {
        port::check_listen(address)?;
    }
    directory::take(&places, &owner)
}

/// Checks that the options are consistent. Returns the layout of identity numbers.
pub(crate) fn layout(args: &Args) -> Result<ClusterIdLayout> {
    args.own.check()?;
    options(args)?;
    Ok(args.own.layout)
}

fn options(args: &Args) -> Result<()> {
    if args.kvstore != "etcd" {
        bail!("--kvstore {:?} is not supported; supported is etcd", args.kvstore);
    }
    let length = args.socket_path.as_os_str().len();
    ensure!(
        length <= MAX_SOCKET_PATH,
        "--socket-path has {length} bytes, and the kernel takes at most {MAX_SOCKET_PATH}: choose a shorter one"
    );
    ensure!(
        args.traffic.kube_proxy_replacement || !args.traffic.announcements.enable_l2_announcements,
        "--enable-l2-announcements needs --kube-proxy-replacement, which serves the announced addresses"
    );
    range_check::check_options(args)
}

/// Checks the features that the datapath needs. The error lists all in one line, each marked as present or missing.
fn features(args: &Args) -> Result<()> {
    let features = datapath::features(&args.bpf_root);
    if features.iter().all(|feature| feature.missing.is_none()) {
        return Ok(());
    }
    let marked = |feature: &datapath::Feature| match &feature.missing {
        None => format!("✓ {}", feature.name),
        Some(why) => format!("✗ {} ({why})", feature.name),
    };
    let list: Vec<String> = features.iter().map(marked).collect();
    bail!("the datapath needs what this kernel or this process lacks: {}", list.join(", "))
}
