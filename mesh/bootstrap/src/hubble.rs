//! Hubble on a host: the name in its certificate, and the options of its agent and its relay.
//!
//! The cluster's authority signs for both sides, and a relay shows the host's own client certificate. So every host of the
//! cluster may read flows, and other clusters may not until somebody lists their authority.

use anyhow::Result;

use crate::config_files::path;
use crate::{Layout, files};

/// The name of the certificate that the agent shows to relays.
pub(crate) const PAIR: &str = "hubble";

/// The name that relays expect, ours and Cilium's. An agent may be given another node name later, so it is a pattern.
pub(crate) fn server_name(cluster: &str) -> String {
    format!("*.{cluster}.hubble-grpc.cilium.io")
}

/// The lines of `cluster.yaml`. A host that has joined through an earlier release has no certificate, and serves only itself.
pub(crate) fn agent_options(layout: &Layout) -> String {
    let (cert, key) = layout.pair(PAIR);
    if !cert.exists() {
        return "enable-hubble: true\n".to_owned();
    }
    format!(
        "enable-hubble: true\nhubble-listen-address: \":4244\"\nhubble-tls-cert-file: {}\nhubble-tls-key-file: {}\n\
         hubble-tls-client-ca-files: {}\n",
        path(&cert),
        path(&key),
        path(&layout.pair("ca").0),
    )
}

/// Whether `cluster.yaml` names the certificate. That of an earlier release does not, until its owner adds the lines.
pub(crate) fn is_wanted(layout: &Layout) -> Result<bool> {
    Ok(runtime::read_config_file(&layout.cluster())?.into_iter().any(|(key, _)| key == "hubble-tls-cert-file"))
}

/// Writes `hubble-relay.yaml`, unless it exists.
pub(crate) fn write_relay_options(layout: &Layout) -> Result<()> {
    let (cert, key) = layout.pair("client");
    let text = format!(
        "# Options of `causeway hubble relay`; --help lists them all. To run it: systemctl enable --now causeway-hubble-relay\n\
         tls-hubble-client-cert-file: {}\ntls-hubble-client-key-file: {}\ntls-hubble-server-ca-files: {}\n",
        path(&cert),
        path(&key),
        path(&layout.pair("ca").0),
    );
    files::write_new(&layout.process("hubble-relay"), &text, files::PUBLIC).map(drop)
}
