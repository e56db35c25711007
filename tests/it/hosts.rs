//! Simulates hosts on one machine. Each has its own root file system, processes, host name and network.
//!
//! Files that a host writes are kept in memory, in an overlay above the machine's files, which stay unchanged. A
//! replacement for `systemctl` starts the units.

mod cgroup;
pub(crate) mod steps;

use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testbed::{Binaries, wait_until};

use self::cgroup::Cgroup;

use crate::child::Child;

/// The network between the hosts: 192.168.50.0/24, as in `docs/install.md`.
const NETWORK: &str = "192.168.50";

/// Time limit for anything that a user waits for. Debug builds on a busy machine are slow.
pub(crate) const WITHIN: Duration = Duration::from_secs(60);

/// The hosts, and a folder that all of them see as `/mnt`.
pub(crate) struct Hosts {
    hosts: Vec<Host>,
    /// The process that keeps the bridge's network namespace alive.
    switch: Child,
    /// It is dropped last, when no host writes to it any more.
    folder: tempfile::TempDir,
}

pub(crate) struct Host {
    pub(crate) name: String,
    /// The `unshare` process. When it ends, all processes of the host end.
    outer: Child,
    /// The process ID of the host's first process.
    pid: u32,
    cgroup: Cgroup,
}

// === impl Hosts ===

impl Hosts {
    /// Starts hosts, each with a name and the last part of its address.
    pub(crate) fn start(names: &[(&str, u8)]) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let switch = Child::spawn(Command::new("unshare").args(["--net", "sleep", "infinity"]))?;
        let mut hosts = Self { folder, switch, hosts: Vec::new() };
        let switch = hosts.switch.id();
        wait_until("the switch has a network of its own", Duration::from_secs(5), || {
            let network = |pid: &str| std::fs::read_link(format!("/proc/{pid}/ns/net"));
            ensure!(network(&switch.to_string())? != network("self")?, "it has ours");
            Ok(())
        })?;
        let inside = format!("nsenter --target {switch} --net");
        shell(&format!(
            "{inside} ip link add br0 type bridge && {inside} ip address add {NETWORK}.1/24 dev br0 && {inside} ip link set br0 up"
        ))?;
        for (name, number) in names {
            let host = Host::start(name, hosts.folder.path())?;
            let pid = host.pid;
            hosts.hosts.push(host);
            shell(&format!(
                "{inside} ip link add {name} type veth peer name eth0 netns {pid} && {inside} ip link set {name} master br0 up
                 nsenter --target {pid} --net sh -ec 'ip address add {NETWORK}.{number}/24 dev eth0
                     ip link set eth0 up; ip route add default via {NETWORK}.1'"
            ))?;
        }
        Ok(hosts)
    }

    /// Starts hosts and installs the package on each of them.
    pub(crate) fn with_package(names: &[(&str, u8)]) -> Result<Self> {
        let hosts = Self::start(names)?;
        let package = package("0.1.0", hosts.folder())?;
        for host in hosts.all() {
            host.run(&format!("dpkg --install /mnt/{package}"))?;
        }
        Ok(hosts)
    }

    /// Gives a network namespace a link to the hosts' network, and an address there.
    pub(crate) fn attach(&self, netns: &str, address: std::net::Ipv4Addr) -> Result<()> {
        let inside = format!("nsenter --target {} --net", self.switch.id());
        shell(&format!(
            "{inside} ip link add guest type veth peer name eth0 netns {netns} && {inside} ip link set guest master br0 up
             ip -netns {netns} address add {address}/24 dev eth0; ip -netns {netns} link set eth0 up"
        ))
    }

    /// Runs shell commands in the network of the switch, whose ports have the names of the hosts.
    pub(crate) fn on_switch(&self, lines: &str) -> Result<()> {
        shell(&format!("nsenter --target {} --net sh -e <<'EOF'\n{lines}\nEOF", self.switch.id()))
    }

    pub(crate) fn switch_netns(&self) -> String {
        format!("/proc/{}/ns/net", self.switch.id())
    }

    /// Connects two hosts directly. Both call their end `device`.
    pub(crate) fn wire(&self, device: &str, names: [&str; 2]) -> Result<()> {
        let (one, other) = (self.host(names[0])?.pid, self.host(names[1])?.pid);
        shell(&format!("nsenter --target {one} --net ip link add {device} type veth peer name {device} netns {other}"))
    }

    pub(crate) fn host(&self, name: &str) -> Result<&Host> {
        self.hosts.iter().find(|host| host.name == name).with_context(|| format!("the test has no host {name:?}"))
    }

    pub(crate) fn all(&self) -> &[Host] {
        &self.hosts
    }

    /// The folder that hosts see as `/mnt`.
    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }
}

// === impl Host ===

