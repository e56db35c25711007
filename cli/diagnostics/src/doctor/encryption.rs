//! Explains a node that answers while its pods do not, if packets to it are encrypted.

use api::{EncryptionStatus, Finding, Layer, PeerPath};

use super::error;
use super::fixes::Platform;

/// The status before the probes, and after them.
#[derive(Default)]
pub(super) struct Encryption(pub(super) [EncryptionStatus; 2]);

impl Encryption {
    /// `None` if the encryption is not the cause.
    pub(super) fn finding(&self, peer: &PeerPath, platform: &Platform) -> Option<Finding> {
        let (PeerPath { cluster, node, ip, .. }, [_, after]) = (peer, &self.0);
        let state = after.nodes.iter().find(|it| it.name == format!("{cluster}/{node}") && it.state != "clear")?;
        let name = format!("{cluster}/{node} ({ip})");
        let open = |what: &str, host: &str| {
            format!("iptables -I INPUT {what} -j ACCEPT    # on {host}, and in each firewall between the nodes")
        };
        let has_grown = |count: &dyn Fn(&EncryptionStatus) -> Option<u64>| {
            count(after).unwrap_or(0) > count(&self.0[0]).unwrap_or(0)
        };
        let received = |status: &EncryptionStatus| {
            let peers = &status.wireguard.as_ref()?.interfaces.first()?.peers;
            Some(peers.iter().find(|it| it.public_key == state.key)?.transfer_rx)
        };
        let refused = |status: &EncryptionStatus| {
            let errors = &status.ipsec.as_ref()?.xfrm_errors;
            Some(["XfrmInStateProtoError", "XfrmInNoStates"].iter().filter_map(|name| errors.get(*name)).sum())
        };
        let same_key = format!("causeway encrypt status    # here and on {node}; give both the same --ipsec-key-file");
        let (message, fix) = match after.ipsec {
            _ if state.state == "blocked" => {
                let option = if after.ipsec.is_some() { "enable-ipsec" } else { "enable-wireguard" };
                (
                    format!("nothing is sent to the pods of {name}, because {}", state.reason),
                    platform.set_option(option, "true", cluster),
                )
            }
            Some(_) if !state.reason.is_empty() => {
                (format!("{name} uses the IPsec key {}, which this node lacks", state.key), same_key)
            }
            Some(_) if has_grown(&refused) => {
                (format!("{name} does not answer, and ESP packets with a wrong key arrive here"), same_key)
            }
            Some(_) => (
                format!(
                    "{name} answers, but its pods do not: ESP (IP protocol 50) is blocked, or it has another secret for our key"
                ),
                open("-p esp", "both nodes"),
            ),
            None if has_grown(&received) => (
                format!("UDP port 51871 is closed towards {name}: its packets arrive here, and ours get no answer"),
                open("-p udp --dport 51871", node),
            ),
            None if peer.is_tunnel_heard => (
                format!(
                    "WireGuard packets of {name} arrive here, but not with the key {} that its record has",
                    state.key
                ),
                format!(
                    "causeway encrypt status    # on {node}; if it shows another key, its agent cannot write to its store"
                ),
            ),
            None => (
                format!(
                    "UDP port 51871 is closed in one or both directions: {name} answers, but no WireGuard packet arrives from it"
                ),
                open("-p udp --dport 51871", "both nodes"),
            ),
        };
        Some(error(Layer::Tunnel, cluster, message, fix))
    }
}
