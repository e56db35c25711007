//! The CiliumBGPNodeConfig of a node.

use model::bgp::{Instance, Peer, PeerAddress};
use serde_json::{Value, json};

pub fn node_path(node: &str) -> String {
    format!("/apis/cilium.io/v2/ciliumbgpnodeconfigs/{node}")
}

/// Its `spec`, as the API server returns it: without empty fields.
pub fn node_spec(instances: &[Instance]) -> Value {
    let instance = |it: &Instance| {
        let peers = (!it.peers.is_empty()).then(|| it.peers.iter().map(peer).collect::<Vec<_>>());
        without_nulls(
            json!({"name": it.name, "localASN": it.asn, "routerID": it.router_id, "localPort": it.port, "peers": peers}),
        )
    };
    json!({"bgpInstances": instances.iter().map(instance).collect::<Vec<_>>()})
}

fn peer(peer: &Peer) -> Value {
    let mut object = json!({
        "name": peer.name, "peerASN": peer.asn, "localAddress": peer.local_address, "localPort": peer.local_port,
        "peerConfigRef": peer.config.as_ref().map(|name| json!({"name": name})),
    });
    match &peer.address {
        PeerAddress::Given(..) => object["peerAddress"] = peer.address.to_string().into(),
        PeerAddress::Interface(device) => object["interface"] = device.as_str().into(),
        PeerAddress::DefaultGateway(family) => {
            let gateway = json!({"addressFamily": family.as_str().to_lowercase()});
            object["autoDiscovery"] = json!({"mode": "DefaultGateway", "defaultGateway": gateway});
        }
    }
    without_nulls(object)
}

fn without_nulls(mut object: Value) -> Value {
    object.as_object_mut().into_iter().for_each(|fields| fields.retain(|_, value| !value.is_null()));
    object
}
