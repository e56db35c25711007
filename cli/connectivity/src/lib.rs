//! `causeway connectivity`: tests pods, Services and policies with real traffic, under the names of Cilium's tests.
//!
//! ```text
//!   Site (Kubernetes, or this host) ──deploys──> Topology ──scenarios──> Actions ──probes──> Outcomes
//!   catalog: for each test a policy, its scenarios, and which actions must pass ──runner──> text, JUnit
//! ```
//! Clients and servers are this program, so no other image is needed. Nothing outside the cluster is contacted unless
//! `--external-ip` names it.

mod catalog;
mod checks;
mod dns;
mod echo;
mod external_echo;
mod external_server;
mod filter;
mod host;
mod http;
mod junit;
mod kubernetes;
mod objects;
mod options;
mod probe;
mod results;
mod runner;
mod scenario;
mod site;
mod topology;

use std::net::IpAddr;
use std::process::ExitCode;

use anyhow::{Context, Result, anyhow};
use cli_support::client::Socket;
use cli_support::output::print;

use self::options::Options;
use self::results::Results;
use self::site::Site;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    socket: Socket,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Deploy client and echo pods, run the tests, and remove the pods; on this host unless --context is given
    Test(Box<Options>),
    /// On a plain host: keep an echo pod for `connectivity test` on other hosts, until stopped
    Serve {
        /// Namespace of the pod, as given to `connectivity test`
        #[arg(long, default_value = options::NAMESPACE, value_parser = options::namespace)]
        test_namespace: String,
    },
    /// On a machine outside the mesh: answer `connectivity test --external-echo`, until stopped
    ServeOutside {
        /// TCP port to listen on, at every address
        #[arg(long, default_value_t = echo::PORT, value_parser = clap::value_parser!(u16).range(1..))]
        port: u16,
    },
    /// The server in a test pod
    #[command(hide = true)]
    Echo { name: String, external: Vec<IpAddr> },
    /// The client in a test pod
    #[command(hide = true)]
    Probe { batch: String },
    /// Prints an answer of the local API, in the pod of an agent
    #[command(hide = true)]
    Ask { path: String },
}

pub async fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::Test(options) if options.kubernetes.is_given() => {
            return test(kubernetes::Clusters::open(&options).await?, &options).await;
        }
        Command::Test(options) => {
            cli_support::kubernetes::suggest_context(&args.socket);
            let site = host::Host::open(args.socket, &options.test_namespace, host::Part::Test).await?;
            return test(site, &options).await;
        }
        Command::Serve { test_namespace } => {
            let mut site = host::Host::open(args.socket, &test_namespace, host::Part::Serve).await?;
            let served = tokio::select! {
                biased;
                signal = runtime::terminated() => signal.map(drop).context("wait for a signal"),
                failed = site.serve() => failed,
            };
            site.remove().await.and(served)?;
        }
        Command::ServeOutside { port } => {
            let listener = external_server::bind(port)?;
            print(&format!(
                "listening until Ctrl-C. With two addresses of this machine, or of two such machines, run\n    causeway \
                 connectivity test --external-echo --external-port {port} --external-ip IP --external-other-ip IP\n"
            ))?;
            tokio::select! { () = external_server::serve(&listener) => {}, _ = runtime::terminated() => {} }
        }
        Command::Echo { name, external } => {
            let server = echo::Server::bind(&name, &external)?;
            tokio::select! { served = server.run() => served?, _ = runtime::terminated() => {} }
        }
        Command::Probe { batch } => {
            let batch: probe::Batch = serde_json::from_str(&batch).context("read the probes")?;
            print(&serde_json::to_string(&batch.run().await)?)?;
        }
        Command::Ask { path } => print(&args.socket.text(&path).await?)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs the tests. However they end, what was deployed is removed, and the results so far are reported.
async fn test(mut site: impl Site, options: &Options) -> Result<ExitCode> {
    if options.cleanup {
        site.remove().await?;
        print("the pods and policies of the connectivity test are removed\n")?;
        return Ok(ExitCode::SUCCESS);
    }
    let tests = options.selected()?;
    // Before the tests, so that a wrong path does not cost their time.
    let junit = options.junit_file.as_deref().map(junit::create).transpose()?;
    let mut results = Results::new(tests.len(), options.verbose);
    let ended = tokio::select! {
        // The signal handlers are installed first.
        biased;
        signal = runtime::terminated() => Err(anyhow!("stopped by {}", signal?)),
        () = tokio::time::sleep(options.timeout) => Err(anyhow!("not done within --timeout {:?}", options.timeout)),
        ended = runner::run(&mut site, options, &tests, &mut results) => ended,
    };
    let removed =
        site.remove().await.context("remove the test's pods; `causeway connectivity test --cleanup` tries again");
    if let Some(file) = junit {
        junit::write(file, &results, ended.as_ref().err(), &options.junit_property)?;
    }
    if let (Err(_), Err(error)) = (&ended, &removed) {
        eprintln!("error: {}", cli_support::output::complaint(format_args!("{error:#}")));
    }
    let code = ended.and_then(|()| results.conclude())?;
    removed.map(|()| code)
}
