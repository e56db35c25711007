//! Runs the containers of the store's pods without a kubelet: in a node's network namespace, with its files in a folder.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::json;
use testbed::Binaries;

use super::{CORE, Cluster};

const STORE: &str = "causeway-store";
const PLACER: &str = "causeway-store-placer";
const SECRETS: [(&str, &str); 5] = [
    ("server", "server-cert"),
    ("store", "root-cert"),
    ("authority", "ca"),
    ("peer-server", "peer-server-cert"),
    ("peer-client", "peer-client-cert"),
];

pub(super) struct Machine<'a> {
    pub(super) name: &'a str,
    pub(super) netns: &'a str,
    pub(super) address: Ipv4Addr,
    cluster: &'a Cluster<'a>,
    home: PathBuf,
}

/// Dropping it kills its processes, as a power cut would.
pub(in crate::chart::cluster) struct Pod(pub(in crate::chart::cluster) Child);

impl<'a> Machine<'a> {
    pub(super) fn new(cluster: &'a Cluster, folder: &Path, place: (&'a str, &'a String, Ipv4Addr)) -> Result<Self> {
        let (name, netns, address) = place;
        let machine = Self { name, netns, address, cluster, home: folder.join(name) };
        SECRETS.into_iter().try_for_each(|(name, secret)| machine.mount(name, secret))?;
        let client = cluster.api.get(&format!("{CORE}/configmaps/causeway-store-client"))?;
        let client = machine.moved(client["data"]["client.yaml"].as_str().context("clients have a file")?);
        fs::write(machine.home.join("store/client.yaml"), client)?;
        fs::create_dir(machine.home.join("announced"))?;
        Ok(machine)
    }

    pub(super) fn data(&self) -> PathBuf {
        self.home.join("data")
    }

    pub(super) fn write_as_a_pinned_store(&self) -> Result<()> {
        let (causeway, data) = (Binaries::beside_us()?.causeway, self.data());
        let script = format!(
            "{0} kvstore serve --data-dir={1} &
             for _ in $(seq 50); do {0} kvstore set --key first --value kept && break; sleep 0.2; done
             kill $!; wait",
            causeway.display(),
            data.display()
        );
        testbed::run(self.netns, &["sh", "-c", &script]).map(drop)
    }

    /// Starts a new pod of the store. Its second container runs only if nodes have their own users.
    pub(super) fn start_store(&self) -> Result<Vec<Pod>> {
        fs::write(self.home.join("announced/store.address"), "")?;
        (0..=usize::from(self.has_own_user()?)).map(|container| self.start_container(container)).collect()
    }

    pub(super) fn start_container(&self, index: usize) -> Result<Pod> {
        self.spawn(&self.cluster.api.kubeconfig(STORE), (STORE, index), &[])
    }

    pub(super) fn start_placer(&self) -> Result<Pod> {
        let folder = if self.has_own_user()? { "placer" } else { "store" };
        self.make_client("placer")?;
        let kubeconfig = self.cluster.as_pod(PLACER, self.name, &json!({"k8s-app": PLACER}))?;
        let client = format!("--store={}/{folder}/client.yaml", self.home.display());
        self.spawn(&kubeconfig, (PLACER, 0), &[&client])
    }

    fn has_own_user(&self) -> Result<bool> {
        Ok(self.cluster.container(STORE, 1)?["command"][2] == "admit-nodes")
    }

    fn spawn(&self, kubeconfig: &str, (deployment, container): (&str, usize), more: &[&str]) -> Result<Pod> {
        let container = self.cluster.container(deployment, container)?;
        let [command, args]: [Vec<String>; 2] =
            serde_json::from_value(json!([container["command"], container["args"]]))?;
        let log = fs::File::options().create(true).append(true).open(self.home.join(format!("{deployment}.log")))?;
        let mut pod = Command::new("nsenter");
        pod.arg(format!("--net=/run/netns/{}", self.netns)).arg(Binaries::beside_us()?.causeway).args(&command[1..]);
        pod.arg(format!("--k8s-kubeconfig-path={kubeconfig}")).args(more);
        pod.args(args.iter().map(|word| self.moved(&word.replace("/store-client", "/placer-client"))));
        pod.env("K8S_NODE_NAME", self.name);
        Ok(Pod(pod.stdout(log.try_clone()?).stderr(log).process_group(0).spawn()?))
    }

