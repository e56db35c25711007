//! Runs an embedded store from a given binary, on a free port.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::ensure;
use etcd_client::{Client, ConnectOptions};
use testbed::wait_until;

use crate::child::Child;
use crate::kvstoremesh::{free_port, page};

const WITHIN: Duration = Duration::from_secs(30);

/// A running store. Killed when dropped, as in a crash.
pub(super) struct Server {
    child: Child,
    port: u16,
}

// === impl Server ===

impl Server {
    /// Starts `causeway kvstore serve` with a data directory, and waits until it responds.
    pub(super) fn start(causeway: &Path, data: &Path, flags: &[&str]) -> Self {
        let port = free_port();
        let log = data.with_extension("log");
        let mut command = Command::new(causeway);
        command.args(["kvstore", "serve", &format!("--data-dir={}", data.display())]);
        command.arg(format!("--listen-client-urls=http://127.0.0.1:{port}")).args(flags);
        let mut server = Self { child: Child::start(&mut command, &log), port };
        let answers = || {
            let log = || std::fs::read_to_string(&log).unwrap_or_default();
            assert!(server.child.try_wait()?.is_none(), "the store has ended: {}", log());
            ensure!(page(port, "/health").is_ok_and(|page| page.contains("\"health\"")), "{}", log());
            Ok(())
        };
        wait_until("the store answers", WITHIN, answers).unwrap();
        server
    }

    pub(super) fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Creates a client, optionally with user name and password.
    pub(super) async fn client(&self, user: Option<(&str, &str)>) -> Client {
        let options = user.map(|(name, password)| ConnectOptions::new().with_user(name, password));
        Client::connect([self.url()], options).await.unwrap()
    }
}
