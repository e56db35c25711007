//! `causeway`: every process and every user command in one binary.
//!
//! A command reads the agent's local API, the pinned maps (`bpf ...`), or a store (`kvstore ...`), and prints the
//! result. It has no other logic.

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use cli_support::output;

/// Unlike the standard one it does not panic when the reader has gone, which would end a command between two of its changes.
macro_rules! eprintln {
    ($($text:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($text)*);
    }};
}

mod commands;
mod labels;
mod sources;
mod sys;
mod usage;

/// Cilium's etcd mode and ClusterMesh
#[derive(Parser)]
#[command(name = "causeway", version, propagate_version = true, max_term_width = 100)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Install Causeway in a Kubernetes cluster, with Helm
    #[command(disable_version_flag = true)]
    Install(Box<commands::install::Install>),
    /// Upgrade Causeway in a Kubernetes cluster, or change its Helm values
    #[command(disable_version_flag = true)]
    Upgrade(Box<commands::install::Upgrade>),
    /// Show whose defaults this installation has, and what those of the newest release would change
    Defaults(commands::defaults::Args),
    /// Prepare this host or a Kubernetes cluster for an older release, and say what is lost there
    PrepareDowngrade(commands::downgrade::Args),
    /// Create a cluster on this host: certificates, configuration, store, operator and agent
    Up(commands::up::Args),
    /// Add this host to a cluster that was created on another host
    Join(commands::join::Args),
    /// Take this host out of its cluster, so that it can join another one
    Leave(commands::leave::Args),
    /// Bring the store back on this server, after most servers are lost or from a snapshot
    Recover(commands::recover::Args),
    /// Print the token that other hosts need to join this cluster
    Token(commands::token::Args),
    /// Create or change Services, policies and other objects for all hosts of the cluster
    Apply(commands::objects::apply::Args),
    /// Show applied objects
    Get(commands::objects::get::Args),
    /// Delete applied objects
    Delete(commands::objects::delete::Args),
    /// Run the server through which other hosts join this cluster
    JoinServer(Box<bootstrap::ServerArgs>),
    /// Run the agent of this node
    Agent(Box<agent::Args>),
    /// Run the operator of this cluster
    Operator(Box<operator::Args>),
    /// Export this cluster's state to other clusters, and mirror theirs
    #[command(subcommand)]
    ClustermeshApiserver(ApiServer),
    /// Check whether this machine can run an agent, and print commands that fix what is missing
    Preflight(Box<diagnostics::preflight::Args>),
    /// Show the status of this node's agent, or of a Kubernetes cluster
    Status(commands::status::Args),
    /// Show which nodes this node can reach
    Health(commands::health::Args),
    /// List, connect and inspect the endpoints (pods) of this node
    Endpoint(commands::endpoint::Args),
    /// List and look up security identities
    Identity(commands::identity::Args),
    /// List IP prefixes and their identities
    Ip(commands::ip::Args),
    /// List the nodes of all clusters, and remove dead ones
    Node(commands::node::Args),
    /// List services and their backends
    Service(commands::service::Args),
    /// Show BGP sessions and routes, of this node or of a Kubernetes cluster
    Bgp(commands::bgp::Args),
    /// Show network policies, and explain why a connection is allowed or denied
    Policy(commands::policy::Args),
    /// Show the DNS names that pods have resolved
    Fqdn(commands::fqdn::Args),
    /// Read the eBPF maps in the kernel
    Bpf(commands::bpf::Args),
    /// Show the eBPF maps that the agent manages, and its recent writes to them
    Map(commands::map::Args),
    /// Print packet drops, traces and policy verdicts as they happen
    Monitor(commands::monitor::Args),
    /// Show recorded flows of all nodes and clusters: who talks to whom, and why packets are dropped
    Hubble(hubble_commands::Args),
    /// Show the agent's internal tables
    Statedb(commands::statedb::Args),
    /// Run, inspect and change the key-value store
    Kvstore(kvstore_commands::Args),
    /// Connect to other clusters, and show their status
    Clustermesh(clustermesh_commands::Args),
    /// Create, show and rotate the certificates of a mesh
    Certificates(clustermesh_commands::certificates::Args),
    /// Examine the mesh and the data path from every node, and print commands that fix what is wrong
    Doctor(diagnostics::doctor::Args),
    /// Test pods, Services and policies with real traffic
    Connectivity(Box<connectivity::Args>),
    /// Find out why a connection to a store fails
    Troubleshoot(diagnostics::troubleshoot::Args),
    /// Collect diagnostics for a bug report into an archive, without secrets
    Bugtool(diagnostics::bugtool::Args),
    /// Print the agent's metrics
    Metrics(commands::metrics::Args),
    /// Show the options of the running agent
    Config(commands::config::Args),
    /// Show the state and the configuration of this node's Envoy
    Envoy(commands::envoy::Args),
    /// Show how traffic between nodes is encrypted, and replace keys
    #[command(alias = "encryption")]
    Encrypt(commands::encrypt::Args),
    /// Print the versions of this program and of the running agent
    Version(commands::version::Args),
    /// Print the options of a process, as a configuration file or as Markdown
    Configuration(commands::configuration::Args),
    /// Print a completion script for a shell
    Completion(commands::completion::Args),
    /// Print or write the manual pages
    Man(commands::man::Args),
    Demo(commands::demo::Args),
    /// Inject failures into a running demo, and check that traffic survives
    Chaos(Box<chaos_commands::Args>),
    /// Remove the eBPF programs, devices and routes that stay after the agent has stopped
    PostUninstallCleanup(commands::cleanup::Args),
    /// Run a step of the Helm chart, in one of its containers
    #[command(subcommand)]
    Chart(commands::chart::Command),
}

