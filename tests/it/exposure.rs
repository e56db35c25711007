//! Tests what strangers can see or do if they reach a process's ports, files or terminal.

mod files;
mod ports;
mod texts;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use testbed::{Binaries, wait_until};

use crate::child::Child;

/// Time limit for all steps; debug builds on a busy machine are slow.
const WITHIN: Duration = Duration::from_secs(30);

fn binary() -> PathBuf {
    Binaries::beside_us().expect("binaries are built").causeway
}

/// Starts a shell script in which `$CAUSEWAY` is the program; returns the process and its log file.
fn start(script: &str, folder: &Path) -> (Child, PathBuf) {
    let log = folder.join("log");
    // The caller waits for lines of this script, not of an earlier one.
    std::fs::write(&log, "").unwrap();
    let mut shell = Command::new("bash");
    shell.args(["-ec", script]).env("CAUSEWAY", binary()).current_dir(folder);
    (Child::start(&mut shell, &log), log)
}

/// Waits until the log contains `part`; returns the log.
fn says(log: &Path, part: &str) -> String {
    wait_until(&format!("the log says {part:?}"), WITHIN, || {
        let text = std::fs::read_to_string(log)?;
        anyhow::ensure!(text.contains(part), "{text}");
        Ok(text)
    })
    .unwrap()
}

/// A script that starts an API server for an empty cluster in the current folder. More options can be appended.
fn api_server(health: u16, store: u16) -> String {
    format!(
        "mkdir -p manifests; exec $CAUSEWAY clustermesh-apiserver clustermesh --cluster-name=east --cluster-id=1 \
         --k8s-manifests=manifests --state-dir=state --listen-client-urls=http://127.0.0.1:{store} \
         --health-address=127.0.0.1 --health-port={health}"
    )
}
