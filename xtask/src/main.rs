//! `cargo xtask`: everything that a developer or CI does with this repository.
//!
//! It depends on no crate of the workspace and on nothing that needs `protoc`, so that it builds on a machine where
//! nothing has been set up yet. Commands that need installed packages run `setup` first.

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use setup::Purpose;

mod arch;
mod bench;
mod codegen;
mod demo;
mod ebpf;
mod image;
mod interop;
mod kubernetes;
mod metadata;
mod mutants;
mod package;
mod peers;
mod released;
mod repo;
mod setup;
mod test;
mod tidy;
mod web;

/// Set-up, eBPF build, demo, test, bench, tidy.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Install what is missing: Debian packages, and the eBPF toolchain if the programs have changed
    Setup,
    /// Build the eBPF programs into ebpf/objects/, which is committed
    Ebpf,
    /// Build Hubble's web page into hubble/web/built/, which is committed
    Web,
    /// Two clusters of two nodes each on this machine, meshed; prints what it proves
    Demo(demo::Args),
    /// All set-up, then the tests; --peers and --long run the others
    Test(test::Args),
    /// Side-by-side benchmarks, one JSON line a result
    Bench(bench::Args),
    /// The store beside etcd 3.6: differential test, and stock clients; builds etcd from its Go module
    Interop(interop::Args),
    /// Plant mistakes in a copy of the policy engine, one at a time, and check that the proof catches each
    Mutants(mutants::Args),
    /// A Debian package and a tar archive under target/package/, for glibc 2.31 and newer
    Package(package::Args),
    /// The container image, as an OCI archive under target/image/
    Image(image::Args),
    /// Rewrite generated files
    Codegen,
    /// Run the linters: clippy, formatting, dependency edges, unreachable files, unsafe, licences, ...
    Tidy(tidy::Args),
    /// Build the Go programs of `test --peers`
    #[command(hide = true)]
    Peers,
}

fn main() -> ExitCode {
    match run(Args::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> anyhow::Result<()> {
    repo::check_checkout()?;
    match command {
        Command::Setup => setup::run(Purpose::Test),
        Command::Ebpf => setup::build_ebpf(),
        Command::Web => web::build(),
        Command::Demo(args) => demo::run(&args),
        Command::Test(args) => test::run(&args),
        Command::Bench(args) => bench::run(&args),
        Command::Interop(args) => interop::run(&args),
        Command::Mutants(args) => mutants::run(&args),
        Command::Package(args) => package::run(&args),
        Command::Image(args) => image::run(&args),
        Command::Codegen => codegen::write(),
        Command::Tidy(args) => tidy::run(&args),
        Command::Peers => peers::build().map(drop),
    }
}