    /// Makes the volumes of a pod that uses the store: the empty folder `name`, and `name`-client with the client file.
    pub(super) fn make_client(&self, name: &str) -> Result<()> {
        let (own, given) = (self.home.join(name), self.home.join(format!("{name}-client")));
        if own.exists() {
            fs::remove_dir_all(&own)?;
        }
        [&own, &given].into_iter().try_for_each(fs::create_dir_all)?;
        let client = fs::read_to_string(self.home.join("store/client.yaml"))?;
        Ok(fs::write(given.join("client.yaml"), client.replace("/store/", &format!("/{name}/")))?)
    }

    pub(super) fn link_client_file(&self, name: &str) -> Result<()> {
        Ok(std::os::unix::fs::symlink(
            format!("../{name}-client/client.yaml"),
            self.home.join(name).join("client.yaml"),
        )?)
    }

    /// Fills that folder from a Secret.
    pub(super) fn mount(&self, name: &str, secret: &str) -> Result<()> {
        fs::create_dir_all(self.home.join(name))?;
        let secret = self.cluster.api.get(&format!("{CORE}/secrets/causeway-store-{secret}"))?;
        for (file, text) in secret["data"].as_object().context("a Secret has data")? {
            let path = self.home.join(name).join(file);
            fs::write(&path, BASE64_STANDARD.decode(text.as_str().unwrap_or_default())?)?;
            fs::set_permissions(path, fs::Permissions::from_mode(0o400))?;
        }
        Ok(())
    }

    /// Runs the init container of a pod whose volumes [`Self::make_client`] has made.
    pub(super) fn request_certificate(&self, name: &str, node: &str, kubeconfig: &str) -> Result<String> {
        let (causeway, folder) = (Binaries::beside_us()?.causeway, self.home.join(name));
        let line = format!(
            "timeout 30 {} chart request-certificate {1} --client-dir={1}-client --node-name={node} --k8s-kubeconfig-path={kubeconfig}",
            causeway.display(),
            folder.display()
        );
        testbed::run(self.netns, &Vec::from_iter(line.split(' ')))
    }

    /// Asks this machine's member, as the pod's second container does.
    pub(super) fn kvstore(&self, command: &str) -> Result<String> {
        self.kvstore_as("store", command)
    }

    /// The same with the client file in another folder.
    pub(super) fn kvstore_as(&self, name: &str, command: &str) -> Result<String> {
        let causeway = Binaries::beside_us()?.causeway.display().to_string();
        let client = format!("--kvstore-opt=etcd.config={}/{name}/client.yaml", self.home.display());
        testbed::run(
            self.netns,
            &[&causeway, "kvstore", &client].into_iter().chain(command.split(' ')).collect::<Vec<_>>(),
        )
    }

    /// Runs `causeway` with these words on this machine, as a shell would.
    pub(super) fn causeway(&self, words: &str) -> Result<String> {
        let line = format!("{} {}", Binaries::beside_us()?.causeway.display(), self.moved(words));
        testbed::run(self.netns, &["env", &format!("K8S_NODE_NAME={}", self.name), "sh", "-c", &line])
    }

    /// Runs `causeway chart` with the rights of the store's pod.
    pub(super) fn in_store_pod(&self, command: &str, more: &str) -> Result<String> {
        let kubeconfig = self.cluster.api.kubeconfig(STORE);
        self.causeway(&format!(
            "chart {command} kube-system causeway-store-address --k8s-kubeconfig-path={kubeconfig} {more}"
        ))
    }

    pub(super) fn wait_for_log(&self, text: &str) -> Result<()> {
        testbed::wait_until(&format!("the store's pod says {text:?}"), super::SETTLE, || {
            let log = fs::read_to_string(self.home.join("causeway-store.log"))?;
            anyhow::ensure!(log.contains(text));
            Ok(())
        })
    }

    pub(super) fn print_logs(&self) {
        for name in ["causeway-store.log", "causeway-store-placer.log"] {
            println!("{} {name}\n{}", self.name, fs::read_to_string(self.home.join(name)).unwrap_or_default());
        }
    }

    fn moved(&self, text: &str) -> String {
        let home = self.home.to_string_lossy();
        text.replace("/etc/causeway", &home).replace("/var/lib/causeway-store", &home)
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        killpg(Pid::from_raw(self.0.id().cast_signed()), Signal::SIGKILL).ok();
        self.0.wait().ok();
    }
}
