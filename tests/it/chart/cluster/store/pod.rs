//! Runs the first container of the store's pods without a kubelet: in a node's network namespace, with its files in a folder.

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

const SECRETS: [(&str, &str); 4] =
    [("server", "server"), ("store", "root"), ("peer-server", "peer-server"), ("peer-client", "peer-client")];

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
        for (mount, secret) in SECRETS {
            fs::create_dir_all(machine.home.join(mount))?;
            let secret = cluster.api.get(&format!("{CORE}/secrets/causeway-store-{secret}-cert"))?;
            for (file, text) in secret["data"].as_object().context("a Secret has data")? {
                let path = machine.home.join(mount).join(file);
                fs::write(&path, BASE64_STANDARD.decode(text.as_str().unwrap_or_default())?)?;
                fs::set_permissions(path, fs::Permissions::from_mode(0o400))?;
            }
        }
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

    /// Starts a new pod of a Deployment.
    pub(super) fn start(&self, deployment: &str) -> Result<Pod> {
        let container = self.cluster.container(deployment, 0)?;
        let [command, args]: [Vec<String>; 2] =
            serde_json::from_value(json!([container["command"], container["args"]]))?;
        let log = fs::File::options().create(true).append(true).open(self.home.join(format!("{deployment}.log")))?;
        let mut pod = Command::new("nsenter");
        pod.arg(format!("--net=/run/netns/{}", self.netns)).arg(Binaries::beside_us()?.causeway).args(&command[1..]);
        pod.arg(format!("--k8s-kubeconfig-path={}", self.cluster.api.kubeconfig(deployment)));
        pod.args(args.iter().map(|word| self.moved(word))).env("K8S_NODE_NAME", self.name);
        if deployment.ends_with("placer") {
            pod.arg("--store").arg(self.home.join("store/client.yaml"));
        } else {
            fs::write(self.home.join("announced/store.address"), "")?;
        }
        Ok(Pod(pod.stdout(log.try_clone()?).stderr(log).process_group(0).spawn()?))
    }

    /// Asks this machine's member, as the pod's second container does.
    pub(super) fn kvstore(&self, command: &str) -> Result<String> {
        let causeway = Binaries::beside_us()?.causeway.display().to_string();
        let client = format!("--kvstore-opt=etcd.config={}/store/client.yaml", self.home.display());
        testbed::run(
            self.netns,
            &[&causeway, "kvstore", &client].into_iter().chain(command.split(' ')).collect::<Vec<_>>(),
        )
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
