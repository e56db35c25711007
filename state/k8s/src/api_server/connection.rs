//! Finds the API servers of a cluster, and our credentials for them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::select_ok;
use kube::config::KubeconfigError;
use kube::{Client, Config};
use tokio::net::TcpStream;
use tokio::sync::Notify;

use super::options::ApiServerOptions;

/// Names the API servers of a pod, for commands and processes that have no option for them.
const URLS_OF_POD: &str = "CAUSEWAY_K8S_API_SERVER_URLS";
/// How long one of several servers may take to accept a connection.
const CONNECT: Duration = Duration::from_secs(3);

/// Connections to the API servers of a cluster. Clones share them.
#[derive(Clone)]
pub struct Connection {
    servers: Arc<Vec<(String, Client)>>,
    /// The server in use.
    current: Arc<AtomicUsize>,
    /// Wakes the watches that wait after a failure, when one of them gets an answer again.
    pub(super) recovered: Arc<Notify>,
}

/// Why an API server cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    /// The kubeconfig file cannot be read.
    #[error("--k8s-kubeconfig-path: {0}")]
    Kubeconfig(#[source] Box<KubeconfigError>),
    /// No option names a server, and this process is not in a pod.
    #[error(
        "--enable-k8s: this process is not in a pod with a service account ({0}): set --k8s-kubeconfig-path, or \
         --k8s-api-server-urls"
    )]
    NotInPod(#[source] kube::config::InClusterError),
    /// A URL is invalid.
    #[error("--k8s-api-server-urls: {url:?} is not a URL such as https://192.0.2.1:6443")]
    Url {
        /// The URL.
        url: String,
    },
    /// The certificates or the token cannot be used.
    #[error("cannot set up the connection to the Kubernetes API server: {0}")]
    Client(#[source] kube::Error),
}

// === impl Connection ===

impl Connection {
    /// Ends the pauses of all watches, also of those that wait for a CustomResourceDefinition.
    pub fn wake_watches(&self) {
        self.recovered.notify_waiters();
    }

    /// Reads the credentials. Of several servers, it begins with the one that is the first to accept a connection.
    ///
    /// # Errors
    ///
    /// When the options name no usable server.
    pub async fn open(options: &ApiServerOptions) -> Result<Self, ConnectionError> {
        let config = match &options.k8s_kubeconfig_path {
            Some(path) => {
                let invalid = |error| ConnectionError::Kubeconfig(Box::new(error));
                let file = crate::read_kubeconfig(Some(path)).map_err(invalid)?;
                Some(crate::client_config(file, None).await.map_err(invalid)?)
            }
            None => match Config::incluster() {
                Ok(config) => Some(config),
                Err(error) if options.k8s_api_server_urls.is_empty() => return Err(ConnectionError::NotInPod(error)),
                Err(_) => None,
            },
        };
        let mut configs = Vec::new();
        let mut urls = options.k8s_api_server_urls.clone();
        if urls.is_empty() && options.k8s_kubeconfig_path.is_none() {
            let listed = std::env::var(URLS_OF_POD).unwrap_or_default();
            urls.extend(listed.split(',').filter(|url| !url.is_empty()).map(str::to_owned));
        }
        for url in &urls {
            let invalid = || ConnectionError::Url { url: url.clone() };
            let uri: http::Uri = url.parse().map_err(|_| invalid())?;
            if uri.host().is_none() || !["http", "https"].contains(&uri.scheme_str().unwrap_or_default()) {
                return Err(invalid());
            }
            configs.push(match &config {
                Some(config) => {
                    let mut config = config.clone();
                    config.cluster_url = uri;
                    config
                }
                None => Config::new(uri),
            });
        }
        if configs.is_empty() {
            configs.extend(config);
        }
        let mut first = 0;
        if configs.len() > 1 {
            configs.iter_mut().for_each(|config| config.connect_timeout = Some(CONNECT));
            first = quickest(&configs).await.unwrap_or_default();
        }
        let client = |config: Config| {
            let url = config.cluster_url.to_string();
            Client::try_from(config).map(|client| (url, client)).map_err(ConnectionError::Client)
        };
        let servers = configs.into_iter().map(client).collect::<Result<_, _>>()?;
        Ok(Self { servers: Arc::new(servers), current: Arc::new(AtomicUsize::new(first)), recovered: Arc::default() })
    }

    /// The URL of the server in use.
    pub(super) fn url(&self) -> &str {
        &self.servers[self.current.load(Ordering::Relaxed)].0
    }

    /// The index and the client of the server in use.
    pub(super) fn client(&self) -> (usize, Client) {
        let index = self.current.load(Ordering::Relaxed);
        (index, self.servers[index].1.clone())
    }

    /// Uses the server after a failed one from now on. Many requests fail at once, and only the first of them moves on.
    pub(super) fn fail_over(&self, failed: usize) {
        let next = (failed + 1) % self.servers.len();
        self.current.compare_exchange(failed, next, Ordering::Relaxed, Ordering::Relaxed).ok();
    }
}

/// A command that sends a single request would otherwise fail for as long as the first server is down.
async fn quickest(configs: &[Config]) -> Option<usize> {
    let attempts = configs.iter().enumerate().map(|(index, config)| {
        let url = &config.cluster_url;
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let port = url.port_u16().unwrap_or(if url.scheme_str() == Some("http") { 80 } else { 443 });
        Box::pin(async move { TcpStream::connect((host, port)).await.map(|_| index) })
    });
    let attempts: Vec<_> = attempts.collect();
    Some(tokio::time::timeout(CONNECT, select_ok(attempts)).await.ok()?.ok()?.0)
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.servers.iter().map(|(url, _)| url)).finish()
    }
}
