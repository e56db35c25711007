//! Runs `wireguard-go` where the kernel has no WireGuard, and talks to it by the text protocol of userspace implementations.
//!
//! It is not stopped with the agent, and the next agent takes it over.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use data_encoding::HEXLOWER;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use rustix::process::{getpriority_process, setpriority_process};

use super::device::{Change, State};
use super::key::{PrivateKey, PublicKey};

/// Where these programs put their sockets. Each node has another folder mounted there, because nodes may share a machine.
const SOCKETS: &str = "/var/run/wireguard";
const TIMEOUT: Duration = Duration::from_secs(30);
/// The socket of the program may hold only a few hundred packets. What arrives while it waits for a core is lost.
const NICE: i32 = -10;

pub(super) struct Program {
    socket: PathBuf,
}

impl Program {
    pub(super) fn running(folder: &Path, device: &str) -> Self {
        Self { socket: folder.join(format!("{device}.sock")) }
    }

    pub(super) fn start(program: &Path, folder: &Path, device: &str) -> Result<Self> {
        ensure!(
            program != Path::new("none"),
            "this kernel has no WireGuard, and no program has made the device yet: see the pods of causeway-wireguard"
        );
        let log = folder.join(format!("{device}.log"));
        let start = || {
            [folder, Path::new(SOCKETS)].into_iter().try_for_each(fs::create_dir_all)?;
            // For this thread and its children alone.
            unshare(CloneFlags::CLONE_NEWNS)?;
            mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_SLAVE, None::<&str>)?;
            mount(Some(folder), SOCKETS, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
            if let Err(error) = raise_priority() {
                tracing::info!(%error, "WireGuard's program keeps the agent's priority: a higher one needs CAP_SYS_NICE");
            }
            let log = File::create(&log)?;
            // It makes the device and the socket, leaves them to a child, and ends.
            let mut command = Command::new(program);
            command.arg(device).env("LOG_LEVEL", "silent").stdin(Stdio::null()).process_group(0);
            command.stdout(log.try_clone()?).stderr(log).status()
        };
        let status = std::thread::scope(|scope| scope.spawn(start).join())
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        let status = status.with_context(|| {
            format!(
                "this kernel has no WireGuard, and {} does not start: install the module wireguard or that program",
                program.display()
            )
        })?;
        ensure!(status.success(), "{} has ended with {status}: see {}", program.display(), log.display());
        Ok(Self::running(folder, device))
    }

    pub(super) fn get(&self) -> Result<State> {
        parse(&self.ask("get=1\n\n")?).context("the program's answer cannot be read")
    }

    pub(super) fn set(&self, changes: &[Change<'_>]) -> Result<()> {
        let mut text = "set=1\n".to_owned();
        for change in changes {
            match change {
                Change::Identity { key, port, mark } => {
                    let key = HEXLOWER.encode(&key.0);
                    writeln!(text, "replace_peers=true\nprivate_key={key}\nlisten_port={port}\nfwmark={mark}")?;
                }
                Change::Peer(key, config) => {
                    writeln!(text, "public_key={}", HEXLOWER.encode(&key.0))?;
                    config.endpoint.iter().try_for_each(|endpoint| writeln!(text, "endpoint={endpoint}"))?;
                    writeln!(text, "persistent_keepalive_interval={}", config.keepalive)?;
                    config.allowed.iter().try_for_each(|range| writeln!(text, "allowed_ip={range}"))?;
                }
                Change::Remove(key) => writeln!(text, "public_key={}\nremove=true", HEXLOWER.encode(&key.0))?,
            }
        }
        self.ask(&(text + "\n")).map(drop)
    }

    fn ask(&self, request: &str) -> Result<Vec<String>> {
        let mut stream =
            UnixStream::connect(&self.socket).with_context(|| format!("connect to {}", self.socket.display()))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        stream.write_all(request.as_bytes())?;
        let mut lines = Vec::new();
        for line in BufReader::new(stream).lines() {
            let line = line?;
            match line.strip_prefix("errno=").map(|code| code.parse::<i32>()).transpose()? {
                Some(0) => return Ok(lines),
                Some(code) => {
                    bail!("the program refuses: {}", std::io::Error::from_raw_os_error(code.saturating_abs()))
                }
                None => lines.push(line),
            }
        }
        bail!("the program has ended")
    }
}

/// Raises the priority of the calling thread, which its children inherit.
fn raise_priority() -> rustix::io::Result<()> {
    let current = getpriority_process(None)?;
    setpriority_process(None, current.min(NICE))
}

fn parse(lines: &[String]) -> Option<State> {
    let bytes = |text: &str| HEXLOWER.decode(text.as_bytes()).ok()?.try_into().ok();
    let (mut state, mut key) = (State::default(), None);
    for line in lines {
        let (name, value) = line.split_once('=')?;
        if name == "public_key" {
            key = Some(PublicKey(bytes(value)?));
        }
        match (name, key.map(|key| state.peers.entry(key).or_default())) {
            ("private_key", None) => state.key = Some(PrivateKey(bytes(value)?)),
            ("listen_port", None) => state.port = value.parse().ok()?,
            ("fwmark", None) => state.mark = value.parse().ok()?,
            ("endpoint", Some(peer)) => peer.config.endpoint = value.parse().ok(),
            ("persistent_keepalive_interval", Some(peer)) => peer.config.keepalive = value.parse().ok()?,
            ("allowed_ip", Some(peer)) => _ = peer.config.allowed.insert(value.parse().ok()?),
            ("last_handshake_time_sec", Some(peer)) => peer.handshake = value.parse().ok()?,
            ("rx_bytes", Some(peer)) => peer.received = value.parse().ok()?,
            ("tx_bytes", Some(peer)) => peer.sent = value.parse().ok()?,
            _ => {}
        }
    }
    Some(state)
}
