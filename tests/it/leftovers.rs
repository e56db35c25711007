//! However a run ends, it must leave nothing behind: no namespaces, links, mounts, pins, processes or loaded programs.
//! It must not remove anything of others either.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use testbed::{Binaries, wait_until};

use crate::child::Child;

#[test]
fn nothing_is_left_behind_after_any_end_of_a_run() {
    let Some(_machine) = crate::lock_machine("leftovers") else { return };
    let _strangers = Strangers::move_in().unwrap();
    let before = Machine::at_rest().unwrap();
    for (name, end) in [
        ("a whole run beside an installed one", whole as fn(&Path) -> Result<()>),
        ("a panic", panic),
        ("Ctrl-C", interrupted),
        ("kill -9, then --down", killed),
    ] {
        let folder = tempfile::tempdir().unwrap();
        end(folder.path()).unwrap_or_else(|error| panic!("{name}: {error:#}"));
        // The kernel frees programs and namespaces shortly after their last user is gone.
        wait_until(&format!("after {name} the machine is as before"), Duration::from_secs(10), || before.compare())
            .unwrap_or_else(|error| panic!("{error:#}"));
    }
}

/// A namespace and a directory of pins that belong to somebody else, with names similar to ours.
struct Strangers;

const NAMESPACE: &str = "cwmine-net";
const PINS: &str = "/sys/fs/bpf/cwmine";

impl Strangers {
    fn move_in() -> Result<Self> {
        fs::create_dir(PINS).with_context(|| format!("make {PINS}"))?;
        let strangers = Self;
        netlink::Namespace::create(NAMESPACE)?;
        Ok(strangers)
    }
}

impl Drop for Strangers {
    fn drop(&mut self) {
        netlink::Namespace::delete_if_exists(NAMESPACE).ok();
        fs::remove_dir(PINS).ok();
    }
}

/// The resources that a run must not leave behind.
#[derive(Debug, PartialEq, Eq)]
struct Machine(BTreeSet<String>);

impl Machine {
    /// The kernel may still be freeing the programs of the test before this one.
    fn at_rest() -> Result<Self> {
        wait_until("the machine is at rest", Duration::from_secs(30), || {
            let first = Self::look()?;
            std::thread::sleep(Duration::from_secs(2));
            first.compare().map(|()| first)
        })
    }

    fn look() -> Result<Self> {
        let mut found = BTreeSet::new();
        for entry in fs::read_dir(netlink::NETNS_DIR).into_iter().flatten().flatten() {
            found.insert(format!("namespace {}", entry.file_name().display()));
        }
        for link in netlink::Netlink::open()?.links()? {
            found.insert(format!("link {}", link.name));
        }
        let mounts = fs::read_to_string("/proc/mounts").context("list mounts")?;
        found.extend(mounts.lines().filter_map(|line| Some(format!("mount {}", line.split(' ').nth(1)?))));
        for entry in fs::read_dir("/sys/fs/bpf").into_iter().flatten().flatten() {
            found.insert(format!("pin {}", entry.file_name().display()));
        }
        for process in fs::read_dir("/proc").context("list processes")?.flatten() {
            let name = fs::read_to_string(process.path().join("comm")).unwrap_or_default();
            let name = name.trim();
            // Ignore stores that other tests of this binary start at the same time. They are children of this process,
            // unlike the processes of a mesh.
            let status = fs::read_to_string(process.path().join("status")).unwrap_or_default();
            let parent = status.lines().find_map(|line| line.strip_prefix("PPid:")?.trim().parse().ok());
            if ["causeway", "etcd", "testbed"].contains(&name) && parent != Some(std::process::id()) {
                found.insert(format!("process {} {name}", process.file_name().display()));
            }
        }
        found.extend(programs()?.into_iter().map(|line| format!("program {line}")));
        Ok(Self(found))
    }

    fn compare(&self) -> Result<()> {
        let now = Self::look()?;
        let left: Vec<_> = now.0.difference(&self.0).collect();
        ensure!(left.is_empty(), "left behind: {left:?}");
        let gone: Vec<_> = self.0.difference(&now.0).filter(|what| !what.starts_with("process")).collect();
        ensure!(gone.is_empty(), "taken away although they were there before: {gone:?}");
        Ok(())
    }
}

