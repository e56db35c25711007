//! `cargo xtask demo`: installs and builds what is missing, then runs `causeway demo` with its files in `target/demo`.

use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::{kubernetes, peers, repo, setup};

/// How the demo runs.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Leave it running and say how to enter it
    #[arg(long)]
    keep: bool,
    /// Remove what an earlier run left
    #[arg(long, conflicts_with = "keep")]
    down: bool,
    /// Break everything that can be broken, not only what is quickly mended; with Go, Cilium's Hubble reads flows too
    #[arg(long)]
    long: bool,
    /// Kind of the stores: embedded (the default), or etcd
    #[arg(long)]
    store: Option<String>,
    /// Number of members of each store; 1 by default
    #[arg(long, conflicts_with = "kubernetes")]
    store_members: Option<u8>,
    /// How many clusters, 2 to 4; from three on they meet through API servers and mirrors, with TLS
    #[arg(long)]
    clusters: Option<u32>,
    /// Encrypt by WireGuard, and prove that the underlay shows nothing of the pods
    #[arg(long, conflicts_with = "only")]
    enable_wireguard: bool,
    /// On real Kubernetes nodes, installed by the Helm chart; needs Go and micromamba
    #[arg(long, conflicts_with_all = ["store", "clusters"])]
    kubernetes: bool,
    /// With --kubernetes: run these proofs or chaos scenarios against the clusters that --keep has left
    #[arg(long, value_name = "NAME,...", requires = "kubernetes")]
    only: Option<String>,
    /// With --kubernetes and --keep: end after this proof
    #[arg(long, value_name = "NAME", requires_all = ["kubernetes", "keep"], conflicts_with_all = ["only", "long"])]
    until: Option<String>,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    if !repo::is_root() {
        bail!(
            "the demo makes network namespaces and loads eBPF programs, which needs root; run\n    sudo -E env \"PATH=$PATH\" cargo xtask demo"
        );
    }
    let mut demo = if args.kubernetes { on_kubernetes(args)? } else { on_plain_nodes(args)? };
    for (set, flag) in [
        (args.keep, "--keep"),
        (args.down, "--down"),
        (args.long, "--long"),
        (args.enable_wireguard, "--enable-wireguard"),
    ] {
        if set {
            demo.arg(flag);
        }
    }
    // Replaces this process, so that signals go to the demo.
    Err(demo.exec()).context("start the demo")
}

fn on_plain_nodes(args: &Args) -> Result<Command> {
    setup::run(setup::Purpose::Demo)?;
    if args.long {
        peers::build_these(&["hubble", "hubble-relay"])?;
    }
    repo::build(&["causeway", "causeway-next", "causeway-cni"])?;
    if args.keep {
        // For scripts that start servers in the pods of a kept demo.
        repo::build(&["testbed"])?;
    }
    let mut demo = Command::new(repo::target().join("debug/causeway"));
    demo.current_dir(repo::root()).arg("demo").arg("--dir").arg(repo::target().join("demo"));
    demo.args(args.store.iter().map(|store| format!("--store={store}")));
    demo.args(args.store_members.map(|count| format!("--store-members={count}")));
    demo.args(args.clusters.map(|clusters| format!("--clusters={clusters}")));
    Ok(demo)
}

fn on_kubernetes(args: &Args) -> Result<Command> {
    if args.long || args.only.as_ref().is_some_and(|names| names.contains("karpenter")) {
        kubernetes::install_karpenter()?;
    }
    let mut demo = if args.down || args.only.is_some() {
        repo::build(&["testbed"])?;
        kubernetes::stage_command("debug")
    } else {
        kubernetes::stage()?
    };
    demo.args(args.only.iter().map(|names| format!("--only={names}"))).args(args.long.then_some("--chaos"));
    demo.args(args.until.iter().map(|name| format!("--until={name}")));
    Ok(demo)
}