/// Processes and a command under the names of Cilium's binaries.
#[derive(Subcommand)]
enum ApiServer {
    #[command(flatten)]
    Process(clustermesh_apiserver::Command),
    /// Show the status of a running kvstoremesh
    KvstoremeshDbg(commands::kvstoremesh_dbg::Args),
}

// === impl Command ===

impl Command {
    /// Whether the command is one of [`PROCESSES`]. The store is excluded: it sets the mode of each file that it
    /// creates, and its operators choose who may use its socket.
    fn is_process(&self) -> bool {
        let is_mirror_or_server = matches!(self, Self::ClustermeshApiserver(ApiServer::Process(_)));
        let is_relay = matches!(self, Self::Hubble(args) if args.is_process());
        is_mirror_or_server || is_relay || matches!(self, Self::Agent(_) | Self::Operator(_) | Self::JoinServer(_))
    }
}

/// Runs the command that the arguments name.
pub fn main() -> ExitCode {
    main_with(std::env::args_os().collect(), &|| Ok(()))
}

/// The same with other arguments. `before_start` runs once they are accepted, and may start threads.
pub fn main_with(given: Vec<std::ffi::OsString>, before_start: &dyn Fn() -> anyhow::Result<()>) -> ExitCode {
    sys::environment::tidy_no_proxy();
    runtime::raise_open_files();
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let given = match kvstore_commands::gather_serve_arguments(&given, |name| std::env::var(name).ok(), names) {
        Ok(None) => given,
        Ok(Some(gathered)) => {
            gathered.warnings.iter().for_each(|warning| eprintln!("warning: {}", output::complaint(warning)));
            gathered.arguments
        }
        Err(refused) => {
            eprintln!("error: {}", output::complaint(refused));
            return ExitCode::from(usage::WRONG);
        }
    };
    let (arguments, runtime::Gathered { origins, ignored, .. }) = match sources::add(given) {
        Ok(found) => found,
        Err(error) => return failed(&error),
    };
    let mut args = match parse(&arguments) {
        Ok(args) => args,
        Err(error) => return usage::refuse(&error, &arguments, &origins),
    };
    if let Command::Agent(agent) = &mut args.command {
        agent.ignored = ignored;
        // What the other sources set has become arguments, too.
        for (name, origin) in &mut agent.origins {
            if let Some(source) = origins.get(name) {
                origin.clone_from(source);
            }
        }
    }
    if let Err(error) = before_start() {
        return failed(&error);
    }
    if args.command.is_process() {
        runtime::keep_files_private();
    }
    if let Command::Demo(args) = &args.command {
        return commands::demo::run(args).unwrap_or_else(|error| failed(&error));
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return failed(&anyhow::Error::new(error).context("start the async runtime")),
    };
    match runtime.block_on(run(args.command)) {
        Ok(code) => code,
        Err(error) => failed(&error),
    }
}

