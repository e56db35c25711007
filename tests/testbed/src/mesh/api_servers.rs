//! A mesh through API servers: each cluster shows itself in one, and mirrors the others into it for its own agents.
//!
//! ```text
//!   store of east ──> API server of east ──TLS, user remote-west──> mirror of west ──> API server of west ──> agents of west
//! ```

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::authority::{Authority, authority_file, client_file};
use crate::etcdctl::Endpoint;
use crate::{ClusterPlan, Mesh};

/// Beside the store's port, and Cilium's for it on nodes.
const PORT: u16 = 32379;

// === impl Mesh ===

impl Mesh {
    /// Starts an API server and a mirror for each cluster. They need not be ready: agents wait for what they read.
    pub(super) fn start_api_servers(&mut self) -> Result<()> {
        let clusters = self.plan.clusters.clone();
        let hosts = clusters.iter().map(|cluster| cluster.store_ip.to_string()).collect();
        let dir = self.certificates();
        let authority = Authority::new(&dir, hosts)?;
        let users: String =
            clusters.iter().map(|it| format!("- {{name: remote-{}, role: remote}}\n", it.name)).collect();
        let users_file = dir.join("users.yaml");
        fs::write(&users_file, format!("users:\n{users}"))?;
        for cluster in &clusters {
            let name = &cluster.name;
            for role in ["admin", "local", "remote"] {
                authority.issue(&format!("{role}-{name}"))?;
            }
            let (cert, key) = authority.issue(&format!("server-{name}"))?;
            let home = self.plan.dir.join(name);
            let shows = [
                format!("--kvstore-opt=etcd.address={},etcd.qps=1000", self.stores[name].endpoint),
                format!("--listen-client-urls={}", endpoint(cluster)),
                format!("--cert-file={}", cert.display()),
                format!("--key-file={}", key.display()),
                format!("--trusted-ca-file={}", authority_file(&dir).display()),
                "--cluster-users-enabled".to_owned(),
                format!("--cluster-users-config-path={}", users_file.display()),
                format!("--state-dir={}", home.join("apiserver").display()),
                "--health-address=127.0.0.1".to_owned(),
            ];
            let server = self.spawn_part(cluster, "clustermesh", &shows)?;
            self.api_servers.insert(name.clone(), server);
            let own = home.join("kvstoremesh.yaml");
            client_file(&own, &endpoint(cluster), &dir, &format!("admin-{name}"))?;
            fs::create_dir_all(remotes(cluster))?;
            let mirrors = [
                format!("--kvstore-opt=etcd.config={},etcd.qps=1000", own.display()),
                format!("--clustermesh-config={}", remotes(cluster).display()),
                "--health-address=127.0.0.1".to_owned(),
                "--health-port=9881".to_owned(),
                "--api-serve-addr=127.0.0.1:9889".to_owned(),
            ];
            let mirror = self.spawn_part(cluster, "kvstoremesh", &mirrors)?;
            self.mirrors.insert(name.clone(), mirror);
        }
        Ok(())
    }

    fn spawn_part(&mut self, cluster: &ClusterPlan, part: &str, flags: &[String]) -> Result<crate::Process> {
        let mut words = vec![self.binaries.causeway.display().to_string(), "clustermesh-apiserver".to_owned()];
        words.extend([part.to_owned(), format!("--cluster-name={}", cluster.name)]);
        words.push(format!("--cluster-id={}", cluster.id));
        words.extend_from_slice(flags);
        words.extend(self.plan.clock_flag());
        let log = self.plan.dir.join(&cluster.name).join(format!("{part}.log"));
        self.spawn(&format!("{part} of {}", cluster.name), &cluster.store_netns, &log, &words)
    }

    /// The mirror of `cluster` follows `remote`, and its agents read it there.
    pub(super) fn connect_by_mirror(&self, cluster: &ClusterPlan, remote: &ClusterPlan) -> Result<()> {
        let (dir, name) = (self.certificates(), &cluster.name);
        client_file(&remotes(cluster).join(&remote.name), &endpoint(remote), &dir, &format!("remote-{name}"))?;
        client_file(&cluster.mesh.join(&remote.name), &endpoint(cluster), &dir, &format!("local-{name}"))
    }

    /// Undoes that.
    pub(super) fn leave_mirror(&self, cluster: &ClusterPlan, remote: &str) -> Result<()> {
        let file = remotes(cluster).join(remote);
        fs::remove_file(&file).with_context(|| format!("remove {}", file.display()))
    }

    /// What etcdctl prints of whatever answers at the address of a cluster's API server, asked as its administrator.
    ///
    /// # Errors
    ///
    /// When etcdctl fails.
    pub fn api_server_etcdctl(&self, cluster: &str, words: &[&str]) -> Result<String> {
        let (cluster, dir) = (self.cluster(cluster)?, self.certificates());
        let admin = |kind: &str| dir.join(format!("admin-{}.{kind}", cluster.name));
        let files = Some([authority_file(&dir), admin("crt"), admin("key")]);
        // Short: scenarios ask until it answers, also while nobody listens.
        let timeout = Duration::from_secs(2);
        Endpoint { netns: &cluster.store_netns, url: &endpoint(cluster), files, timeout }.ask(words)
    }

    fn certificates(&self) -> PathBuf {
        self.plan.dir.join("certificates")
    }
}

fn endpoint(cluster: &ClusterPlan) -> String {
    format!("https://{}:{PORT}", cluster.store_ip)
}

/// Where the client files of the mirror lie.
fn remotes(cluster: &ClusterPlan) -> PathBuf {
    cluster.mesh.with_file_name("remotes")
}
