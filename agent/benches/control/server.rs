//! Runs a store, either etcd or ours, with a data directory of its own.

use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kvstore::{Backend, Client};
use tempfile::TempDir;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Etcd,
    Ours,
}

/// A running store. Dropping it stops it.
pub(crate) struct Server {
    child: Child,
    pub(crate) url: String,
    _data: TempDir,
}

impl Server {
    /// Starts a store. `flags` set how it authenticates clients. It may not answer yet.
    pub(crate) fn spawn(kind: Kind, scheme: &str, flags: &[String]) -> Result<Self> {
        let data = tempfile::Builder::new().prefix("causeway-bench-").tempdir()?;
        let port = |at: &str| -> Result<u16> { Ok(std::net::TcpListener::bind(at)?.local_addr()?.port()) };
        let url = format!("{scheme}://127.0.0.1:{}", port("127.0.0.1:0")?);
        let peer = format!("http://127.0.0.1:{}", port("127.0.0.1:0")?);
        let mut command = match kind {
            Kind::Etcd => Command::new(binary("CAUSEWAY_BENCH_ETCD")?),
            Kind::Ours => Command::new(binary("CAUSEWAY_BENCH_CAUSEWAY")?),
        };
        if kind == Kind::Ours {
            command.args(["kvstore", "serve"]);
        }
        command
            .args(["--name=bench", "--initial-cluster-token=bench", "--quota-backend-bytes=8589934592"])
            .arg(format!("--data-dir={}", data.path().join("data").display()))
            .args([format!("--listen-client-urls={url}"), format!("--advertise-client-urls={url}")])
            .args([format!("--listen-peer-urls={peer}"), format!("--initial-advertise-peer-urls={peer}")])
            .arg(format!("--initial-cluster=bench={peer}"))
            .args(flags)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let child = command.spawn().with_context(|| format!("start {kind:?}"))?;
        Ok(Self { child, url, _data: data })
    }

    /// Waits until the server answers a client of `store`.
    pub(crate) fn answering(self, store: &str) -> Result<Self> {
        let began = Instant::now();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let client = client(store, 0).await?;
            while client.status().await.is_err() {
                ensure!(began.elapsed() < Duration::from_secs(30), "{} does not answer", self.url);
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            Ok(self)
        })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Connects a client without rate limits. `page` is the number of keys in a page of a list; 0 sizes pages by bytes.
/// `store` is a URL or the path of a client file.
pub(crate) async fn client(store: &str, page: u32) -> Result<Arc<Client>> {
    let named = if store.contains("://") { "address" } else { "config" };
    let options = format!("etcd.{named}={store},etcd.qps=0,etcd.limit={page}");
    Ok(kvstore::Options::parse(&options)?.connect().await?)
}

/// Returns the path of a program that `cargo xtask bench` has built.
pub(crate) fn binary(variable: &str) -> Result<std::path::PathBuf> {
    let path = std::env::var_os(variable).map(Into::into);
    path.with_context(|| format!("{variable} names no binary: run cargo xtask bench control"))
}