/// Parses the command line. For an agent it also keeps the options as text, for `causeway config`.
fn parse(arguments: &[std::ffi::OsString]) -> Result<Args, clap::Error> {
    let mut command = Args::command();
    let mut matches = command.try_get_matches_from_mut(arguments)?;
    let mut shown = std::collections::BTreeMap::new();
    let mut origins = std::collections::BTreeMap::new();
    if let (Some(("agent", given)), Some(agent)) = (matches.subcommand(), command.find_subcommand("agent")) {
        for arg in agent.get_arguments() {
            let Some(name) = arg.get_long().filter(|name| !["help", "version"].contains(name)) else { continue };
            let values = given.try_get_raw(arg.get_id().as_str()).ok().flatten();
            let values = values.into_iter().flatten().map(|value| value.to_string_lossy());
            shown.insert(name.to_owned(), values.collect::<Vec<_>>().join(","));
            if given.value_source(arg.get_id().as_str()) == Some(clap::parser::ValueSource::CommandLine) {
                origins.insert(name.to_owned(), "the command line".to_owned());
            }
        }
    }
    let mut args = Args::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))?;
    if let Command::Agent(agent) = &mut args.command {
        agent.shown = shown;
        agent.origins = origins;
    }
    Ok(args)
}

async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Install(args) => commands::install::install(*args).await,
        Command::Upgrade(args) => commands::install::upgrade(*args).await,
        Command::Defaults(args) => commands::defaults::run(args).await,
        Command::PrepareDowngrade(args) => commands::downgrade::run(args).await,
        Command::Up(args) => commands::up::run(args).await,
        Command::Join(args) => commands::join::run(args).await,
        Command::Leave(args) => commands::leave::run(&args).await,
        Command::Recover(args) => commands::recover::run(args).await,
        Command::Token(args) => commands::token::run(&args).await,
        Command::Apply(args) => commands::objects::apply::run(args).await,
        Command::Get(args) => commands::objects::get::run(args).await,
        Command::Delete(args) => commands::objects::delete::run(args).await,
        Command::JoinServer(args) => bootstrap::serve(*args, commands::host::ASK_AGENT).await,
        Command::Agent(args) => agent::run(*args).await,
        Command::Operator(args) => operator::run(*args).await,
        Command::ClustermeshApiserver(ApiServer::Process(command)) => clustermesh_apiserver::run(command).await,
        Command::ClustermeshApiserver(ApiServer::KvstoremeshDbg(args)) => commands::kvstoremesh_dbg::run(args).await,
        Command::Preflight(args) => diagnostics::preflight::run(*args).await,
        Command::Status(args) => commands::status::run(args).await,
        Command::Health(args) => commands::health::run(args).await,
        Command::Endpoint(args) => commands::endpoint::run(args).await,
        Command::Identity(args) => commands::identity::run(args).await,
        Command::Ip(args) => commands::ip::run(args).await,
        Command::Node(args) => commands::node::run(args).await,
        Command::Service(args) => commands::service::run(args).await,
        Command::Policy(args) => commands::policy::run(args).await,
        Command::Bgp(args) => commands::bgp::run(args).await,
        Command::Fqdn(args) => commands::fqdn::run(args).await,
        Command::Bpf(args) => commands::bpf::run(args).await,
        Command::Map(args) => commands::map::run(args).await,
        Command::Monitor(args) => commands::monitor::run(args).await,
        Command::Hubble(args) => hubble_commands::run(args).await,
        Command::Statedb(args) => commands::statedb::run(args).await,
        Command::Kvstore(args) => kvstore_commands::run(args).await,
        Command::Clustermesh(args) => clustermesh_commands::run(args).await,
        Command::Certificates(args) => clustermesh_commands::certificates::run(args).await,
        Command::Demo(args) => commands::demo::run(&args),
        Command::Chaos(args) => chaos_commands::run(*args).await,
        Command::Doctor(args) => diagnostics::doctor::run(args, commands::server_faults::server_fault().as_ref()).await,
        Command::Connectivity(args) => connectivity::run(*args).await,
        Command::Troubleshoot(args) => diagnostics::troubleshoot::run(args).await,
        Command::Bugtool(args) => diagnostics::bugtool::run(args).await,
        Command::Metrics(args) => commands::metrics::run(args).await,
        Command::Config(args) => commands::config::run(args).await,
        Command::Envoy(args) => commands::envoy::run(args).await,
        Command::Encrypt(args) => commands::encrypt::run(args).await,
        Command::Version(args) => commands::version::run(args).await,
        Command::Configuration(args) => commands::configuration::run(&args, &Args::command()),
        Command::Completion(args) => commands::completion::run(&args, Args::command()),
        Command::Man(args) => commands::man::run(&args, Args::command()),
        Command::PostUninstallCleanup(args) => commands::cleanup::run(&args).await,
        Command::Chart(command) => commands::chart::run(command).await,
    }
}

fn failed(error: &anyhow::Error) -> ExitCode {
    if error.is::<output::ReaderGone>() {
        return ExitCode::SUCCESS;
    }
    eprintln!("error: {}", output::complaint(format_args!("{error:#}")));
    ExitCode::FAILURE
}
