//! Runs a kvstoremesh, ours or Cilium's, with a client file for each cluster.

use std::collections::BTreeSet;
use std::fmt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kvstore::{Backend, Client, KeyEvent, Range};
use tempfile::TempDir;

use super::content::{CLUSTERS, name};
use super::server::binary;
use super::store::{Certificates, OWN, Store, reader, writer};

/// Canaries of a cluster: one for each resource, even if it is not exported.
const CANARIES: usize = 6;
/// The file in which valgrind leaves its counts.
const COUNTS: &str = "cachegrind.out";
const WITHIN: Duration = Duration::from_secs(900);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Cilium,
    Ours,
    /// Ours, under valgrind.
    Counted,
}

/// The rate limits of a mirror's requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Limits {
    /// Limits that are never reached, to measure the programs themselves.
    Lifted,
    /// The limits of Cilium's chart, which most users have.
    Chart,
}

/// A running mirror. Dropping it stops it.
pub(crate) struct Mirror {
    child: Child,
    began: Instant,
    files: TempDir,
}

impl fmt::Display for Limits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lifted => "no limits",
            Self::Chart => "limits of Cilium's chart",
        })
    }
}

impl Mirror {
    pub(crate) fn start(
        side: Side,
        limits: Limits,
        certificates: &Certificates,
        source: &Store,
        own: &Store,
    ) -> Result<Self> {
        let files = tempfile::Builder::new().prefix("causeway-bench-").tempdir()?;
        let mesh = files.path().join("mesh");
        std::fs::create_dir(&mesh)?;
        for cluster in 1..=CLUSTERS {
            certificates.client_file(&mesh.join(name(cluster)), source, &reader()?)?;
        }
        let config = files.path().join("own.yaml");
        certificates.client_file(&config, own, &writer()?)?;
        let limits = match limits {
            Limits::Lifted => "etcd.qps=1000000,etcd.bootstrapQps=1000000,etcd.maxInflight=1000",
            Limits::Chart => "etcd.qps=100,etcd.bootstrapQps=10000,etcd.maxInflight=10",
        };
        let port = || portpicker::pick_unused_port().context("no port is free");
        let mut command = match side {
            Side::Cilium => Command::new(binary("CAUSEWAY_BENCH_KVSTOREMESH")?),
            Side::Ours => Command::new(binary("CAUSEWAY_BENCH_CAUSEWAY")?),
            Side::Counted => Command::new("valgrind"),
        };
        if side == Side::Counted {
            let counts = format!("--cachegrind-out-file={}", files.path().join(COUNTS).display());
            command.args(["--tool=cachegrind", "--cache-sim=no", &counts]).arg(binary("CAUSEWAY_BENCH_CAUSEWAY")?);
        }
        if side != Side::Cilium {
            command.args(["clustermesh-apiserver", "kvstoremesh", "--health-address=127.0.0.1"]);
        } else {
            command.args(["kvstoremesh", "--enable-gops=false", "--shell-sock-path="]);
        }
        command
            .arg(format!("--cluster-name={OWN}"))
            .args(["--cluster-id=256", "--max-connected-clusters=511", "--enable-heartbeat"])
            .arg(format!("--kvstore-opt=etcd.config={},{limits}", config.display()))
            .arg(format!("--clustermesh-config={}", mesh.display()))
            .arg(format!("--health-port={}", port()?))
            .arg(format!("--api-serve-addr=127.0.0.1:{}", port()?))
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let began = Instant::now();
        let child = command.spawn().with_context(|| format!("start the kvstoremesh of {side:?}"))?;
        Ok(Self { child, began, files })
    }

    /// Seconds from the start until the last canary was written.
    pub(crate) async fn until_synced(&self, own: &Client) -> Result<f64> {
        let mut watch = own.watch(Range::prefix("cilium/synced/"), 1).await?;
        let mut canaries = BTreeSet::new();
        while canaries.len() < CANARIES * CLUSTERS as usize {
            let batch = tokio::time::timeout(WITHIN, watch.next()).await;
            let batch = batch.with_context(|| format!("{} canaries came", canaries.len()))??;
            canaries.extend(batch.events.into_iter().filter_map(|event| match event {
                KeyEvent::Put(kv) => Some(kv.key),
                KeyEvent::Delete { .. } => None,
            }));
        }
        Ok(self.began.elapsed().as_secs_f64())
    }

    /// Stops a mirror of [`Side::Counted`], and returns its instructions outside the kernel.
    pub(crate) fn instructions(mut self) -> Result<f64> {
        ensure!(Command::new("kill").arg(self.child.id().to_string()).status()?.success(), "the mirror has ended");
        self.child.wait()?;
        let counts = std::fs::read_to_string(self.files.path().join(COUNTS))?;
        Ok(counts
            .lines()
            .find_map(|line| line.strip_prefix("summary: "))
            .context("valgrind sums up")?
            .trim()
            .parse()?)
    }

    /// Seconds of CPU used so far.
    pub(crate) fn cpu(&self) -> Result<f64> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.child.id()))?;
        // The fields after the name, which may contain blanks. Times are in ticks of 10 ms.
        let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
        ensure!(fields.len() > 12, "{stat}");
        Ok((fields[11].parse::<f64>()? + fields[12].parse::<f64>()?) / 100.0)
    }

    /// Anonymous memory in megabytes.
    pub(crate) fn memory(&self) -> Result<f64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).context("a size")?;
        Ok(line.trim().trim_end_matches(" kB").parse::<f64>()? * 1024.0 / 1e6)
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        // The process may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
