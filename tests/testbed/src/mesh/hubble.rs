//! Hubble in a mesh: every agent records and lets the other clusters read, and one relay asks them all by mutual TLS.

use std::path::PathBuf;

use anyhow::Result;

use crate::cilium_hubble::CiliumRelay;
use crate::{Authority, ClusterPlan, Mesh, NodePlan, authority_file};

/// The name of the relay's certificate.
const RELAY: &str = "relay";

impl Mesh {
    /// The node on which the relay runs, at its default addresses.
    pub fn relay_node(&self) -> &NodePlan {
        &self.plan.clusters[0].nodes[0]
    }

    /// One authority signs for all clusters, as a shared `cilium-ca` does.
    pub(super) fn issue_hubble_certificates(&self) -> Result<()> {
        let authority = Authority::new(&self.hubble_folder(), Vec::new())?;
        for ClusterPlan { name, .. } in &self.plan.clusters {
            authority.issue_for(name, vec![format!("*.{name}.hubble-grpc.cilium.io")])?;
        }
        authority.issue(RELAY).map(drop)
    }

    /// What the agents of a cluster are told.
    pub(super) fn hubble_flags(&self, cluster: &ClusterPlan) -> Vec<String> {
        let folder = self.hubble_folder();
        let others = self.plan.clusters.iter().map(|other| &other.name).filter(|name| **name != cluster.name);
        let mut flags = vec![
            "--enable-hubble".to_owned(),
            "--hubble-listen-address=:4244".to_owned(),
            format!("--hubble-tls-cert-file={}/{}.crt", folder.display(), cluster.name),
            format!("--hubble-tls-key-file={}/{}.key", folder.display(), cluster.name),
            format!("--hubble-tls-client-ca-files={}", authority_file(&folder).display()),
        ];
        flags.extend(others.map(|name| format!("--hubble-allow-clusters={name}")));
        flags
    }

    pub(super) fn start_relay(&mut self) -> Result<()> {
        let (folder, node) = (self.hubble_folder(), self.relay_node().clone());
        let words = [
            self.binaries.causeway.display().to_string(),
            "hubble".to_owned(),
            "relay".to_owned(),
            format!("--peer-service=unix://{}", node.socket.with_file_name("hubble.sock").display()),
            format!("--tls-hubble-client-cert-file={}/{RELAY}.crt", folder.display()),
            format!("--tls-hubble-client-key-file={}/{RELAY}.key", folder.display()),
            format!("--tls-hubble-server-ca-files={}", authority_file(&folder).display()),
        ];
        self.relay = Some(self.spawn("Hubble's relay", &node.netns, &folder.join("relay.log"), &words)?);
        Ok(())
    }

    /// Starts Cilium's relay beside ours, with the same certificate.
    pub(crate) fn start_cilium_relay(&mut self) -> Result<CiliumRelay> {
        let (folder, node) = (self.hubble_folder(), self.relay_node().clone());
        CiliumRelay::start(&mut self.ledger, &node, &folder.join(RELAY), &[authority_file(&folder)])
    }

    fn hubble_folder(&self) -> PathBuf {
        self.plan.dir.join("hubble")
    }
}
