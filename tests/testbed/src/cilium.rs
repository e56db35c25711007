//! A cluster that runs stock Cilium's clustermesh-apiserver and kvstoremesh, as Cilium's chart starts them.
//!
//! ```text
//!   kube-apiserver ──> clustermesh-apiserver ──> etcd, with TLS and the users of etcdinit <── other clusters
//!                                                  ^── kvstoremesh <── other clusters
//! ```
//! It has an authority of its own. There is no Cilium agent: a VXLAN device and a few objects stand in for one.

mod node;

use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use crate::etcdctl::Endpoint;
use crate::kubernetes::{CHART, program};
use crate::{Authority, Binaries, ClusterPlan, KubeApiServer, Ledger, Plan, Process, Store, authority_file};
use crate::{client_file, run, wait_until};

/// The node port of Cilium's chart.
const PORT: u16 = 32379;

/// Time limit for a start, on a machine that compiles beside it.
const START: Duration = Duration::from_secs(120);

/// The cluster. Everything of it runs in the namespace of its store, and ends with the ledger.
pub struct Cilium {
    /// Its name, number, namespace and address.
    pub plan: ClusterPlan,
    /// Its files: `pki/` has the certificates, `remotes/` the client files of kvstoremesh, `users.yaml` the users.
    pub home: PathBuf,
    authority: Authority,
    kubeconfig: String,
    processes: Vec<Process>,
}

// === impl Cilium ===

impl Cilium {
    /// Starts a Kubernetes API server with Cilium's kinds, and Cilium beside it. The cluster's namespace must exist.
    ///
    /// # Errors
    ///
    /// When a program is missing, or does not become ready.
    pub fn start(run: &Plan, plan: &ClusterPlan, ledger: &mut Ledger) -> Result<Self> {
        let store = Store::start(run, &Binaries::beside_us()?, plan, ledger)?;
        let api = KubeApiServer::start(plan, &store, ledger)?;
        api.client("kubectl", &["apply", "--server-side", "-f", &format!("{CHART}/crds")])?;
        Self::start_beside(&api, plan, ledger)
    }

