//! An etcd that is set up as in a mesh: clients need a certificate, and its common name is the user.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use etcd_client::{Permission, UserAddOptions};
use kvstore::Client;
use model::ClusterName;
use tempfile::TempDir;
use testbed::{Authority, authority_file, client_file};
use wire::access::{self, Grant};

use super::server::{Kind, Server, client};

/// The cluster that mirrors the others.
pub(crate) const OWN: &str = "own";
const ROOT: &str = "root";

/// Certificates of servers and users on this machine.
pub(crate) struct Certificates(TempDir);

/// A running store with its users. Dropping it stops it.
pub(crate) struct Store {
    server: Server,
    /// How a client with root rights connects.
    root: String,
}

// === impl Certificates ===

impl Certificates {
    pub(crate) fn new() -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("causeway-bench-").tempdir()?;
        let authority = Authority::new(dir.path(), vec!["127.0.0.1".to_owned()])?;
        for name in ["server", ROOT, &reader()?, &writer()?] {
            authority.issue(name)?;
        }
        Ok(Self(dir))
    }

    /// Writes a client configuration for one of the users.
    pub(crate) fn client_file(&self, path: &Path, store: &Store, user: &str) -> Result<()> {
        client_file(path, &store.server.url, self.0.path(), user)
    }
}

/// The user that reads the mirrored keys.
pub(crate) fn reader() -> Result<String> {
    Ok(access::local_user(&own()?))
}

/// The user that writes the mirrored keys.
pub(crate) fn writer() -> Result<String> {
    Ok(access::admin_user(&own()?))
}

fn own() -> Result<ClusterName> {
    Ok(OWN.parse()?)
}

// === impl Store ===

impl Store {
    pub(crate) fn start(certificates: &Certificates) -> Result<Self> {
        let dir = certificates.0.path();
        let flags = [
            "--client-cert-auth".to_owned(),
            format!("--trusted-ca-file={}", authority_file(dir).display()),
            format!("--cert-file={}", dir.join("server.crt").display()),
            format!("--key-file={}", dir.join("server.key").display()),
        ];
        let server = Server::spawn(Kind::Etcd, "https", &flags)?;
        let port = server.url.rsplit(':').next().context("a URL with a port")?;
        let file = dir.join(format!("{ROOT}-{port}.yaml"));
        client_file(&file, &server.url, dir, ROOT)?;
        let root = file.display().to_string();
        let server = server.answering(&root)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(add_users(&file)).context("add the users")?;
        Ok(Self { server, root })
    }

    /// A client with root rights.
    pub(crate) async fn client(&self) -> Result<Arc<Client>> {
        client(&self.root, 0).await
    }
}

/// Adds the users that a mirror needs, with the roles that Cilium's `etcdinit` gives them.
async fn add_users(root: &Path) -> Result<()> {
    let mut store = kvstore::etcd_client(&kvstore::load_config(root)?).await?;
    store.role_add(access::LOCAL).await?;
    for grant in access::local(&own()?) {
        let permission = match grant {
            Grant::Key(key) => Permission::read(key),
            Grant::Prefix(prefix) => Permission::read(prefix).with_prefix(),
        };
        store.role_grant_permission(access::LOCAL, permission).await?;
    }
    for (user, role) in [(ROOT, ROOT), (&writer()?, ROOT), (&reader()?, access::LOCAL)] {
        store.user_add(user, "", Some(UserAddOptions::new().with_no_pwd())).await?;
        store.user_grant_role(user, role).await?;
    }
    store.auth_enable().await?;
    Ok(())
}
