//! Cilium's `hubble-relay` on one of our nodes, asked by Cilium's `hubble`.

use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::kubernetes::program;
use crate::{Ledger, NodePlan, Process, process};

const ADDRESS: &str = "127.0.0.1:4246";

/// It ends when this is dropped.
pub(crate) struct CiliumRelay {
    process: Process,
    netns: String,
}

impl CiliumRelay {
    /// Whether both programs have been built, which needs Go.
    pub(crate) fn is_built() -> bool {
        program("hubble").is_ok() && program("hubble-relay").is_ok()
    }

    /// `pair` is the path of its certificate and key, without `.crt` and `.key`. Its log is beside them.
    pub(crate) fn start(ledger: &mut Ledger, node: &NodePlan, pair: &Path, authorities: &[PathBuf]) -> Result<Self> {
        let mut words = vec![
            program("hubble-relay")?,
            "serve".to_owned(),
            "--gops=false".to_owned(),
            "--disable-server-tls".to_owned(),
            "--retry-timeout=1s".to_owned(),
            format!("--listen-address={ADDRESS}"),
            "--health-listen-address=127.0.0.1:4247".to_owned(),
            format!("--peer-service=unix://{}", node.socket.with_file_name("hubble.sock").display()),
            format!("--tls-hubble-client-cert-file={}.crt", pair.display()),
            format!("--tls-hubble-client-key-file={}.key", pair.display()),
        ];
        words.extend(authorities.iter().map(|file| format!("--tls-hubble-server-ca-files={}", file.display())));
        let log = pair.with_file_name("cilium-relay.log");
        let process = Process::start(ledger, "Cilium's relay", &node.netns, &log, &words)?;
        Ok(Self { process, netns: node.netns.clone() })
    }

    /// The flows that match, as JSON.
    pub(crate) fn observe(&self, filters: &str) -> Result<String> {
        let hubble = program("hubble")?;
        let words = [&hubble, "observe", "--server", ADDRESS, "-o", "json"].into_iter().chain(filters.split(' '));
        process::run(&self.netns, &words.collect::<Vec<_>>())
    }
}

impl Drop for CiliumRelay {
    fn drop(&mut self) {
        self.process.kill().ok();
    }
}
