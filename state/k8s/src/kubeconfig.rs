//! Reads kubeconfig files and their contexts, and chooses the proxy as kubectl does.

use std::env;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use kube::Config;
use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};

/// Reads a kubeconfig file; without a path, those of `KUBECONFIG` or else `~/.kube/config`.
///
/// # Errors
///
/// When a file cannot be read, is no kubeconfig, or its aliases stand for too much.
pub fn read_kubeconfig(path: Option<&Path>) -> Result<Kubeconfig, KubeconfigError> {
    let listed = env::var_os("KUBECONFIG").unwrap_or_default();
    let mut paths: Vec<PathBuf> = match path {
        Some(path) => vec![path.to_owned()],
        None => env::split_paths(&listed).filter(|path| !path.as_os_str().is_empty()).collect(),
    };
    if paths.is_empty() {
        paths.extend(env::home_dir().map(|home| home.join(".kube/config")));
    }
    // A pipe can be read only once. For it, the library's own limit of 64 MiB holds.
    let check = |path: PathBuf| {
        let error = runtime::yaml::check(&runtime::read_text(&path).ok()?).err()?;
        Some((error.is_of_parser, KubeconfigError::ReadConfig(std::io::Error::other(error), path)))
    };
    let read = || path.map_or_else(Kubeconfig::read, Kubeconfig::read_from);
    match paths.into_iter().filter(|path| path.is_file()).filter_map(check).min_by_key(|(is_syntax, _)| *is_syntax) {
        None => read(),
        // The library has a parser of another version, which decides what is YAML.
        Some((true, explained)) => read().or(Err(explained)),
        Some((false, too_large)) => Err(too_large),
    }
}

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
