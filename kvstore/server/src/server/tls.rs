//! Loads TLS as configured.

use std::sync::Arc;

use crate::{
    config::{Config, TlsSource},
    edge::{Tls, TlsConfig, TlsError, generate},
    metrics::Metrics,
};

/// Loads the certificate files that the operator provides. Called before anything is written to the data directory.
///
/// # Errors
/// A file that cannot be used, or a setting that cannot be honoured.
pub(super) fn from_files(config: &Config, metrics: &Metrics) -> Result<Option<Arc<Tls>>, TlsError> {
    match &config.tls {
        Some(TlsSource::Files(files)) => load(config, files.clone(), metrics).map(Some),
        Some(TlsSource::Auto { .. }) | None => Ok(None),
    }
}

/// Loads the self-signed certificate of `--auto-tls`, and generates it if needed. It lies in the data directory, so
/// that must be open already.
///
/// # Errors
/// When the certificate cannot be generated or used.
pub(super) fn self_signed(config: &Config, metrics: &Metrics) -> Result<Option<Arc<Tls>>, TlsError> {
    let Some(TlsSource::Auto { years }) = config.tls else { return Ok(None) };
    let hosts: Vec<_> = config.listen_client_urls.iter().filter_map(|url| host(url)).collect();
    let files = generate(&config.data_dir.join("fixtures/client"), &hosts, years)?;
    load(config, files, metrics).map(Some)
}

fn load(config: &Config, files: TlsConfig, metrics: &Metrics) -> Result<Arc<Tls>, TlsError> {
    let tls = Tls::new(files, metrics.connections.clone())?;
    warn_about_missing_names(&tls, &config.advertise_client_urls);
    Ok(Arc::new(tls))
}

/// Warns if an advertised URL has a host that the certificate is not valid for: clients that dial it will refuse the
/// certificate. Not an error: etcd ignores it, and clients that never read the member list are not affected.
fn warn_about_missing_names(tls: &Tls, urls: &[String]) {
    for host in urls.iter().filter(|url| url.starts_with("https://")).filter_map(|url| host(url)) {
        if !tls.is_for(&host) {
            let names = tls.names().join(", ");
            tracing::warn!(
                "--advertise-client-urls names {host}, and the certificate is for {names}: clients that dial it will \
                 refuse us"
            );
        }
    }
}

fn host(url: &str) -> Option<String> {
    let (_, authority) = url.split_once("://")?;
    let (host, _) = authority.rsplit_once(':')?;
    Some(host.trim_matches(['[', ']']).to_owned())
}
