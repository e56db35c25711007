//! The options for installed clusters.

use std::path::PathBuf;
use std::time::Duration;

use cli_support::kubernetes;

/// Which clusters
#[derive(Debug, clap::Args)]
#[group(skip)]
#[command(group(clap::ArgGroup::new("installed").args(["context", "host"])))]
pub(crate) struct Clusters {
    /// Context of the cluster to break; given twice, that of a cluster which is connected with it
    #[arg(long)]
    pub(crate) context: Vec<String>,
    /// Kubeconfig file [default: those of KUBECONFIG, else ~/.kube/config]
    #[arg(long, value_name = "FILE", requires = "installed", conflicts_with = "host")]
    pub(crate) kubeconfig: Option<PathBuf>,
    /// Namespace in which Causeway is installed [default: kube-system]
    #[arg(long, short, value_parser = kubernetes::name, requires = "installed", conflicts_with = "host")]
    pub(crate) namespace: Option<String>,
    /// A plain host as ssh takes it, or `localhost`; may be given several times. The cluster of the first is broken
    #[arg(long, value_parser = host)]
    pub(crate) host: Vec<String>,
    /// Command that runs a command on a host; its words are separated by blanks [default: ssh]
    #[arg(long, value_name = "COMMAND", requires = "installed", conflicts_with = "context")]
    pub(crate) ssh: Option<String>,
    /// Command that runs causeway as root there, such as 'sudo causeway' [default: causeway]
    #[arg(long, value_name = "COMMAND", requires = "installed", conflicts_with = "context")]
    pub(crate) remote_causeway: Option<String>,
    /// Namespace for the pods of the run [default: causeway-chaos]
    #[arg(long, value_parser = kubernetes::name, requires = "installed")]
    pub(crate) test_namespace: Option<String>,
}

/// How scenarios run on them
#[derive(Debug, clap::Args)]
#[group(id = "run", multiple = true, requires = "installed")]
pub(crate) struct RunOptions {
    /// Do not ask before breaking anything
    #[arg(long, short)]
    pub(crate) yes: bool,
    /// Allow scenarios that delete keys of the store
    #[arg(long)]
    pub(crate) allow_data_loss: bool,
    /// How long `random` begins new rounds, and how long a named scenario pauses or cuts [default: one round; 20s]
    #[arg(long = "for", value_name = "TIME", value_parser = cli_support::timeout)]
    pub(crate) time: Option<Duration>,
    /// Chooses nodes, and the faults of `random` [default: that of the file, else any]
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// Go on after a scenario has failed, if the clusters have recovered
    #[arg(long)]
    pub(crate) keep_going: bool,
    /// How long the clusters may take to recover after the last fault has ended
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = cli_support::timeout)]
    pub(crate) recovery: Duration,
    /// Datagrams a second on each path, from 10 to 100; a path with an HTTP rule gets a tenth as many requests
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(10..=100))]
    pub(crate) rate: u32,
    /// Directory for the report
    #[arg(long, value_name = "DIR", default_value = "chaos-report")]
    pub(crate) report_dir: PathBuf,
}

impl Clusters {
    pub(crate) fn is_given(&self) -> bool {
        !self.context.is_empty() || !self.host.is_empty()
    }

    pub(crate) fn test_namespace(&self) -> &str {
        self.test_namespace.as_deref().unwrap_or("causeway-chaos")
    }

    /// A command line for a shell, about the same clusters.
    pub(crate) fn command(&self, words: &[&str]) -> String {
        let kubeconfig = self.kubeconfig.as_ref().map(|file| file.display().to_string());
        let given = [
            ("context", &self.context[..]),
            ("kubeconfig", kubeconfig.as_slice()),
            ("namespace", self.namespace.as_slice()),
            ("host", &self.host),
            ("ssh", self.ssh.as_slice()),
            ("remote-causeway", self.remote_causeway.as_slice()),
            ("test-namespace", self.test_namespace.as_slice()),
        ];
        let options =
            given.iter().flat_map(|(name, values)| values.iter().map(move |it| format!("--{name} {}", quoted(it))));
        let words: Vec<_> = words.iter().map(|word| quoted(word)).chain(options).collect();
        format!("causeway chaos {}", words.join(" "))
    }
}

fn quoted(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_./@:=".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

fn host(text: &str) -> Result<String, &'static str> {
    let is_host = !text.is_empty() && !text.starts_with('-') && !text.contains(|c: char| c.is_whitespace() || c == ',');
    is_host
        .then(|| text.to_owned())
        .ok_or("it is one HOST or USER@HOST; give --host again for another, and options by --ssh")
}