/// Returns the kernel's list of loaded programs.
fn programs() -> Result<Vec<String>> {
    let name = |program: Result<aya::programs::ProgramInfo, _>| {
        let program = program.context("list loaded programs")?;
        Ok(format!("{} {}", program.id(), program.name_as_str().unwrap_or_default()))
    };
    aya::programs::loaded_programs().map(name).collect()
}

fn demo(folder: &Path, flags: &[&str]) -> Result<Command> {
    let binaries = Binaries::beside_us()?;
    let mut command = Command::new(binaries.causeway.with_file_name("testbed"));
    command.arg("demo").arg("--dir").arg(folder).args(flags).stdin(Stdio::null());
    Ok(command)
}

fn whole(folder: &Path) -> Result<()> {
    let installed = Installed::new()?;
    let kept = folder.join("kept");
    let said = installed.run(&["demo", "--keep", "--only", "1", "--dir"], &kept)?;
    ensure!(said.contains("etcdctl is not installed"), "{said}");
    // Lists and revokes leases, and compares all keys with the kernel. This must also work without etcdctl.
    let broken = installed.run(&["chaos", "run", "leases-revoked", "--demo-dir"], &kept);
    let output = demo(folder, &["--only", "1"])?.output()?;
    let down = installed.run(&["demo", "--down", "--dir"], &kept)?;
    ensure!(down.contains("removed run"), "{down}");
    broken?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    Ok(())
}

/// A folder that contains only the two binaries, like after `cargo install`, for a machine with few tools.
struct Installed(tempfile::TempDir);

impl Installed {
    fn new() -> Result<Self> {
        let built = Binaries::beside_us()?;
        // On the same file system, so that hard links are possible. A symbolic link would lead to the folder with all
        // the other tools.
        let folder = tempfile::tempdir_in(built.causeway.parent().context("a binary lies in a folder")?)?;
        for binary in [&built.causeway, &built.cni] {
            fs::hard_link(binary, folder.path().join(binary.file_name().context("a binary has a name")?))?;
        }
        let search = std::env::var_os("PATH").context("there is a search path")?;
        for tool in ["env", "nsenter"] {
            let found = std::env::split_paths(&search).map(|at| at.join(tool)).find(|file| file.exists());
            std::os::unix::fs::symlink(found.with_context(|| format!("find {tool}"))?, folder.path().join(tool))?;
        }
        Ok(Self(folder))
    }

    /// Runs the installed program outside of the checkout. It can find no other tools.
    fn run(&self, words: &[&str], last: &Path) -> Result<String> {
        let mut command = Command::new(self.0.path().join("causeway"));
        command.args(words).arg(last).current_dir("/").env("PATH", self.0.path()).stdin(Stdio::null());
        let output = command.output().context("start the installed causeway")?;
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(output.status.success(), "{words:?}: {said}{}", String::from_utf8_lossy(&output.stderr));
        Ok(said)
    }
}

fn panic(folder: &Path) -> Result<()> {
    let output = demo(folder, &["--panic"])?.output()?;
    let text = String::from_utf8_lossy(&output.stderr);
    ensure!(!output.status.success() && text.contains("asked to fail"), "{text}");
    Ok(())
}

/// Starts a demo and returns while it is running.
fn in_the_middle(folder: &Path) -> Result<Child> {
    let mut child = Child::spawn(demo(folder, &[])?.stdout(Stdio::piped()).stderr(Stdio::null()))?;
    let output = child.stdout.take().context("the demo has no output")?;
    let mut lines = BufReader::new(output).lines();
    let joined = lines.by_ref().map_while(Result::ok).find(|line| line.contains("pods joined"));
    joined.context("the demo ended before its pods joined")?;
    // Continue to read the output, because the demo would otherwise block.
    std::thread::spawn(move || lines.count());
    Ok(child)
}

fn interrupted(folder: &Path) -> Result<()> {
    let mut child = in_the_middle(folder)?;
    kill(Pid::from_raw(i32::try_from(child.id())?), Signal::SIGINT)?;
    let status = child.wait()?;
    ensure!(status.code() == Some(130), "{status}");
    Ok(())
}

fn killed(folder: &Path) -> Result<()> {
    in_the_middle(folder)?.kill();
    let output = demo(folder, &["--down"])?.output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success() && text.contains("removed run"), "{text}");
    Ok(())
}
