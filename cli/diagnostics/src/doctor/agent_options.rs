//! The options of the running agent, as its API gives them.

use std::collections::BTreeMap;

#[derive(Debug, Default, serde::Deserialize)]
pub(super) struct Options(pub(super) BTreeMap<String, String>);

impl Options {
    /// An option; empty if it is not set.
    pub(super) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// The UDP port that pods' packets have on the underlay; `None` if they have none.
    pub(super) fn tunnel_port(&self) -> Option<u16> {
        if self.get("enable-wireguard") == "true" {
            return Some(datapath::encryption::WIREGUARD_PORTS[0]);
        }
        self.get("tunnel-port").parse().ok().filter(|_| self.get("routing-mode") != "native")
    }
}
