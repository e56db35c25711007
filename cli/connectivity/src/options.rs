//! The options of `causeway connectivity test`. Names and defaults are those of Cilium's command, where it has them.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use cli_support::timeout;

use super::catalog::{self, Test};
use super::filter::{self, Pattern};

pub(super) const NAMESPACE: &str = "causeway-test";

#[derive(clap::Args)]
pub(super) struct Options {
    #[command(flatten)]
    pub(super) kubernetes: cli_support::kubernetes::Options,
    /// Run the tests whose NAME or NAME/SCENARIO matches; with ! in front, leave those out. May be given several times
    #[arg(long = "test", value_name = "REGEX")]
    pub(super) patterns: Vec<Pattern>,
    /// Put echo-other-node into another cluster: its context, or on plain hosts its name
    #[arg(long, value_name = "CLUSTER", conflicts_with = "single_node")]
    pub(super) multi_cluster: Option<String>,
    /// Use one node only
    #[arg(long)]
    pub(super) single_node: bool,
    /// Namespace of the test's pods; a second one has -ccnp appended
    #[arg(long, default_value = NAMESPACE, value_parser = namespace)]
    pub(super) test_namespace: String,
    /// On Kubernetes: use only nodes with this label; may be given several times
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    pub(super) node_selector: Vec<(String, String)>,
    /// On Kubernetes: image of the test's pods [default: that of the agents]
    #[arg(long)]
    pub(super) image: Option<String>,
    /// Address families to test, if pods have them
    #[arg(long, value_delimiter = ',', default_value = "ipv4,ipv6", value_parser = ["ipv4", "ipv6"])]
    ip_families: Vec<String>,
    /// Address outside the mesh that accepts TCP connections, for tests of CIDRs and names [default on plain hosts: a
    /// network namespace beside the node]
    #[arg(long, requires = "external_other_ip")]
    pub(super) external_ip: Option<IpAddr>,
    /// A second such address, of the same family
    #[arg(long, requires = "external_ip")]
    pub(super) external_other_ip: Option<IpAddr>,
    /// Both run `causeway connectivity serve-outside`, so that node ports and egress gateways can be tested
    #[arg(long, requires = "external_ip")]
    pub(super) external_echo: bool,
    /// Their TCP port; 8080 by default with --external-echo
    #[arg(long, default_value_t = 443, default_value_if("external_echo", "true", "8080"))]
    #[arg(requires = "external_ip", value_parser = clap::value_parser!(u16).range(1..))]
    pub(super) external_port: u16,
    /// After this time without an answer a packet counts as dropped
    #[arg(long, default_value = "2s", value_parser = timeout)]
    pub(super) connect_timeout: Duration,
    /// Timeout for the data of an open connection
    #[arg(long, default_value = "10s", value_parser = timeout)]
    pub(super) request_timeout: Duration,
    /// Timeout for pods to start and reach each other, and for each policy to come into force
    #[arg(long, default_value = "1m", value_parser = timeout)]
    pub(super) ready_timeout: Duration,
    /// How often a test that fails is repeated
    #[arg(long, default_value_t = 3)]
    pub(super) retry: u8,
    /// Pause before a repetition
    #[arg(long, default_value = "3s", value_parser = timeout)]
    pub(super) retry_delay: Duration,
    /// Timeout for the whole run
    #[arg(long, default_value = "1h", value_parser = timeout)]
    pub(super) timeout: Duration,
    /// Write the results to this file as JUnit XML
    #[arg(long, value_name = "FILE")]
    pub(super) junit_file: Option<PathBuf>,
    /// Property for the JUnit file; may be given several times
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair, requires = "junit_file")]
    pub(super) junit_property: Vec<(String, String)>,
    /// After a failed test, keep its policy until Enter is pressed
    #[arg(long, short)]
    pub(super) pause_on_fail: bool,
    /// On Kubernetes: remove the pods of another run first, instead of refusing to start
    #[arg(long)]
    pub(super) force_deploy: bool,
    /// Only remove what a run left that was killed
    #[arg(long)]
    pub(super) cleanup: bool,
    /// Print every action
    #[arg(long, short)]
    pub(super) verbose: bool,
}

impl Options {
    /// The tests that `--test` selects, with the selected scenarios.
    pub(super) fn selected(&self) -> Result<Vec<Test>> {
        if let Some((one, other)) = self.external_ip.zip(self.external_other_ip) {
            let is_pair = one != other && one.is_ipv4() == other.is_ipv4();
            ensure!(is_pair, "--external-ip and --external-other-ip must be two addresses of one family");
        }
        let tests = filter::select(catalog::all(), &self.patterns);
        ensure!(!tests.is_empty(), "--test selects no test; docs/mesh-diagnostics.md lists their names");
        Ok(tests)
    }

    pub(super) fn has_family(&self, ip: IpAddr) -> bool {
        self.ip_families.iter().any(|family| (family == "ipv4") == ip.is_ipv4())
    }

    /// The two external addresses, or none.
    pub(super) fn external(&self) -> Vec<IpAddr> {
        self.external_ip.into_iter().chain(self.external_other_ip).collect()
    }
}

pub(super) fn namespace(text: &str) -> Result<String, String> {
    cli_support::kubernetes::name(text)?;
    cli_support::kubernetes::name(&super::objects::second_namespace(text))
        .map_err(|_| "it may have 58 characters".to_owned())?;
    Ok(text.to_owned())
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').filter(|(key, _)| !key.is_empty()).ok_or("write it as KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}
