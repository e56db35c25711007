//! The agent's options. `--mesh-auth-mutual-enabled` is among those of policy.

use std::num::NonZeroU16;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Clone, clap::Args)]
#[group(id = "authentication")]
pub struct Options {
    /// TCP port on which agents prove identities; the same on all nodes
    #[arg(long, default_value = "4250")]
    pub mesh_auth_mutual_listener_port: NonZeroU16,
    /// How long another agent may take to answer
    #[arg(long, default_value = "5s", value_parser = timeout)]
    pub mesh_auth_mutual_connect_timeout: Duration,
    /// The node's server certificate, for *.CLUSTER.hubble-grpc.cilium.io; by default Hubble's
    #[arg(long, requires = "mesh_auth_key_file")]
    pub mesh_auth_cert_file: Option<PathBuf>,
    /// Its key
    #[arg(long, requires = "mesh_auth_cert_file")]
    pub mesh_auth_key_file: Option<PathBuf>,
    /// Authorities that may sign for the nodes of any cluster; by default the first of --hubble-tls-client-ca-files
    #[arg(long)]
    pub mesh_auth_ca_file: Option<PathBuf>,
}

fn timeout(text: &str) -> Result<Duration, String> {
    runtime::duration(text).filter(|it| !it.is_zero()).ok_or_else(|| format!("{text:?} is not a duration such as 5s"))
}
