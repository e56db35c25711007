//! The options that name an API server.

use std::path::PathBuf;

/// How to read objects from a Kubernetes API server
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args)]
pub struct ApiServerOptions {
    /// Read objects from the Kubernetes API server, as the pod's service account if no other option names a server [default:
    /// true with --k8s-api-server-urls or --k8s-kubeconfig-path]
    #[arg(long, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_k8s: Option<bool>,
    /// URLs of Kubernetes API servers. If one does not answer, the next is asked [default: that of the kubeconfig file, else
    /// of the pod's environment]
    #[arg(long, value_name = "URL,...", value_delimiter = ',')]
    pub k8s_api_server_urls: Vec<String>,
    /// Kubeconfig file with the API server's address and our credentials
    #[arg(long, value_name = "FILE")]
    pub k8s_kubeconfig_path: Option<PathBuf>,
}

// === impl ApiServerOptions ===

impl ApiServerOptions {
    /// Whether objects come from an API server.
    pub fn is_enabled(&self) -> bool {
        let is_named = !self.k8s_api_server_urls.is_empty() || self.k8s_kubeconfig_path.is_some();
        self.enable_k8s.unwrap_or(is_named)
    }
}
