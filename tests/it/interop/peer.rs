//! A process that runs Cilium's packages and reads one command per line.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use testbed::Binaries;

use crate::child::Child;

/// Time limit for a command.
const ANSWER: Duration = Duration::from_secs(120);

/// The process. Dropping it simulates a crash, so its leases remain.
pub(crate) struct Peer {
    child: Child,
    commands: ChildStdin,
    lines: Receiver<String>,
    /// A line that was received while checking for a response, but not processed yet.
    early: Option<String>,
    /// Warnings and errors logged by Cilium's packages.
    pub(crate) complaints: Vec<String>,
}

/// Returns the path of another project's program. If it was not built, prints that the test is skipped.
pub(crate) fn binary(test: &str, name: &str) -> Option<PathBuf> {
    let path = path(name);
    if path.exists() {
        return Some(path);
    }
    println!("SKIP {test}: no target/peers/{name} (cargo xtask test --peers builds it, with Go)");
    assert!(std::env::var_os("CI").is_none(), "no target/peers/{name}, and in CI nothing may be skipped");
    None
}

/// The path of a program that only tests with `#[ignore]` need.
pub(crate) fn slow_binary(name: &str) -> PathBuf {
    let path = path(name);
    assert!(path.exists(), "there is no {}: `cargo xtask test --long` builds it", path.display());
    path
}

fn path(name: &str) -> PathBuf {
    let ours = Binaries::beside_us().expect("the tests lie beside the binaries").causeway;
    ours.ancestors().nth(2).expect("they lie in the build directory").join("peers").join(name)
}

impl Peer {
    /// Starts the process in a network namespace, and waits until it is connected.
    pub(crate) fn start(netns: &str, part: &str, flags: &[String]) -> Result<Self> {
        let program = binary("interop", "interop-cilium").context("there is no interop-cilium")?;
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}/{netns}", netlink::NETNS_DIR)).arg("--").arg(program);
        Self::play(command, part, flags)
    }

    /// Starts the process for servers on the loopback device.
    pub(crate) fn start_here(part: &str, flags: &[String]) -> Result<Self> {
        let program = binary("interop", "interop-cilium").context("there is no interop-cilium")?;
        Self::play(Command::new(program), part, flags)
    }

    fn play(mut command: Command, part: &str, flags: &[String]) -> Result<Self> {
        command.arg(part).args(flags);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = Child::spawn(&mut command).with_context(|| format!("start Cilium's part {part}"))?;
        let commands = child.stdin.take().context("it has a standard input")?;
        let output = BufReader::new(child.stdout.take().context("it has a standard output")?);
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        let mut peer = Self { child, commands, lines, early: None, complaints: Vec::new() };
        peer.answer().with_context(|| format!("start {part}"))?;
        Ok(peer)
    }

    /// Runs a command; returns its output.
    pub(crate) fn ask(&mut self, command: &str) -> Result<Vec<String>> {
        self.tell(command)?;
        self.answer().with_context(|| format!("{command:?}"))
    }

    /// Sends a command without waiting. Use [`answer`](Self::answer) to get its output.
    pub(crate) fn tell(&mut self, command: &str) -> Result<()> {
        writeln!(self.commands, "{command}").with_context(|| format!("tell it to {command}"))
    }

    /// Whether a response begins within this time. The response is not lost.
    pub(crate) fn answers_within(&mut self, time: Duration) -> bool {
        if self.early.is_none() {
            self.early = self.lines.recv_timeout(time).ok();
        }
        self.early.is_some()
    }

    /// Runs a command; returns the numbers in its output lines of the form `KIND WHAT NUMBER...`.
    pub(crate) fn counts(&mut self, command: &str, kind: &str) -> Result<BTreeMap<String, Vec<usize>>> {
        let lines = self.ask(command)?;
        let words = lines.iter().map(|line| line.split(' ').collect::<Vec<_>>());
        let mut found = BTreeMap::new();
        for words in words.filter(|words| words.len() > 2 && words[0] == kind) {
            let numbers = words[2..].iter().map(|word| word.parse()).collect::<Result<Vec<usize>, _>>();
            found.insert(words[1].to_owned(), numbers.with_context(|| words.join(" "))?);
        }
        ensure!(!found.is_empty(), "no line {kind} in {lines:?}");
        Ok(found)
    }

    /// Kills the process.
    pub(crate) fn crash(&mut self) {
        self.child.kill();
    }

    /// Returns the output of the command sent before.
    pub(crate) fn answer(&mut self) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        loop {
            let line = match self.early.take() {
                Some(line) => line,
                None => self.lines.recv_timeout(ANSWER).context("it answers in time")?,
            };
            match line.split_once(' ') {
                None if line == "end" => return Ok(lines),
                Some(("error:", error)) => bail!("{error}"),
                Some(("complaint", complaint)) => self.complaints.push(complaint.to_owned()),
                _ => lines.push(line),
            }
        }
    }

    /// Checks that Cilium's packages have logged no warnings or errors.
    pub(crate) fn check_silent(&self) -> Result<()> {
        ensure!(self.complaints.is_empty(), "Cilium complains: {:#?}", self.complaints);
        Ok(())
    }
}
