//! Installs Kubernetes for tests and for the demo, below `target/kubernetes/`.
//!
//! conda-forge has its programs as packages, which `micromamba` installs in seconds. Without `micromamba` the API server,
//! kube-proxy and Helm are built from their Go modules, which takes minutes, once.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

mod e2e;
mod gateway;
mod random_faults;

pub(crate) use self::e2e::command as e2e;
pub(crate) use self::gateway::command as gateway;
pub(crate) use self::random_faults::run as random_faults;
use crate::image::{self, Image};
use crate::{peers, released, repo, setup};

/// A package, and a file that it has.
type Package = (&'static str, &'static str);

const CONTROL_PLANE: [Package; 5] = [
    ("coredns=1.8.4", "bin/coredns"),
    ("kubernetes-server=1.34.3", "bin/kube-apiserver"),
    ("kubernetes-node=1.34.3", "bin/kube-proxy"),
    ("kubernetes-client=1.34.3", "bin/kubectl"),
    ("kubernetes-helm=4.2.0", "bin/helm"),
];
const NODES: [Package; 3] =
    [("kubernetes-server=1.34.3", "bin/kubelet"), ("runc=1.4.1", "bin/runc"), ("cni-plugins=1.3.0", "lib/cni/portmap")];
const HELM_MODULE: &str = "helm.sh/helm/v3/cmd/helm@v3.22.0";

/// Installs the API server, kube-proxy, kubectl, CoreDNS, Helm and the definitions of Gateway API, if they are missing.
pub(crate) fn install() -> Result<()> {
    install_programs()?;
    // The build of the peers has said what is left out without Go.
    peers::check_go().map_or(Ok(()), |()| gateway::install_definitions())
}

fn install_programs() -> Result<()> {
    if has_micromamba() {
        return install_packages(&CONTROL_PLANE);
    }
    peers::build_these(&["kube-apiserver", "kube-proxy", "kubectl", "coredns"])?;
    if !peers::binary("helm").exists() {
        repo::run(Command::new("go").args(["install", HELM_MODULE]).env("GOBIN", peers::binary("")))?;
    }
    Ok(())
}

/// Installs what real nodes run, and builds these further peers.
fn install_nodes(more: &[&str]) -> Result<()> {
    ensure!(has_micromamba(), "kubelet and runc come from conda-forge: install micromamba, and repeat");
    setup::run(setup::Purpose::Test)?;
    setup::run(setup::Purpose::Kubernetes)?;
    install_packages(&[&CONTROL_PLANE[..], &NODES].concat())?;
    let built = peers::build_these(&[&["containerd", "containerd-shim-runc-v2", "ctr", "etcd-3.6.16"], more].concat())?;
    ensure!(built == peers::Peers::Built, "containerd is built from its Go module: install Go, and repeat");
    // It stands in for the image of Envoy's makers.
    let (name, programs) = ("localhost/envoy:1", &[("envoy", &*setup::envoy::program())]);
    Image { name, programs, entrypoint: &["envoy"], is_compressed: false }
        .write(&directory().join("images/envoy.tar"))?;
    let programs = &[("busybox", Path::new("/bin/busybox"))];
    Image { name: "localhost/busybox:1", programs, entrypoint: &["busybox", "sleep", "9999999"], is_compressed: false }
        .write(&directory().join("images/busybox.tar"))
}

/// Installs and builds everything that the demo on real nodes needs. Returns the command that runs it.
pub(crate) fn stage() -> Result<Command> {
    install_nodes(&["clustermesh-apiserver", "hubble", "hubble-relay"])?;
    repo::build_binaries()?;
    write_image("debug", "causeway", image::NAME)?;
    write_image("debug", "causeway-next", "localhost/causeway:next")?;
    Ok(stage_command("debug"))
}

/// Builds Karpenter, which one of the chaos scenarios runs, and copies its CustomResourceDefinitions.
pub(crate) fn install_karpenter() -> Result<()> {
    peers::build_these(&["karpenter"])?;
    let module = peers::files_of("karpenter", "sigs.k8s.io/karpenter")?;
    let folder = directory().join("karpenter");
    fs::create_dir_all(&folder)?;
    for file in [repo::files(&module.join("pkg/apis/crds"))?, repo::files(&module.join("kwok/apis/crds"))?].concat() {
        fs::write(folder.join(file.file_name().unwrap_or_default()), fs::read(&file)?)?;
    }
    Ok(())
}

/// Installs what nodes run, with today's image, and gives each earlier release an image beside its binaries.
pub(crate) fn install_for_upgrades() -> Result<()> {
    install_nodes(&[])?;
    write_image("debug", "causeway", image::NAME)?;
    for (commit, name) in released::IMAGES {
        let folder = released::folder(commit).join("debug");
        write_image_of(&folder.join("causeway"), name, &folder.join("image.tar"))?;
    }
    Ok(())
}

/// Writes an image that each node loads at its start.
fn write_image(profile: &str, binary: &str, name: &str) -> Result<()> {
    let archive = directory().join(format!("images/{binary}.tar"));
    write_image_of(&repo::target().join(profile).join(binary), name, &archive)
}

fn write_image_of(causeway: &Path, name: &str, archive: &Path) -> Result<()> {
    let wireguard = ("wireguard-go", Path::new("/usr/bin/wireguard-go"));
    let programs = &[("causeway", causeway), ("causeway-cni", &*causeway.with_file_name("causeway-cni")), wireguard];
    Image { name, programs, entrypoint: &["causeway"], is_compressed: false }.write(archive)
}

/// The command that runs real nodes.
pub(crate) fn stage_command(profile: &str) -> Command {
    let mut command = Command::new(repo::target().join(profile).join("testbed"));
    command.arg("kubernetes").arg("--dir").arg(repo::target().join("demo-kubernetes"));
    command
}

fn has_micromamba() -> bool {
    Command::new("micromamba").arg("--version").output().is_ok()
}

fn install_packages(packages: &[Package]) -> Result<()> {
    let directory = directory();
    let missing: Vec<_> =
        packages.iter().filter(|(_, file)| !directory.join(file).exists()).map(|(name, _)| *name).collect();
    if missing.is_empty() {
        return Ok(());
    }
    eprintln!("setup: installing {}", missing.join(" "));
    let mut command = Command::new("micromamba");
    command.arg(if directory.exists() { "install" } else { "create" });
    command.args(["--yes", "--quiet", "--channel", "conda-forge", "--prefix"]).arg(&directory).args(missing);
    repo::run(&mut command).context("install Kubernetes from conda-forge")
}

fn directory() -> PathBuf {
    repo::target().join("kubernetes")
}
