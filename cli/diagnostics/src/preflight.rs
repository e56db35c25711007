//! `causeway preflight`: checks what a machine lacks to run an agent, and how to fix it.
//!
//! ```text
//!   collect (the machine) ──> Facts ──checks (pure)──> Findings, with a command each
//! ```

mod checks;
mod collect;
mod facts;
mod firewall;
mod sysctl_d;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use anyhow::Result;

use checks::{Finding, Level};
use cli_support::output::{Form, Output, Tone, paint, print, visible};

/// Takes the agent's options, also from its files; fails if something prevents the agent from starting
#[derive(clap::Args)]
// The agent's options are also a group with the name `Args`, which would collide.
#[group(id = "preflight")]
pub struct Args {
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    agent: agent::Args,
}

/// The agent's configuration files on an installed host, in the order in which its service reads them.
const INSTALLED: [&str; 2] = ["/etc/causeway/cluster.yaml", "/etc/causeway/agent.yaml"];

const NO_ENVOY: &str = "note: there is no `envoy`, so ports with rules for HTTP or TLS would allow nothing
    if you need such rules, put a release of the Envoy project into $PATH, or name it with --envoy-program
";

/// Without `--config` the installed files are used, if they exist.
pub fn add_installed_files(command: &clap::Command, arguments: &mut Vec<OsString>) {
    let given = |word: &OsString| word.to_str().is_some_and(|word| word == "--config" || word.starts_with("--config="));
    let known = command.get_arguments().any(|argument| argument.get_long() == Some("config"));
    if known && !arguments.iter().any(given) {
        let files = INSTALLED.iter().filter(|file| Path::new(file).exists());
        arguments.extend(files.map(|file| format!("--config={file}").into()));
    }
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let findings = checks::run(&collect::collect(&args.agent).await);
    match args.output.output {
        Form::Table => {
            // No finding: most hosts need none.
            if args.agent.policy.enable_l7_proxy && args.agent.envoy.provider().is_none() {
                print(NO_ENVOY)?;
            }
            print(&text(&findings))?;
        }
        _ => args.output.value(&findings)?,
    }
    let prevented = findings.iter().any(|finding| finding.level == Level::Error);
    Ok(if prevented { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Checks the firewall and the files of sysctl.d on a node whose agent runs. Returns message and fix of each finding,
/// with its layer. `tunnel_port` is `None` without a tunnel.
pub fn of_running_node(tunnel_port: Option<u16>, device: Option<&str>) -> Vec<(api::Layer, String, String)> {
    let facts = facts::Facts {
        firewall: tunnel_port.map(|port| collect::firewall(firewall::Packet { port, device })).unwrap_or_default(),
        tunnel_port: tunnel_port.unwrap_or_default(),
        rp_filter: sysctl_d::rp_filter_of_pods(),
        ..facts::Facts::default()
    };
    let layer = |about| if about == "firewall" { api::Layer::Firewall } else { api::Layer::RpFilter };
    checks::run(&facts).into_iter().map(|finding| (layer(finding.about), finding.message, finding.fix)).collect()
}

fn text(findings: &[Finding]) -> String {
    let mut text = String::new();
    for finding in findings {
        let mark = match finding.level {
            Level::Error => paint(Tone::Bad, "error"),
            Level::Warning => paint(Tone::Doubtful, "warning"),
        };
        text += &format!("{mark}: {}: {}\n    {}\n", finding.about, visible(&finding.message), visible(&finding.fix));
    }
    let count = |level| findings.iter().filter(|finding| finding.level == level).count();
    let (errors, warnings) = (count(Level::Error), count(Level::Warning));
    text + &match errors {
        0 => format!("{} (warnings: {warnings})\n", paint(Tone::Good, "an agent can start")),
        _ => format!("errors: {errors}, warnings: {warnings}; fix the errors before you start an agent\n"),
    }
}
