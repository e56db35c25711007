//! `testbed`: `causeway demo` and its servers as a binary of their own, for tests and benchmarks. Its files lie in the
//! checkout.

use std::process::ExitCode;

use testbed::command::{self, Options, Server};
use testbed::kubernetes;

#[derive(clap::Parser)]
#[command(name = "testbed", about = "A mesh on one machine, and proofs from its live traffic")]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Two clusters of two nodes each, meshed; prints what it proves
    Demo(Options),
    /// The same on real Kubernetes nodes, installed by Helm
    Kubernetes(kubernetes::command::Options),
    /// Clusters made by kubeadm, and Kubernetes' own network tests on them
    Kubeadm(kubernetes::kubeadm::Options),
    /// A cluster with real nodes, and the conformance suite of Gateway API on it
    Gateway(kubernetes::gateway::Options),
    #[command(flatten)]
    Server(Server),
}

fn main() -> ExitCode {
    let args = <Args as clap::Parser>::parse();
    let result = match args.command {
        Command::Demo(mut options) => {
            options.dir.get_or_insert_with(|| "target/demo".into());
            command::run(&options)
        }
        Command::Kubernetes(options) => kubernetes::command::run(&options).map(|()| true),
        Command::Gateway(options) => kubernetes::gateway::run(&options).map(|()| true),
        Command::Kubeadm(options) => kubernetes::kubeadm::run(&options).map(|()| true),
        Command::Server(server) => server.run().map(|()| true),
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
