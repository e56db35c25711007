//! Creates the files of `enable`: certificates, users, and the API server's options.
//!
//! The certificates of other clusters have an authority of their own, which only the API server trusts. With the
//! cluster's authority they would give access to its store, where every host can write.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result};
use bootstrap::{Layout, files};
use certificates::Purpose;
use certificates::authority::Authority;
use peering::{Pki, Users};

use super::super::options;
use super::{HEALTH, PROCESS};

/// Port of the API server. The store on the same host uses 2379.
const PORT: u16 = 12479;

/// The option with which the API server takes part in invitations, and renews certificates.
const PKI_DIR: &str = "mesh-pki-dir";

/// The URLs at which the API server listens; `None` before `enable`.
pub(in super::super) fn urls(layout: &Layout) -> Result<Option<Vec<String>>> {
    Ok(files::read(&layout.process(PROCESS))?.and_then(|text| options::urls(&text)))
}

pub(super) fn url(address: IpAddr) -> String {
    format!("https://{}", SocketAddr::new(address, PORT))
}

/// The address of the store. It runs on the cluster's first host, as the API server does.
pub(super) fn address_of(endpoints: &[String]) -> Option<IpAddr> {
    let address = |endpoint: &String| match kvstore::Address::of(endpoint) {
        kvstore::Address::Tcp { host, .. } => host.parse::<IpAddr>().ok(),
        kvstore::Address::Unix(_) => None,
    };
    endpoints.iter().filter_map(address).find(|address| !address.is_loopback() && !address.is_unspecified())
}

/// Adds the option that `enable` of an earlier version did not write. Returns whether it was missing.
pub(super) fn complete(layout: &Layout) -> Result<bool> {
    let path = layout.process(PROCESS);
    let completed =
        options::complete(&files::read(&path)?.unwrap_or_default(), PKI_DIR, &layout.pki().display().to_string());
    completed.as_ref().map(|text| files::write_options(&path, text)).transpose()?;
    Ok(completed.is_some())
}

/// Writes certificates, users and options. The options come last: their presence means that the rest is complete.
pub(in super::super) fn write(layout: &Layout, cluster: &str, address: IpAddr) -> Result<()> {
    let path = layout.process(PROCESS);
    let pki = Pki::of(layout);
    let ((clients, _), (certificate, key), users) = (pki.pair(Pki::CLIENTS), layout.pair(PROCESS), &pki.users);
    let options = [
        ("listen-client-urls", url(address)),
        ("cert-file", certificate.display().to_string()),
        ("key-file", key.display().to_string()),
        ("trusted-ca-file", clients.display().to_string()),
        ("cluster-users-enabled", "true".to_owned()),
        ("cluster-users-config-path", users.display().to_string()),
        (PKI_DIR, pki.directory.display().to_string()),
        ("health-address", HEALTH.ip().to_string()),
        ("health-port", HEALTH.port().to_string()),
    ];
    let text = options::add(&files::read(&path)?.unwrap_or_default(), &options);
    let text = text.with_context(|| format!("change {}", path.display()))?;

    let authority = pki.server_authority()?;
    let server = authority.issue(&format!("apiserver-{cluster}"), &[address.to_string()], Purpose::Server)?;
    let (_, clients) = Authority::create(&format!("{cluster}-mesh"))?;
    for ((certificate, key), made) in [(layout.pair(PROCESS), server), (pki.pair(Pki::CLIENTS), clients)] {
        files::write(&key, &made.key, files::PRIVATE)?;
        files::write(&certificate, &made.certificate, files::PUBLIC)?;
    }
    // Those of the former authority, whose names must not be used again.
    let mut former: Users = pki.users().unwrap_or_default();
    former.revoke_all();
    files::write(users, &former.text()?, files::PUBLIC)?;
    files::write_options(&path, &text)
}
