//! Three members of one side, with their default timeouts.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kvstore_server::pb::etcdserverpb as pb;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::client::Client;
use crate::server::{self, Side};

pub(crate) struct Cluster {
    members: Vec<(Command, Child)>,
    pub(crate) ports: [u16; 3],
    dir: TempDir,
}

pub(crate) fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

/// Asks again every 5 ms, for two minutes.
pub(crate) async fn until<T>(mut ask: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        match ask().await {
            Err(_) if began.elapsed() < Duration::from_secs(120) => tokio::time::sleep(Duration::from_millis(5)).await,
            answer => return answer,
        }
    }
}

impl Cluster {
    pub(crate) async fn start(side: Side) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("causeway-bench-").tempdir()?;
        let port = |_| portpicker::pick_unused_port().context("no port is free");
        let [a, b, c, peer_a, peer_b, peer_c] = [(); 6].map(port);
        let (ports, peers) = ([a?, b?, c?], [peer_a?, peer_b?, peer_c?].map(url));
        let mut members = Vec::new();
        for (at, (client, peer)) in ports.map(url).iter().zip(&peers).enumerate() {
            let variable = if side == Side::Etcd { "CAUSEWAY_BENCH_ETCD_MEMBERS" } else { "CAUSEWAY_BENCH_CAUSEWAY" };
            let mut command = Command::new(server::binary(variable)?);
            command.args(if side == Side::Ours { &["kvstore", "serve"][..] } else { &[] });
            command.args([format!("--name=m{at}"), format!("--data-dir={}/m{at}", dir.path().display())]);
            command.args([format!("--listen-client-urls={client}"), format!("--advertise-client-urls={client}")]);
            command.args([format!("--listen-peer-urls={peer}"), format!("--initial-advertise-peer-urls={peer}")]);
            command.arg(format!("--initial-cluster=m0={},m1={},m2={}", peers[0], peers[1], peers[2]));
            let child =
                command.arg("--quota-backend-bytes=8589934592").stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
            members.push((command, child));
        }
        let cluster = Self { members, ports, dir };
        for at in 0..3 {
            cluster.serving(at).await?;
        }
        Ok(cluster)
    }

    /// A client of this member, once that answers a linearizable read.
    pub(crate) async fn serving(&self, at: usize) -> Result<Client> {
        until(async || {
            let client = Client::connect(&url(self.ports[at])).await?;
            tokio::time::timeout(Duration::from_secs(1), client.get(b"a")).await??;
            Ok(client)
        })
        .await
    }

    pub(crate) async fn leader(&self) -> Result<usize> {
        for at in 0..3 {
            let client = self.serving(at).await?;
            let status: pb::StatusResponse =
                client.ask("/etcdserverpb.Maintenance/Status", &pb::StatusRequest {}).await?;
            if status.header.is_some_and(|header| header.member_id == status.leader) {
                return Ok(at);
            }
        }
        anyhow::bail!("no member leads")
    }

    /// Returns when it has ended.
    pub(crate) async fn stop(&mut self, at: usize, signal: Signal) -> Result<()> {
        let child = &mut self.members[at].1;
        kill(Pid::from_raw(child.id().cast_signed()), signal)?;
        until(async || {
            ensure!(child.try_wait()?.is_some(), "a member does not end");
            Ok(())
        })
        .await
    }

    pub(crate) fn start_again(&mut self, at: usize) -> Result<()> {
        let (command, child) = &mut self.members[at];
        *child = command.spawn()?;
        Ok(())
    }

    pub(crate) fn data_dir(&self, at: usize) -> PathBuf {
        self.dir.path().join(format!("m{at}"))
    }

    /// Anonymous memory of one member, in megabytes.
    pub(crate) fn memory_of(&self, at: usize) -> Result<f64> {
        Ok(server::memory(&self.members[at].1)?.0)
    }

    /// Of all members.
    pub(crate) fn cpu(&self) -> Result<Duration> {
        self.members.iter().map(|(_, child)| server::cpu(child)).sum()
    }

    /// Anonymous memory of all members, in megabytes.
    pub(crate) fn memory(&self) -> Result<f64> {
        self.members.iter().map(|(_, child)| Ok(server::memory(child)?.0)).sum()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for (_, child) in &mut self.members {
            drop((child.kill(), child.wait()));
        }
    }
}
