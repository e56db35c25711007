//! Cilium's metrics of BGP, and ours of BFD. They are computed when they are read.

use api::{BgpFamily, BgpPeer};
use prometheus::proto::MetricFamily;
use runtime::metrics::gauge;

use crate::State;

const LABELS: [&str; 6] = ["instance_name", "local_asn", "neighbor", "neighbor_asn", "afi", "safi"];

impl State {
    /// The metrics of all peers.
    pub fn metrics(&self) -> Vec<MetricFamily> {
        let peers = self.peers(runtime::now());
        let of_peers = |value: fn(&BgpPeer) -> Option<bool>| {
            peers.iter().filter_map(|peer| Some((labels(peer), f64::from(value(peer)?)))).collect()
        };
        let of_families = |value: fn(&BgpFamily) -> usize| {
            let all = peers.iter().flat_map(|peer| peer.families.iter().map(move |family| (peer, family)));
            all.map(|(peer, it)| ([labels(peer), vec![it.afi.clone(), it.safi.clone()]].concat(), value(it) as f64))
                .collect()
        };
        let sessions = of_peers(|peer| Some(peer.session_state == "established"));
        let bfd = of_peers(|peer| (!peer.bfd_state.is_empty()).then(|| peer.bfd_state == "up"));
        vec![
            gauge(
                "cilium_bgp_control_plane_session_state",
                "1 if the session with a peer is established",
                &LABELS[..4],
                sessions,
            ),
            gauge(
                "cilium_bgp_control_plane_advertised_routes",
                "Routes that a peer has got",
                &LABELS,
                of_families(|it| it.advertised),
            ),
            gauge(
                "cilium_bgp_control_plane_received_routes",
                "Routes that a peer has sent",
                &LABELS,
                of_families(|it| it.received),
            ),
            gauge("causeway_bgp_bfd_state", "1 if BFD with a peer is up", &LABELS[..4], bfd),
        ]
    }
}

fn labels(peer: &BgpPeer) -> Vec<String> {
    let neighbor = match peer.peer_address.parse() {
        Ok(ip) => std::net::SocketAddr::new(ip, peer.peer_port).to_string(),
        Err(_) => peer.name.clone(),
    };
    vec![peer.instance.clone(), peer.local_asn.to_string(), neighbor, peer.peer_asn.to_string()]
}
