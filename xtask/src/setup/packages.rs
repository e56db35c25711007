//! Finds missing Debian packages, and installs them without starting their services.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::repo;

/// What a package is needed for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The binaries, and the demo.
    Demo,
    /// Tests and benchmarks, which run the demo too.
    Test,
    /// The eBPF programs, for developers who change them.
    Ebpf,
    /// Virtual machines, in which long tests run older kernels.
    Machines,
    /// Kubernetes nodes.
    Kubernetes,
    /// The images of Kubernetes' own tests.
    E2e,
    /// The long tests of Hubble's web page.
    Browser,
}

/// Every package, with the reason it is needed.
const PACKAGES: [(Purpose, &str, &str); 46] = [
    (Purpose::Demo, "etcd-client", "etcdctl, the witness in the demo's proofs"),
    (Purpose::Demo, "libprotobuf-dev", "the well-known types that etcd's API imports"),
    (Purpose::Demo, "make", "builds the allocator of `causeway`"),
    (Purpose::Demo, "protobuf-compiler", "protoc, for the build of crate etcd-client"),
    (Purpose::Demo, "util-linux", "nsenter, to enter a node of the demo"),
    (Purpose::Demo, "wireguard-go", "encrypts where the kernel has no WireGuard"),
    (Purpose::Test, "wireguard-tools", "wg, which sets up a peer by hand"),
    (Purpose::Test, "bird2", "a router that judges our BGP"),
    (Purpose::Test, "frr", "the second one"),
    (Purpose::Test, "gobgpd", "the third one, and the peer of the benchmark"),
    (Purpose::Test, "busybox-static", "the image of containers"),
    (Purpose::Test, "containerd", "with ctr, a runtime of docs/containers.md"),
    (Purpose::Test, "containernetworking-plugins", "what podman needs for CNI"),
    (Purpose::Test, "podman", "the other runtime of docs/containers.md"),
    (Purpose::Test, "runc", "starts the containers of both"),
    (Purpose::Test, "curl", "what docs/install.md asks pods with"),
    (Purpose::Test, "dnsmasq-base", "the DNS server behind the proxy"),
    (Purpose::Test, "dropbear-bin", "the ssh server of hosts, without a service on this machine"),
    (Purpose::Test, "openssh-client", "ssh, by which `causeway chaos` reaches them"),
    (Purpose::Test, "etcd-server", "the other store of meshes"),
    (Purpose::Test, "iproute2", "ip, which makes what tests find on a host"),
    (Purpose::Test, "iptables", "what kube-proxy and the plugin portmap call"),
    (Purpose::Test, "iputils-ping", "ping, of which Hubble must show flows"),
    (Purpose::Test, "ethtool", "makes a veth pair carry XDP"),
    (Purpose::Test, "nftables", "a firewall for `causeway preflight` to find"),
    (Purpose::Test, "nghttp2-client", "h2load, the neutral client of the store's benchmark"),
    (Purpose::Test, "procps", "process listings in bug reports and tests"),
    (Purpose::Test, "prometheus", "promtool, which checks what /metrics says"),
    (Purpose::Test, "python3", "the web server of docs/install.md, and the stand-in for systemctl"),
    (Purpose::Test, "socat", "joins two tun devices, as a VPN does"),
    (Purpose::Test, "strace", "makes the disk of a member of the store hang"),
    (Purpose::Test, "systemd", "systemd-analyze, which checks the units of the package"),
    (Purpose::Ebpf, "g++", "links bpf-linker against LLVM"),
    (Purpose::Ebpf, "llvm-22-dev", "what bpf-linker links"),
    (Purpose::Ebpf, "rust-web-src", "core, built for the BPF target"),
    (Purpose::Ebpf, "rustc-web", "the compiler that knows the BPF target"),
    (Purpose::Kubernetes, "busybox-static", "the image of pods"),
    (Purpose::E2e, "bind9-dnsutils", "dig, which tests call in their pods"),
    (Purpose::E2e, "conntrack", "which tests call in their pods"),
    (Purpose::E2e, "iperf", "which tests call in their pods"),
    (Purpose::E2e, "netcat-openbsd", "nc, which tests call in their pods"),
    (Purpose::E2e, "socat", "the server of the Multi-Cluster Services API's tests"),
    (Purpose::E2e, "wget", "which tests call in their pods; that of busybox lacks -T"),
    (Purpose::Browser, "chromium", "shows the page"),
    (Purpose::Machines, "busybox-static", "all that runs in the machines beside the tests"),
    (Purpose::Machines, "qemu-system-x86", "the machines"),
];

