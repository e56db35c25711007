//! `causeway policy simulate` and `policy suggest`: work on recorded flows, without an agent.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Error, Result, ensure};
use cli_support::output::{Form, Output, Tone, paint, print, visible};
use model::ClusterName;
use policy_check::{Change, Recording, Scope, Settings, Simulation};

const HEADING: &str = "# These policies allow what was recorded, and deny all else in each direction that they name.\n\
                       # Read them first: traffic that is rare may be missing from the recording.\n";

/// Exits with 1 if a verdict would change, or a file is wrong
#[derive(clap::Args)]
pub(super) struct Simulate {
    /// All policies that the cluster would have: manifests, or directories with manifests
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    flows: Flows,
}

#[derive(clap::Args)]
pub(super) struct Suggest {
    #[command(flatten)]
    flows: Flows,
    /// Write policies only for the pods of this namespace; may be given several times
    #[arg(long, short, value_name = "NAME")]
    namespace: Vec<String>,
    /// Also allow the connections that were denied
    #[arg(long)]
    include_denied: bool,
    /// Add the pods and a PolicyTest, for `causeway policy test`; that output is not for kubectl
    #[arg(long)]
    with_test: bool,
}

#[derive(clap::Args)]
struct Flows {
    /// Flows as `causeway hubble observe -o json` or an exporter writes them; - is standard input; may be given several times
    #[arg(long, required = true, value_name = "FILE")]
    flows: Vec<PathBuf>,
    /// The cluster of the policies [default: the one whose nodes saw the flows]
    #[arg(long, value_name = "NAME")]
    cluster_name: Option<ClusterName>,
}

// === impl Flows ===

impl Flows {
    fn read(&self) -> Result<(Recording, ClusterName)> {
        let mut recording = Recording::default();
        for path in &self.flows {
            hubble_commands::flow_file::read_flows(path, |flow| recording.add(flow).map_err(Error::msg))?;
        }
        let cluster = recording.cluster(self.cluster_name.clone()).map_err(Error::msg)?;
        Ok((recording, cluster))
    }
}

// === impl Simulate ===

impl Simulate {
    pub(super) fn run(&self, output: Output) -> Result<ExitCode> {
        let (recording, cluster) = self.flows.read()?;
        let mut simulation = policy_check::simulate(
            &super::check::read(&self.paths),
            &recording,
            Settings { cluster, ..Settings::default() },
        );
        simulation.notes.extend(recording.limits());
        match output.output {
            Form::Table => print(&text(&simulation))?,
            _ => output.value(&simulation)?,
        }
        simulation.errors.iter().for_each(|error| eprintln!("error: {}", visible(error)));
        Ok(if simulation.changes.is_empty() && simulation.errors.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }
}

fn text(Simulation { connections, changes, notes, .. }: &Simulation) -> String {
    let line = |Change { connection, verdict, reason, flows }: &Change| {
        let verdict =
            paint(if *verdict == "denied" { Tone::Bad } else { Tone::Doubtful }, &format!("newly {verdict:<7}"));
        format!("{verdict}  {}\n", visible(&format!("{connection}  ({reason}; flows: {flows})")))
    };
    let lines = changes.iter().map(line).chain(notes.iter().map(|note| format!("note: {}\n", visible(note))));
    lines.chain([format!("connections: {connections} recorded, {} would change\n", changes.len())]).collect()
}

// === impl Suggest ===

impl Suggest {
    pub(super) fn run(&self, output: Output) -> Result<ExitCode> {
        let (recording, cluster) = self.flows.read()?;
        let scope = Scope { cluster, namespaces: self.namespace.clone(), includes_denied: self.include_denied };
        let mut suggestion = policy_check::suggest(&recording, &scope);
        ensure!(
            !suggestion.policies.is_empty(),
            "no flow is of a pod of cluster {} in the chosen namespaces",
            scope.cluster
        );
        suggestion
            .left_out
            .iter()
            .for_each(|flow| eprintln!("warning: no rule can name the query of {}", visible(flow)));
        suggestion.limits.iter().for_each(|limit| eprintln!("warning: {}", visible(limit)));
        if self.with_test {
            suggestion.policies.append(&mut suggestion.test);
        }
        if let Form::Table = output.output {
            let documents = suggestion.policies.iter().map(runtime::yaml::to_string).collect::<Result<Vec<_>, _>>()?;
            let limits: String =
                suggestion.limits.iter().map(|limit| format!("# Note: {}\n", runtime::printable(limit))).collect();
            print(&format!("{HEADING}{limits}{}", documents.join("---\n")))?;
        } else {
            output.value(&serde_json::json!({"apiVersion": "v1", "kind": "List", "items": suggestion.policies}))?;
        }
        Ok(ExitCode::SUCCESS)
    }
}
