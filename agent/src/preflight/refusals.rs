//! Finds all reasons why an agent would not start, and not only the first one. `causeway preflight` shows them.
//!
//! Missing kernel features are not included: [`datapath::features`] lists them.

use anyhow::{Context, Result};
use netlink::Netlink;

use super::port::{self, Holder, holder};
use super::{directory, layout};
use crate::{Args, range_check};

/// One reason why an agent would not start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The part that has the problem.
    pub subject: Subject,
    /// The agent's error message.
    pub message: String,
    /// The process that uses a port that the agent needs.
    pub holder: Option<Holder>,
}

/// The part of the agent's needs that a refusal is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// An agent already runs here. Nothing else is checked then, because it holds what a second one would need.
    Running,
    /// An invalid option, or options that contradict each other.
    Options,
    /// A directory of the agent.
    Directories,
    /// The tunnel's UDP port.
    TunnelPort,
    /// A TCP port that the agent listens on.
    ListenPort,
}

/// Makes the same checks as an agent that starts, and changes nothing.
pub fn refusals(args: &Args) -> Vec<Refusal> {
    let refusal = |subject, result: Result<()>| {
        let error = result.err()?;
        Some(Refusal { subject, message: format!("{error:#}"), holder: None })
    };
    let of_port = |subject, protocol, port, result| {
        let refusal = refusal(subject, result)?;
        Some(Refusal { holder: holder(protocol, port), ..refusal })
    };
    if let Some(running) = refusal(Subject::Running, directory::not_running(&args.socket_path)) {
        return vec![running];
    }
    let mut netlink = match Netlink::open().context("reach the kernel's routing tables") {
        Ok(netlink) => netlink,
        Err(error) => return refusal(Subject::Options, Err(error)).into_iter().collect(),
    };
    let owner = directory::Owner { cluster: args.own.name.to_string(), id: args.own.id.get() };
    let owner = (!args.allow_cluster_change).then_some(&owner);
    let args = match crate::defaults::complete(args, &mut netlink) {
        Ok(args) => args,
        Err(error) => return refusal(Subject::Options, Err(error)).into_iter().collect(),
    };
    let mut found = vec![
        refusal(Subject::Options, layout(&args).map(drop)),
        refusal(Subject::Directories, directory::check("--state-dir", &args.state_dir, owner)),
        refusal(Subject::Directories, directory::check("--lib-dir", &args.lib_dir, owner)),
        refusal(Subject::Directories, directory::check_socket(&args.socket_path)),
        refusal(Subject::Directories, directory::not_held("--bpf-root", &args.bpf_root)),
        of_port(Subject::TunnelPort, "udp", args.tunnel_port(), port::check(args.tunnel_port(), &mut netlink)),
    ];
    if !crate::pod_ranges::are_handed_out(&args) {
        let usable = crate::node::own(&args).and_then(|_| range_check::check(&args, &mut netlink));
        found.push(refusal(Subject::Options, usable));
    }
    let listens = std::iter::once(args.agent_health_addr).chain(args.prometheus_serve_addr);
    found.extend(
        listens.map(|address| of_port(Subject::ListenPort, "tcp", address.port(), port::check_listen(address))),
    );
    found.into_iter().flatten().collect()
}
