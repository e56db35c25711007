//! `causeway clustermesh access`: grants and revokes the access of another cluster.

use anyhow::{Result, bail, ensure};
use bootstrap::Layout;
use certificates::Purpose;
use cli_support::client::Socket;
use cli_support::output::print;
use model::{ClusterName, ClusterOptions};
use peering::Pki;

use super::access_file::AccessFile;
use super::api_server;
use super::host::{cluster_options, first_host, member};
use super::revocation::{self, Revocation};

#[derive(clap::Args)]
pub(super) struct Args {
    /// Name of the other cluster
    cluster: ClusterName,
    /// Revoke its access; open connections receive no more updates after a few seconds
    #[arg(long)]
    revoke: bool,
}

pub(super) async fn run(layout: &Layout, socket: &Socket, args: &Args) -> Result<()> {
    if args.revoke {
        return revoke(layout, &args.cluster).await;
    }
    let options = cluster_options(layout, socket, &first_host(layout)?.own.name).await;
    admit(layout, &args.cluster, options.as_ref().ok())?;
    if let Err(error) = options {
        eprintln!("warning: `connect` will not compare tunnels and encryption: {error:#}");
    }
    Ok(())
}

async fn revoke(layout: &Layout, cluster: &ClusterName) -> Result<()> {
    let own = member(layout)?.own.name;
    match revocation::revoke(layout, &own, cluster).await? {
        Revocation::HadNoAccess => bail!("cluster {cluster} has no access"),
        Revocation::Unconfirmed => bail!("no API server of {own} answers: if it has one, run the command on that host"),
        revocation => revocation.check(&own, cluster)?,
    }
    eprintln!("Cluster {cluster} can no longer read {own}. It keeps what it knows until it runs `disconnect`.");
    Ok(())
}

fn admit(layout: &Layout, cluster: &ClusterName, options: Option<&ClusterOptions>) -> Result<()> {
    let own = first_host(layout)?.own;
    let is_enabled = api_server::urls(layout)?.is_some();
    ensure!(is_enabled, "cluster {} has no API server yet: run `causeway clustermesh enable`", own.name);
    ensure!(*cluster != own.name, "{cluster} is this host's own cluster: give the name of the other one");
    let file = AccessFile { options: options.map(ToString::to_string), ..grant(layout, cluster)? };
    eprintln!("warning: this text is a secret: whoever has it can read cluster {}", own.name);
    print(&file.text())
}

/// Gives a cluster access, with a new certificate.
fn grant(layout: &Layout, cluster: &ClusterName) -> Result<AccessFile> {
    let own = first_host(layout)?.own;
    let pki = Pki::of(layout);
    let (_turn, clients) = (pki.lock()?, pki.authority(Pki::CLIENTS)?);
    let user = pki.change_users(|users| Ok(users.admit(cluster)))?;
    let made = clients.issue(&user, &[], Purpose::Client)?;
    let authority = pki.server_authority()?.certificate().to_owned();
    Ok(AccessFile {
        cluster_name: own.name.to_string(),
        cluster_id: own.id.get(),
        max_connected_clusters: own.layout.max_clusters(),
        options: None,
        reader: cluster.to_string(),
        endpoints: api_server::urls(layout)?.unwrap_or_default(),
        authority,
        certificate: made.certificate,
        key: made.key,
    })
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use clustermesh::Own;

    use super::*;

    #[test]
    fn who_may_read_is_in_the_file_that_the_api_server_follows() {
        let folder = tempfile::tempdir().unwrap();
        let layout = api_server::tests::first_host(&folder);
        let refused = |cluster: &str, part: &str| {
            let error = admit(&layout, &cluster.parse().unwrap(), None).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        };
        refused("beta", "run `causeway clustermesh enable`");
        api_server::tests::enabled(&layout, "alpha", "192.0.2.1".parse().unwrap()).unwrap();
        refused("alpha", "this host's own cluster");
        admit(&layout, &"beta".parse().unwrap(), None).unwrap();
        let users = bootstrap::files::read(&Pki::of(&layout).users).unwrap().unwrap();
        assert!(users.contains("name: remote-beta\n"), "{users}");
    }

    /// The printed file passes every check of `connect`.
    #[test]
    fn the_other_cluster_can_use_what_is_printed() {
        let folder = tempfile::tempdir().unwrap();
        let layout = api_server::tests::first_host(&folder);
        api_server::tests::enabled(&layout, "alpha", "192.0.2.1".parse().unwrap()).unwrap();
        let text = grant(&layout, &"beta".parse().unwrap()).unwrap().text();
        let beta = Own { name: "beta".parse().unwrap(), id: "2".parse().unwrap(), layout: Default::default() };
        let remote = AccessFile::parse(&text).unwrap().check(&beta, &[], SystemTime::now()).unwrap();
        assert_eq!((remote.name.as_str(), remote.id.get()), ("alpha", 1));
    }
}
