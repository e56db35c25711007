//! `causeway bpf`: reads the pinned maps directly. It needs a running agent only to look up the name of an endpoint.

mod ct;
mod endpoint;
mod entries;
mod ipcache;
mod lb;
mod maglev;
mod metrics;
mod policy;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use cli_support::client::Socket;
use cli_support::endpoint_name::EndpointName;
use cli_support::output::Output;
use datapath::kernel::Pinned;
use datapath::{MapId, dump};
use model::Protocol;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Directory in which the maps are pinned
    #[arg(long, global = true, env = "CAUSEWAY_BPF_ROOT", default_value = "/sys/fs/bpf/causeway", value_parser = agent::pins)]
    bpf_root: PathBuf,
    #[command(flatten)]
    socket: Socket,
    #[command(flatten)]
    output: Output,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// IP prefixes with their identities and tunnel endpoints
    #[command(subcommand)]
    Ipcache(ipcache::Ipcache),
    /// Policy entries of endpoints
    #[command(subcommand)]
    Policy(Policy),
    /// Services and their backends
    #[command(subcommand)]
    Lb(lb::Lb),
    /// Tracked connections
    #[command(subcommand)]
    Ct(ct::Ct),
    /// Counters of forwarded and dropped packets
    #[command(subcommand)]
    Metrics(List),
    /// Local endpoints by address
    #[command(subcommand)]
    Endpoint(List),
    /// Flows that the node translates: from outside to services, and masqueraded ones
    #[command(subcommand)]
    Nat(List),
    /// Sockets of the node's processes that were given a backend
    #[command(subcommand)]
    Socknat(List),
    /// Destinations that are not masqueraded
    #[command(subcommand)]
    Ipmasq(List),
    /// The last backend of each client of a service with session affinity
    #[command(subcommand)]
    Affinity(List),
    /// Recent datagrams that came in fragments
    #[command(subcommand)]
    Frag(List),
    /// Lookup tables of services that select backends by Maglev
    #[command(subcommand)]
    Maglev(maglev::Maglev),
    /// The egress gateway of each pod and destination
    #[command(subcommand)]
    Egress(List),
    /// Identities that other nodes have proved to host
    #[command(subcommand)]
    Auth(List),
    /// Limits of endpoints, with the bandwidth manager
    #[command(subcommand)]
    Bandwidth(List),
}

#[derive(clap::Subcommand)]
enum List {
    /// List all entries
    List,
}

#[derive(clap::Subcommand)]
enum Policy {
    /// List the policy entries of all endpoints
    List,
    /// Show the policy entries of one endpoint
    Get {
        /// ID of the endpoint, or NAMESPACE/NAME
        #[arg(required_unless_present = "all")]
        endpoint: Option<EndpointName>,
        /// Show all endpoints, like `list`
        #[arg(long, conflicts_with = "endpoint")]
        all: bool,
    },
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let mut kernel = Pinned::new(&args.bpf_root);
    let from = || format!("read the maps pinned at {}: --bpf-root chooses another place", args.bpf_root.display());
    let output = args.output;
    match args.command {
        Command::Ipcache(command) => ipcache::run(output, &command, dump::ipcache(&mut kernel).with_context(from)?)?,
        Command::Policy(Policy::List | Policy::Get { endpoint: None, .. }) => {
            policy::show(output, dump::policy(&mut kernel, None).with_context(from)?)?;
        }
        Command::Policy(Policy::Get { endpoint: Some(endpoint), .. }) => {
            let endpoint = endpoint.number(&args.socket).await?;
            let set = find(&mut kernel, endpoint).with_context(from)??[0].identity;
            policy::show(output, dump::policy(&mut kernel, Some(set)).with_context(from)?)?;
        }
        Command::Lb(command) => lb::run(output, &mut kernel, &command).with_context(from)?,
        Command::Maglev(command) => maglev::run(output, &mut kernel, &command).with_context(from)?,
        Command::Egress(List::List) => {
            entries::show(output, &mut kernel, &[MapId::Egress], &["SOURCE IP AND DESTINATION CIDR", "WAY OUT"])
                .with_context(from)?
        }
        Command::Auth(List::List) => {
            entries::show(output, &mut kernel, &[MapId::Auth], &["IDENTITY AND NODE", "END"]).with_context(from)?
        }
        Command::Bandwidth(List::List) => {
            entries::show(output, &mut kernel, &[MapId::Bandwidth], &["ENDPOINT", "LIMITS"]).with_context(from)?
        }
        Command::Ct(command) => {
            let endpoint = command.endpoint(&args.socket).await?;
            ct::run(output, &mut kernel, &command, endpoint).with_context(from)?
        }
        Command::Nat(List::List) => {
            entries::show(output, &mut kernel, &MapId::NAT, &["FLOW", "TRANSLATED TO"]).with_context(from)?
        }
        Command::Socknat(List::List) => {
            entries::show(output, &mut kernel, &[MapId::Sockets], &["SOCKET AND BACKEND", "FRONTEND"])
                .with_context(from)?
        }
        Command::Ipmasq(List::List) => {
            entries::show(output, &mut kernel, &[MapId::NoMasquerade], &["IP PREFIX/ADDRESS"]).with_context(from)?
        }
        Command::Affinity(List::List) => {
            entries::show(output, &mut kernel, &[MapId::Affinity], &["CLIENT", "BACKEND"]).with_context(from)?
        }
        Command::Frag(List::List) => {
            entries::show(output, &mut kernel, &[MapId::Fragments], &["DATAGRAM", "PORTS"]).with_context(from)?
        }
        Command::Metrics(List::List) => metrics::show(output, dump::metrics(&mut kernel).with_context(from)?)?,
        Command::Endpoint(List::List) => endpoint::show(output, dump::endpoints(&mut kernel).with_context(from)?)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// The entries of one endpoint, at least one. The inner error is a mistake of the user, the outer one comes from the
/// kernel.
fn find(kernel: &mut Pinned, endpoint: u16) -> Result<Result<Vec<dump::EndpointDump>>> {
    let mut rows = dump::endpoints(kernel)?;
    rows.retain(|row| row.id == endpoint);
    Ok(match rows.is_empty() {
        true => missing(endpoint),
        false => Ok(rows),
    })
}

fn missing<T>(endpoint: u16) -> Result<T> {
    bail!("there is no endpoint {endpoint} in the kernel; `causeway bpf endpoint list` shows them")
}

fn protocol(number: u8) -> String {
    Protocol::from_number(number).map_or_else(|| number.to_string(), |proto| proto.to_string())
}
