//! Runs an embedded store from a given binary, on a free port.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use etcd_client::{Client, ConnectOptions};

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
        let log = std::fs::File::create(data.with_extension("log")).unwrap();
        let child = Command::new(causeway)
            .args(["kvstore", "serve", &format!("--data-dir={}", data.display())])
            .arg(format!("--listen-client-urls=http://127.0.0.1:{port}"))
            .args(flags)
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        let mut server = Self { child, port };
        let began = Instant::now();
        while !page(port, "/health").is_ok_and(|page| page.contains("\"health\"")) {
            let log = || std::fs::read_to_string(data.with_extension("log")).unwrap_or_default();
            assert!(server.child.try_wait().unwrap().is_none(), "the store has ended: {}", log());
            assert!(began.elapsed() < WITHIN, "the store does not answer: {}", log());
            std::thread::sleep(Duration::from_millis(20));
        }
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

impl Drop for Server {
    fn drop(&mut self) {
        drop((self.child.kill(), self.child.wait()));
    }
}
