//! Keeps the programs for the node's own processes attached, and tells UDP sockets when their backend has gone.

use std::path::PathBuf;

use anyhow::{Context, Result};
use datapath::SocketLb;
use statedb::Reader;
use tables::Frontend;

use super::alarm::Notice;
use super::options::TrafficOptions;

pub(super) struct Sockets {
    kernel: SocketLb,
    cgroup: PathBuf,
    /// Beside kube-proxy the programs serve only host ports and local redirects, so no process passes them until there is one.
    waits_for_host_port: bool,
    is_attached: bool,
    frontends: Reader<Frontend>,
    /// Revisions of the frontends at the last two updates. The kernel may not have had a change at the first update after it.
    seen: [u64; 2],
}

impl Sockets {
    pub(super) fn new(
        kernel: SocketLb,
        options: &TrafficOptions,
        serves_pods: bool,
        frontends: Reader<Frontend>,
    ) -> Self {
        let (cgroup, waits_for_host_port) =
            (options.cgroup_root.clone(), !options.kube_proxy_replacement && !serves_pods);
        Self { kernel, cgroup, waits_for_host_port, is_attached: false, frontends, seen: [0; 2] }
    }

    pub(super) fn update(&mut self) -> Result<()> {
        if !self.is_attached {
            // The programs of an earlier agent may serve more than host ports, and must be replaced.
            if self.waits_for_host_port && !self.kernel.is_attached() && !self.has_new_host_port() {
                return Ok(());
            }
            self.waits_for_host_port = false;
            self.kernel.attach(&self.cgroup).with_context(|| {
                Notice("the node's own processes reach Services per packet: check --cgroup-root".to_owned())
            })?;
            self.is_attached = true;
        }
        let revision = self.frontends.snapshot().revision();
        if self.seen != [revision; 2] {
            self.seen = [self.seen[1], revision];
            match self.kernel.abort_orphans() {
                Ok(0) => {}
                Ok(sockets) => tracing::info!(sockets, "aborted UDP sockets whose backend is gone"),
                // Many kernels are built without the means, and everything else works there.
                Err(error) => tracing::warn!(
                    error = format!("{:#}", anyhow::Error::new(error)),
                    "UDP sockets may keep a backend that is gone"
                ),
            }
        }
        Ok(())
    }

    fn has_new_host_port(&mut self) -> bool {
        let frontends = self.frontends.snapshot();
        std::mem::replace(&mut self.seen[1], frontends.revision()) != frontends.revision()
            && frontends.iter().any(|frontend| frontend.is_unknown_to_kube_proxy())
    }
}