impl Host {
    fn start(name: &str, shared: &Path) -> Result<Self> {
        let folder = shared.join(name);
        std::fs::create_dir(&folder)?;
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("it/hosts/host.sh");
        let log = shared.join(format!("{name}.host.log"));
        let cgroup = Cgroup::create(&format!("{name}{}", shared.file_name().unwrap_or_default().display()))?;
        let mut unshare = cgroup.command("", "unshare");
        unshare.args(["--mount", "--uts", "--pid", "--net", "--cgroup", "--fork", "--kill-child", "--mount-proc"]);
        let outer = Child::start(unshare.args([&script, Path::new(name), &folder]), &log);
        let mut host = Self { name: name.to_owned(), outer, pid: 0, cgroup };
        let up = shared.join(format!("{name}.up"));
        host.pid = wait_until(&format!("host {name} starts"), Duration::from_secs(10), || {
            ensure!(up.exists(), "{}", std::fs::read_to_string(&log)?);
            let outer = host.outer.id();
            let children = std::fs::read_to_string(format!("/proc/{outer}/task/{outer}/children"))?;
            children.trim().parse().context("it has no first process")
        })?;
        Ok(host)
    }

    /// Runs shell commands on the host; returns their output, including errors. Stops at the first command that fails.
    pub(crate) fn run(&self, lines: &str) -> Result<String> {
        let (status, text) = self.shell(lines)?;
        ensure!(status.success(), "on {}:\n{lines}\n{status}:\n{text}", self.name);
        Ok(text)
    }

    /// Runs shell commands that must fail; returns their output.
    pub(crate) fn fails(&self, lines: &str) -> Result<String> {
        let (status, text) = self.shell(lines)?;
        ensure!(!status.success(), "on {}:\n{lines}\nsucceeds:\n{text}", self.name);
        Ok(text)
    }

    fn shell(&self, lines: &str) -> Result<(ExitStatus, String)> {
        // Use a file, because background processes started by the commands would keep a pipe open.
        let mut printed = tempfile::NamedTempFile::new()?;
        let output = printed.reopen()?;
        let status = self
            .cgroup
            .command(cgroup::SYSTEM, "nsenter")
            .args(["--target", &self.pid.to_string()])
            .args(["--mount", "--uts", "--pid", "--net", "--cgroup", "--root", "--wd"])
            .args(["env", "-i", "HOME=/root", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"])
            .args(["bash", "-e", "-o", "pipefail", "-c", &format!("cd\n{lines}")])
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .status()
            .with_context(|| format!("start a shell on {}", self.name))?;
        Ok((status, std::io::read_to_string(printed.as_file_mut())?))
    }

    /// Loses the machine for good. Its link goes first, so nobody is told that its connections end.
    pub(crate) fn lose(&self) -> Result<()> {
        self.run("ip link set eth0 down")?;
        self.cgroup.kill_others()
    }

    /// Ends all processes at once, forgets what a reboot forgets, and starts the enabled units.
    pub(crate) fn reboot(&self) -> Result<()> {
        self.cgroup.kill_others()?;
        self.run(
            "umount --recursive /run /dev/shm /sys/fs/bpf
             mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /dev/shm; mount -t bpf bpf /sys/fs/bpf
             mkdir -p /run/systemd/system /run/lock
             cat /proc/sys/kernel/random/uuid >/run/boot_id; mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
             for link in $(ls /sys/class/net | grep -E 'causeway|lxc'); do ip link delete $link 2>/dev/null || true; done
             systemctl start $(ls /etc/systemd/system/multi-user.target.wants | grep causeway)",
        )
        .map(drop)
    }

    /// Puts Envoy into the search path of its units.
    pub(crate) fn give_envoy(&self) -> Result<()> {
        let envoy = testbed::envoy::program().context("Envoy is missing: `cargo xtask setup` installs it")?;
        self.run(&format!("ln -s '{}' /usr/local/bin/envoy", envoy.display())).map(drop)
    }

    /// Returns the path of a host's file, as seen from outside.
    pub(crate) fn path(&self, path: &str) -> PathBuf {
        format!("/proc/{}/root{path}", self.pid).into()
    }
}

/// Builds a package from the debug build; returns its file name.
pub(crate) fn package(version: &str, folder: &Path) -> Result<String> {
    let xtask = Binaries::beside_us()?.causeway.with_file_name("xtask");
    let output = Command::new(&xtask)
        .args(["package", "--debug", "--version", version, "--output"])
        .arg(folder)
        .output()
        .with_context(|| format!("start {}", xtask.display()))?;
    ensure!(output.status.success(), "cargo xtask package: {}", String::from_utf8_lossy(&output.stderr));
    Ok(format!("causeway_{version}_amd64.deb"))
}

fn shell(lines: &str) -> Result<()> {
    let output = Command::new("sh").args(["-ec", lines]).output().context("start a shell")?;
    ensure!(output.status.success(), "{lines}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