    /// Starts Cilium in a Kubernetes cluster that exists.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_beside(api: &KubeApiServer, plan: &ClusterPlan, ledger: &mut Ledger) -> Result<Self> {
        let home = api.home.with_file_name("cilium");
        let names = ["clustermesh-apiserver.cilium.io", "*.mesh.cilium.io", "127.0.0.1"];
        let authority = Authority::new(&home.join("pki"), names.map(str::to_owned).into())?;
        for name in ["server".to_owned(), format!("admin-{}", plan.name), format!("local-{}", plan.name)] {
            authority.issue(&name)?;
        }
        ["remotes", "etcd", "bin"].iter().try_for_each(|folder| fs::create_dir_all(home.join(folder)))?;
        std::os::unix::fs::symlink(program("etcd-3.6.16")?, home.join("bin/etcd"))?;
        fs::write(home.join("users.yaml"), "users:\n")?;
        let mut cilium =
            Self { plan: plan.clone(), home, authority, kubeconfig: api.kubeconfig("admin"), processes: Vec::new() };
        cilium.own_client_file("admin", "admin.yaml")?;
        cilium.install(ledger)?;
        Ok(cilium)
    }

    /// Starts the containers of the Deployment clustermesh-apiserver, with an empty etcd.
    ///
    /// # Errors
    ///
    /// When one does not become ready.
    pub fn install(&mut self, ledger: &mut Ledger) -> Result<()> {
        let (stock, home, name) = (program("clustermesh-apiserver")?, self.home.display(), &self.plan.name);
        let token = format!("{:x}", rand::random::<u64>());
        // In a network of its own, because it listens at the ports that the store of Kubernetes has.
        let init = format!(
            "ip link set lo up && PATH={home}/bin {stock} etcdinit --etcd-data-dir={home}/etcd --cluster-name={name} \
             --etcd-initial-cluster-token={token}"
        );
        run(&self.plan.store_netns, &["unshare", "--net", "sh", "-c", &init])?;
        let etcd = format!(
            "{home}/bin/etcd --data-dir={home}/etcd --name=clustermesh-apiserver --client-cert-auth --unsafe-no-fsync \
             --trusted-ca-file={home}/pki/ca.crt --cert-file={home}/pki/server.crt --key-file={home}/pki/server.key \
             --listen-client-urls=https://0.0.0.0:{PORT} --advertise-client-urls=https://localhost:{PORT} \
             --listen-peer-urls=http://127.0.0.1:32380 --initial-cluster-token={token} --enable-grpc-gateway=false"
        );
        let common = format!(
            "--cluster-name={name} --cluster-id={} --kvstore-opt=etcd.config={home}/admin.yaml --enable-gops=false \
             --shell-sock-path=",
            self.plan.id
        );
        let server = format!(
            "{stock} clustermesh {common} --health-port=19880 --k8s-kubeconfig-path={} --cluster-users-enabled \
             --cluster-users-config-path={home}/users.yaml",
            self.kubeconfig
        );
        let mirror = format!("{stock} kvstoremesh {common} --health-port=19881 --clustermesh-config={home}/remotes");
        for (name, line, port) in
            [("etcd", etcd, None), ("apiserver", server, Some(19880)), ("kvstoremesh", mirror, Some(19881))]
        {
            let words: Vec<String> = ["env", "-i"].into_iter().chain(line.split(' ')).map(str::to_owned).collect();
            let (netns, log) = (&self.plan.store_netns, self.home.join(format!("{name}.log")));
            let mut process = Process::start(ledger, name, netns, &log, &words)?;
            wait_until(&format!("Cilium's {name} is ready"), START, || match (process.check(), port) {
                (Ok(()), Some(port)) => {
                    run(netns, &["curl", "-fsS", "--noproxy", "*", &format!("http://127.0.0.1:{port}/readyz")]).map(Ok)
                }
                (Ok(()), None) => self.mirrored("cluster-config/").map(|_| Ok(String::new())),
                (Err(ended), _) => Ok(Err(ended)),
            })??;
            self.processes.push(process);
        }
        Ok(())
    }

    /// Ends them. Objects and certificates stay.
    ///
    /// # Errors
    ///
    /// When one does not end.
    pub fn uninstall(&mut self) -> Result<()> {
        // etcd first, as when a pod is deleted: the others then cannot take their keys back.
        self.processes.drain(..).try_for_each(|mut process| process.kill())
    }

    /// Adds a user for another cluster. Returns the files for it: our authority, its certificate, and its key.
    ///
    /// # Errors
    ///
    /// When a file cannot be written.
    pub fn admit(&self, cluster: &str) -> Result<[PathBuf; 3]> {
        let (user, users) = (format!("remote-{cluster}"), self.home.join("users.yaml"));
        fs::write(&users, fs::read_to_string(&users)? + &format!("- {{name: {user}, role: remote}}\n"))?;
        let (cert, key) = self.authority.issue(&user)?;
        Ok([authority_file(&self.home.join("pki")), cert, key])
    }

    /// Makes kvstoremesh read a cluster at an address, under the name that Cilium's chart gives it.
    ///
    /// # Errors
    ///
    /// When the client file cannot be written.
    pub fn connect(&self, cluster: &str, ip: Ipv4Addr, [authority, cert, key]: [PathBuf; 3]) -> Result<()> {
        let host = format!("{cluster}.mesh.cilium.io");
        let text = format!(
            "endpoints:\n- https://{host}:{PORT}\ntrusted-ca-file: {}\ncert-file: {}\nkey-file: {}\ncilium-host-aliases: {}\n",
            authority.display(),
            cert.display(),
            key.display(),
            json!([{"hostname": host, "ips": [ip]}])
        );
        self.add_client_file(cluster, &text)
    }

    /// Gives kvstoremesh this client file for a cluster.
    ///
    /// # Errors
    ///
    /// When it cannot be written.
    pub fn add_client_file(&self, cluster: &str, text: &str) -> Result<()> {
        fs::write(self.home.join("new"), text)?;
        Ok(fs::rename(self.home.join("new"), self.home.join("remotes").join(cluster))?)
    }

    /// Writes a client file for its own etcd below [`home`](Self::home), for the user `admin` or `local`.
    ///
    /// # Errors
    ///
    /// When it cannot be written.
    pub fn own_client_file(&self, role: &str, path: &str) -> Result<()> {
        let (endpoint, user) = (format!("https://127.0.0.1:{PORT}"), format!("{role}-{}", self.plan.name));
        client_file(&self.home.join(path), &endpoint, &self.home.join("pki"), &user)
    }

    /// The values with a prefix below `cilium/` that its agents would read.
    ///
    /// # Errors
    ///
    /// When its etcd does not answer.
    pub fn mirrored(&self, prefix: &str) -> Result<Vec<String>> {
        let file = |kind: &str| self.home.join(format!("pki/local-{}.{kind}", self.plan.name));
        let (files, url) =
            (Some([self.home.join("pki/ca.crt"), file("crt"), file("key")]), format!("https://127.0.0.1:{PORT}"));
        let etcd = Endpoint { netns: &self.plan.store_netns, url: &url, files, timeout: Duration::from_secs(5) };
        let values = etcd.ask(&["get", "--prefix", "--print-value-only", &format!("cilium/{prefix}")])?;
        Ok(values.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect())
    }

    /// Runs kubectl. Arguments are separated by blanks.
    ///
    /// # Errors
    ///
    /// When it fails.
    pub fn kubectl(&self, arguments: &str) -> Result<String> {
        let line = format!(
            "env -i HOME={} KUBECONFIG={} {} {arguments}",
            self.home.display(),
            self.kubeconfig,
            program("kubectl")?
        );
        run(&self.plan.store_netns, &line.split(' ').collect::<Vec<_>>())
    }

    /// Creates or changes an object.
    ///
    /// # Errors
    ///
    /// When Kubernetes refuses it.
    pub fn apply(&self, object: &Value) -> Result<()> {
        let file = self.home.join("object.json");
        fs::write(&file, object.to_string())?;
        self.kubectl(&format!("apply --server-side --force-conflicts -f {}", file.display())).map(drop)
    }
}