/// Packages that are needed only for a program, with the units that they enable. These would start at the next boot, and
/// etcd would take the port of our store.
const SERVICES: [(&str, &str); 7] = [
    ("bird2", "bird"),
    ("frr", "frr"),
    ("gobgpd", "gobgpd"),
    ("containerd", "containerd"),
    ("etcd-server", "etcd"),
    ("podman", "podman podman.socket podman-restart podman-auto-update podman-auto-update.timer"),
    ("prometheus", "prometheus"),
];

/// Installers run this script before they start a service. Exit code 101 forbids the start
/// (Debian's policy-rc.d interface).
const POLICY: &str = "/usr/sbin/policy-rc.d";
const FORBID: &str = "#!/bin/sh\nexit 101\n";

/// The packages for this purpose that are not installed.
pub(crate) fn missing(purpose: Purpose) -> Result<Vec<&'static str>> {
    let wanted = |of: Purpose| of == purpose || (purpose, of) == (Purpose::Test, Purpose::Demo);
    missing_of(PACKAGES.iter().filter(|(of, ..)| wanted(*of)).map(|(_, name, _)| *name).collect())
}

/// Installs those of these packages that are not there.
pub(crate) fn install_missing(names: &[&str]) -> Result<()> {
    let missing = missing_of(names.to_vec())?;
    if missing.is_empty() { Ok(()) } else { install(&missing) }
}

fn missing_of(mut names: Vec<&str>) -> Result<Vec<&str>> {
    if !Path::new("/usr/bin/dpkg-query").exists() {
        bail!("this is not a Debian system: install etcd, protoc and an eBPF toolchain by hand, see CONTRIBUTING.md");
    }
    let listed = Command::new("dpkg-query")
        .args(["--show", "--showformat", "${Package} ${db:Status-Status}\n"])
        .args(&names)
        .output()
        .context("ask dpkg-query for installed packages")?;
    let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
    names.retain(|name| !listed.lines().any(|line| line == format!("{name} installed")));
    Ok(names)
}

/// Installs packages as root. Other users get an error with the exact command.
pub(crate) fn install(missing: &[&str]) -> Result<()> {
    if !repo::is_root() {
        bail!(
            "these packages are missing, and installing them needs root; run\n    \
             sudo sh -c 'apt-get update && apt-get install --yes --no-install-recommends {}'",
            missing.join(" ")
        );
    }
    eprintln!("setup: installing {}", missing.join(" "));
    let _gate = ServiceGate::close()?;
    repo::run(apt().arg("update"))?;
    repo::run(apt().args(["install", "--yes", "--no-install-recommends"]).args(missing))?;
    for (_, units) in SERVICES.iter().filter(|(package, _)| missing.contains(package)) {
        repo::run(Command::new("systemctl").args(["disable", "--quiet"]).args(units.split(' ')))?;
    }
    Ok(())
}

fn apt() -> Command {
    let mut command = Command::new("apt-get");
    command.arg("--quiet=2").env("DEBIAN_FRONTEND", "noninteractive").env("RUNLEVEL", "1");
    command
}

/// While this exists, no installer can start a service: etcd's would take port 2379. Dropping
/// it restores the earlier script.
struct ServiceGate {
    before: Option<Vec<u8>>,
}

impl ServiceGate {
    fn close() -> Result<Self> {
        let before = fs::read(POLICY).ok();
        fs::write(POLICY, FORBID).with_context(|| format!("write {POLICY}"))?;
        fs::set_permissions(POLICY, fs::Permissions::from_mode(0o755)).with_context(|| format!("chmod {POLICY}"))?;
        Ok(Self { before })
    }
}

impl Drop for ServiceGate {
    fn drop(&mut self) {
        let restored = match &self.before {
            Some(bytes) => fs::write(POLICY, bytes),
            None => fs::remove_file(POLICY),
        };
        if let Err(error) = restored {
            eprintln!("setup: could not restore {POLICY}: {error}");
        }
    }
}
