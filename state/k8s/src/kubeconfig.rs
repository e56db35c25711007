//! Reads a context of a kubeconfig file, and chooses the proxy as kubectl does.

use std::net::IpAddr;

use kube::Config;
use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};

/// The settings of a context, by default of the current one.
///
/// The cluster's `proxy-url` is always used. `HTTPS_PROXY` is used unless `NO_PROXY` names the server, or the server is on
/// this machine, as those of kind and minikube are.
///
/// # Errors
///
/// When the context is incomplete, or a proxy is no URL.
pub async fn client_config(file: Kubeconfig, context: Option<String>) -> Result<Config, KubeconfigError> {
    let context = context.or_else(|| file.current_context.clone());
    let chosen = file.contexts.iter().find(|it| Some(&it.name) == context.as_ref()).and_then(|it| it.context.as_ref());
    let cluster = file.clusters.iter().find(|it| chosen.is_some_and(|chosen| chosen.cluster == it.name));
    let proxy = cluster.and_then(|it| it.cluster.as_ref()?.proxy_url.clone()).filter(|url| !url.is_empty());
    let options = KubeConfigOptions { context, ..KubeConfigOptions::default() };
    let mut config = Config::from_custom_kubeconfig(file, &options).await?;
    let host = config.cluster_url.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let proxy = proxy.or(config.proxy_url.take().filter(|_| !is_local).map(|url| url.to_string()));
    let with_scheme = |url: String| if url.contains("://") { url } else { format!("http://{url}") };
    config.proxy_url = proxy.map(|url| with_scheme(url).parse()).transpose().map_err(KubeconfigError::ParseProxyUrl)?;
    Ok(config)
}
