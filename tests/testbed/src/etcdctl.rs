//! Reads and writes a mesh's stores by etcdctl, which shares no code with us. Where it is not installed, the library
//! `etcd-client` answers, and prints what etcdctl would.

mod client;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use netlink::Namespace;

use crate::process;

/// A store as its clients see it.
pub(crate) struct Endpoint<'a> {
    /// The namespace that it is asked in.
    pub(crate) netns: &'a str,
    pub(crate) url: &'a str,
    /// The authority's certificate, the client's, and its key.
    pub(crate) files: Option<[PathBuf; 3]>,
    /// How long an answer may take.
    pub(crate) timeout: Duration,
}

/// Whether the real one is installed.
pub(crate) fn is_installed() -> bool {
    process::find_program("etcdctl").is_some()
}

// === impl Endpoint ===

impl Endpoint<'_> {
    /// What etcdctl prints.
    pub(crate) fn ask(&self, words: &[&str]) -> Result<String> {
        if !is_installed() {
            return Namespace::open(self.netns)?.enter(|| self.ask_client(words))?;
        }
        let mut flags = vec![
            format!("--endpoints={}", self.url),
            "--dial-timeout=1s".to_owned(),
            format!("--command-timeout={}s", self.timeout.as_secs()),
        ];
        if let Some(files) = &self.files {
            let named = ["cacert", "cert", "key"].iter().zip(files);
            flags.extend(named.map(|(flag, file)| format!("--{flag}={}", file.display())));
        }
        let mut all = vec!["env", "ETCDCTL_API=3", "etcdctl"];
        all.extend(flags.iter().map(String::as_str));
        all.extend(words);
        process::run(self.netns, &all)
    }
}
