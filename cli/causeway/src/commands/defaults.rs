//! `causeway defaults`.

pub(crate) mod changes;
pub(crate) mod container;

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Context, Result};
use api::paths;
use cli_support::client::Socket;
use cli_support::kubernetes::{self, Cluster};
use cli_support::output::{Form, Output, columns, print, visible, width};
use model::Defaults;
use serde::Serialize;
use serde_json::Value;

use self::changes::{Change, Options};

/// Nodes that a row of the table names.
const NAMED: usize = 5;

/// An upgrade keeps the defaults that an installation has. This command changes nothing
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    socket: Socket,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    kubernetes: kubernetes::Options,
    /// For the package's script: print the directory in which this host remembers them
    #[arg(long, hide = true)]
    directory: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct Report {
    defaults_of: String,
    newest: String,
    /// What the newest would change.
    changes: Vec<Change>,
    /// Only an agent knows them.
    nodes: Vec<Nodes>,
    #[serde(skip)]
    how_to_move_on: String,
}

/// The nodes of the cluster that are alike.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct Nodes {
    release: Option<String>,
    defaults_of: Option<String>,
    names: Vec<String>,
}

/// An installation by the chart.
pub(crate) struct Installed {
    pub(crate) defaults: Defaults,
    pub(crate) options: Options,
    /// `None` if the objects were not applied by Helm, or not last.
    pub(crate) release: Option<kubernetes::Release>,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    if args.directory {
        print(&format!("{}\n", bootstrap::lib_dir(&bootstrap::Layout::default())?.display()))?;
        return Ok(ExitCode::SUCCESS);
    }
    let report = match args.kubernetes.is_given() {
        true => of_cluster(&args.kubernetes.cluster().await?).await?,
        false => of_host(&args.socket).await?,
    };
    match args.output.output {
        Form::Table => print(&report.text())?,
        _ => args.output.value(&report)?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn of_host(socket: &Socket) -> Result<Report> {
    kubernetes::suggest_context(socket);
    let options: Options = socket.get(paths::OPTIONS).await?;
    let defaults = options.defaults()?.context("the agent is of an earlier release: restart it first")?;
    let mut alike: BTreeMap<_, Vec<String>> = BTreeMap::new();
    let own = format!("{}/", options.get("cluster-name"));
    for node in socket.get::<Vec<api::Node>>(paths::NODES).await? {
        if let Some(name) = node.name.strip_prefix(&own) {
            alike.entry((node.release, node.defaults_of)).or_default().push(name.to_owned());
        }
    }
    let nodes = alike.into_iter().map(|((release, defaults_of), names)| Nodes { release, defaults_of, names });
    let newest = Defaults::NEWEST;
    let how = match options.is_on("enable-k8s") {
        true => format!(
            "set the Helm value defaultsOf={newest}; `causeway defaults --context CONTEXT` also lists the chart's changes"
        ),
        false => format!(
            "add `defaults-of: {newest}` to /etc/causeway/cluster.yaml on each host, and restart causeway-agent there"
        ),
    };
    Ok(Report { nodes: nodes.collect(), ..Report::new(defaults, changes::of_agents(defaults, newest, &options), how) })
}

async fn of_cluster(cluster: &Cluster) -> Result<Report> {
    let installed = Installed::read(cluster).await?;
    let newest = Defaults::NEWEST;
    let how = match installed.release {
        Some(_) => format!("causeway upgrade {} --set defaultsOf={newest}", cluster.flags()),
        None => format!("set the Helm value defaultsOf={newest}"),
    };
    Ok(Report::new(installed.defaults, installed.changes(installed.defaults, newest)?, how))
}

fn about_older_chart(cluster: &Cluster, release: Option<&kubernetes::Release>) -> String {
    let Some(failed) = release.filter(|release| release.has_failed()) else {
        return "the chart is of an earlier release: run `causeway upgrade` first, which keeps its defaults".to_owned();
    };
    let kubernetes::Release { name, revision, .. } = failed;
    let Cluster { context, namespace, .. } = cluster;
    format!(
        "revision {revision} of Helm's release has failed, so the cluster may have objects of two charts. \
         `helm history {name} --kube-context {context} -n {namespace}` says why. Finish that upgrade first; \
         after a conflict, Helm 4 needs --force-conflicts"
    )
}

// === impl Installed ===

impl Installed {
    pub(crate) async fn read(cluster: &Cluster) -> Result<Self> {
        let config = cluster.config().await?;
        let mut options: Options =
            serde_json::from_value(config["data"].clone()).context("understand causeway-config")?;
        options.0.extend(cluster.agent_daemon_set().await?.iter().flat_map(container::options));
        let release = kubernetes::Release::read(cluster, &kubernetes::release_name(&config)).await?;
        let defaults = options.defaults()?.with_context(|| about_older_chart(cluster, release.as_ref()))?;
        Ok(Self { defaults, options, release })
    }

    /// Those of chart and agents.
    fn changes(&self, older: Defaults, newer: Defaults) -> Result<Vec<Change>> {
        let values = self.release.as_ref().map_or(&Value::Null, |release| &release.values);
        Ok([changes::of_chart(older, newer, values)?, changes::of_agents(older, newer, &self.options)].concat())
    }
}

// === impl Report ===

impl Report {
    fn new(defaults: Defaults, changes: Vec<Change>, how_to_move_on: String) -> Self {
        let defaults_of = defaults.to_string();
        let newest = Defaults::NEWEST.to_string();
        Self { defaults_of, newest, changes, nodes: Vec::new(), how_to_move_on }
    }

    fn text(&self) -> String {
        let Self { defaults_of, newest, changes, nodes, how_to_move_on } = self;
        let mut text = String::new();
        if !nodes.is_empty() {
            text += &columns(&["RELEASE", "DEFAULTS", "NODES"], nodes.iter().map(Nodes::row), width());
            text += "\n";
        }
        if defaults_of == newest {
            return text + &format!("The defaults here are those of {newest}, the newest.\n");
        }
        let what = if changes.is_empty() { " nothing." } else { " this:" };
        text += &format!("The defaults here are those of {defaults_of}. Those of {newest} would change{what}\n");
        text.extend(changes.iter().map(|change| format!("- {}\n", change.text)));
        text + &format!("\nTo move on: {how_to_move_on}\n")
    }
}

// === impl Nodes ===

impl Nodes {
    fn row(&self) -> Vec<String> {
        let mut names = self.names[..self.names.len().min(NAMED)].join(", ");
        if self.names.len() > NAMED {
            names += &format!(" and {} more", self.names.len() - NAMED);
        }
        let release = self.release.as_deref().unwrap_or("0.3.0 or older");
        [release, self.defaults_of.as_deref().unwrap_or("-"), &names].map(visible).into()
    }
}
