//! The agent's options for Envoy, where it comes from, and where its sockets are.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use model::{Defaults, NewDefault};

use tables::NamespaceLimit;

/// Envoy.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "envoy")]
pub struct Options {
    /// Something else runs Envoy, with the file of `causeway envoy bootstrap`; otherwise the agent starts it when a rule needs it
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub external_envoy_proxy: bool,
    /// The Envoy that the agent starts: a path, or a name in $PATH
    #[arg(long, default_value = "envoy", value_name = "PROGRAM")]
    pub envoy_program: PathBuf,
    /// Port at which Envoy serves its metrics, on all addresses; 0 for none
    #[arg(long, default_value_t = 0)]
    pub proxy_prometheus_port: u16,
    /// Judge and pass on paths without dot segments and repeated slashes, and redirect those with escaped slashes
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub http_normalize_path: bool,
    /// What the Ingresses, Gateways and CiliumEnvoyConfigs of one namespace may take of Envoy's memory, by an estimate. The rules
    /// for its pods may take as much again; 0 for no limit [default: 128]
    #[arg(long, value_name = "MIB")]
    pub envoy_namespace_limit: Option<usize>,
}

/// Who runs the node's Envoy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Provider {
    External,
    Agent(PathBuf),
}

/// The folder of Envoy's sockets.
#[derive(Debug, Clone)]
pub struct Folder(pub PathBuf);

impl Options {
    pub fn namespace_limit(&self, defaults: Defaults) -> NamespaceLimit {
        NamespaceLimit {
            mebibytes: self.envoy_namespace_limit.unwrap_or(NamespaceLimit::DEFAULT_MEBIBYTES),
            is_enforced: self.envoy_namespace_limit.is_some() || defaults.have(NewDefault::EnvoyLimitsForNamespaces),
        }
    }

    /// `None` if the node has no Envoy.
    pub fn provider(&self) -> Option<Provider> {
        if self.external_envoy_proxy {
            return Some(Provider::External);
        }
        let is_program =
            |path: &PathBuf| path.metadata().is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0);
        let path = std::env::var_os("PATH").unwrap_or_default();
        let found = match self.envoy_program.components().count() {
            1 => std::env::split_paths(&path).map(|folder| folder.join(&self.envoy_program)).find(is_program),
            _ => Some(self.envoy_program.clone()).filter(is_program),
        };
        found.map(Provider::Agent)
    }
}

impl Folder {
    /// That of the agent with this socket.
    pub fn beside(agent_socket: &Path) -> Self {
        Self(agent_socket.with_file_name("envoy"))
    }

    /// Where the agent serves xDS and takes the access log.
    pub fn xds(&self) -> PathBuf {
        self.0.join("xds.sock")
    }

    pub fn admin(&self) -> PathBuf {
        self.0.join("admin.sock")
    }
}
