//! `causeway clustermesh access`: grants and revokes the access of another cluster.

use std::fs::File;

use anyhow::{Context, Result, ensure};
use bootstrap::{Layout, files};
use certificates::Purpose;
use model::ClusterName;

use super::access_file::AccessFile;
use super::api_server::{self, clients_authority};
use super::host::first_host;
use super::users::Users;
use crate::output::print;

#[derive(clap::Args)]
pub(super) struct Args {
    /// Name of the other cluster
    cluster: ClusterName,
    /// Revoke its access; open connections receive no more updates after a few seconds
    #[arg(long)]
    revoke: bool,
}

pub(super) fn run(layout: &Layout, args: &Args) -> Result<()> {
    let own = first_host(layout)?.own;
    let is_enabled = api_server::urls(layout)?.is_some();
    ensure!(is_enabled, "cluster {} has no API server yet: run `causeway clustermesh enable`", own.name);
    let cluster = &args.cluster;
    ensure!(*cluster != own.name, "{cluster} is this host's own cluster: give the name of the other one");
    if args.revoke {
        change(layout, |users| users.revoke(cluster))?;
        eprintln!(
            "Cluster {cluster} can no longer read {}. It keeps what it knows until it runs `disconnect`.",
            own.name
        );
        return Ok(());
    }
    let file = grant(layout, cluster)?;
    eprintln!("warning: this text is a secret: whoever has it can read cluster {}", own.name);
    print(&file.text())
}

/// Gives a cluster access, with a new certificate.
fn grant(layout: &Layout, cluster: &ClusterName) -> Result<AccessFile> {
    let own = first_host(layout)?.own;
    let clients = api_server::authority(&clients_authority(layout))?;
    let user = change(layout, |users| Ok(users.admit(cluster)))?;
    let made = clients.issue(&user, &[], Purpose::Client)?;
    let (authority, _) = layout.pair("ca");
    let authority = files::read(&authority)?.with_context(|| format!("{} is missing", authority.display()))?;
    Ok(AccessFile {
        cluster_name: own.name.to_string(),
        cluster_id: own.id.get(),
        max_connected_clusters: own.layout.max_clusters(),
        reader: cluster.to_string(),
        endpoints: api_server::urls(layout)?.unwrap_or_default(),
        authority,
        certificate: made.certificate,
        key: made.key,
    })
}

/// Changes the file of users. A lock keeps out other commands.
fn change<T>(layout: &Layout, change: impl FnOnce(&mut Users) -> Result<T>) -> Result<T> {
    let (certificate, _) = clients_authority(layout);
    let turn = File::open(&certificate).and_then(|file| file.lock().map(|()| file));
    let _turn = turn.with_context(|| format!("lock {}", certificate.display()))?;
    let path = api_server::users(layout);
    let text = files::read(&path)?.unwrap_or_default();
    let mut users = Users::parse(&text).with_context(|| format!("understand {}", path.display()))?;
    let changed = change(&mut users)?;
    let written = users.text()?;
    if written != text {
        files::write(&path, &written, files::PUBLIC)?;
    }
    Ok(changed)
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
        let args = |cluster: &str, revoke| Args { cluster: cluster.parse().unwrap(), revoke };
        let refused = |args: &Args, part: &str| {
            let error = run(&layout, args).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        };
        refused(&args("beta", false), "run `causeway clustermesh enable`");
        api_server::tests::enabled(&layout, "alpha", "192.0.2.1".parse().unwrap()).unwrap();
        refused(&args("alpha", false), "this host's own cluster");
        refused(&args("beta", true), "cluster beta has no access");
        run(&layout, &args("beta", false)).unwrap();
        let users = || files::read(&api_server::users(&layout)).unwrap().unwrap();
        assert!(users().contains("name: remote-beta\n"), "{}", users());
        run(&layout, &args("beta", true)).unwrap();
        assert!(!users().contains("name: remote-beta\n") && users().contains("remote-beta"), "{}", users());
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
