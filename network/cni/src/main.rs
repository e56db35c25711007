//! `causeway-cni`: connects a sandbox to the pod network (CNI 0.3.0 to 1.1.0).
//!
//! ```text
//!   runtime ──env, stdin──> call ──> ADD: addresses from the agent, veth, routes, endpoint ──> result on stdout
//!                                    DEL: endpoint, link; with no agent: a note in its delete queue
//!                                    GC: what is left of attachments that the runtime no longer knows
//!                                    CHECK, STATUS, VERSION
//! ```
//! Under the name `loopback` it is the plugin that sets up loopback devices.
//!
//! The plugin runs in the node's network namespace and sets up the pod's side itself. Between calls it keeps only a
//! network's name, as the alias of the pod's interface on the host, the deletes that it queued for the agent, and
//! arguments that podman would forget. It finds everything else by name. An ADD that fails undoes everything it did.

use std::io::{Read, Write};
use std::process::ExitCode;

mod add;
mod agent;
mod attachment;
mod bandwidth;
mod call;
mod check;
mod container;
mod del;
mod error;
mod gc;
mod install;
mod interface;
mod loopback;
mod network;
mod pod_arguments;
mod port_mapping;
mod result;
mod sandbox;
mod status;
mod usage;

use call::{Call, Command};
use error::Error;

/// Size limit of the network configuration, 1 MiB. A longer one is cut off here, and then refused as invalid JSON.
const MAX_CONFIGURATION: u64 = 1 << 20;

fn main() -> ExitCode {
    if let Some(code) = usage::answer() {
        return code;
    }
    let mut stdin = Vec::new();
    let answer = std::io::stdin()
        .take(MAX_CONFIGURATION)
        .read_to_end(&mut stdin)
        .map_err(|source| Error::Io { what: "read the network configuration from standard input", source })
        .map_err(|error| (result::NEWEST.to_owned(), error))
        .and_then(|_| {
            let env = |name: &str| std::env::var(name).ok();
            if loopback::is_called(std::env::args().next().as_deref()) {
                return loopback::answer(env, &stdin);
            }
            let call = Call::parse(env, &stdin).map_err(|error| (result::NEWEST.to_owned(), error))?;
            let version = call.conf.cni_version.clone();
            sandbox::check(&call).and_then(|()| run(&call)).map_err(|error| (version, error))
        });
    let (text, code) = match answer {
        Ok(text) => (text, ExitCode::SUCCESS),
        Err((version, error)) => (error.to_json(&version), ExitCode::FAILURE),
    };
    // Ignore a failed write: the runtime has closed its end, so nobody would read an error.
    std::io::stdout().write_all(text.as_bytes()).ok();
    code
}

fn run(call: &Call) -> Result<String, Error> {
    match call.command {
        Command::Version => Ok(result::versions(&call.conf.cni_version)),
        Command::Add => add::run(call),
        Command::Del => del::run(call).map(|()| String::new()),
        Command::Check => check::run(call).map(|()| String::new()),
        Command::Status => status::run(call).map(|()| String::new()),
        Command::Gc => gc::run(call).map(|()| String::new()),
    }
}
