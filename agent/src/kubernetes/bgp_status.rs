//! Writes the state of the node's BGP sessions into its CiliumBGPNodeConfig.

use std::time::Duration;

use api::BgpPeer;
use k8s::Connection;
use k8s::write::{self, Action, Write};
use model::NodeName;
use model::bgp::NODE_CONFIG;
use serde_json::{Value, json};
use statedb::{Reader, Writer};
use tables::{Alarm, TrafficObject};

/// Shortest interval between two writes. Every node has them, and numbers of routes change often.
const INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct BgpStatus {
    pub(crate) node: NodeName,
    pub(crate) state: bgp::State,
    pub(crate) objects: Reader<TrafficObject>,
}

impl BgpStatus {
    /// Runs until the future is dropped.
    pub(crate) async fn run(self, connection: Connection, alarms: Writer<Alarm>) {
        let (writes, rows) = statedb::table();
        tokio::join!(write::reconcile("bgp", connection, rows, alarms), self.follow(&writes));
    }

    async fn follow(&self, writes: &Writer<Write>) {
        let path = format!("{}/status", write::bgp::node_path(self.node.as_str())).into();
        let ([mut peers, mut advertised, mut received], mut objects) = (self.state.watches(), self.objects.watch());
        let mut known = None;
        loop {
            let revision =
                self.objects.snapshot().get(&(NODE_CONFIG, self.node.as_str().into())).map(|row| row.revision());
            // An object that was made anew has no status, so the same write is sent again.
            if std::mem::replace(&mut known, revision) != revision {
                writes.delete(&path);
            }
            if revision.is_some() {
                let body = json!({"status": {"bgpInstances": instances(&self.state.peers(runtime::now()))}});
                writes.upsert(Write { path: path.clone(), action: Action::Patch, body });
                runtime::sleep(INTERVAL).await;
            }
            tokio::select! {
                () = peers.changed() => {}
                () = advertised.changed() => {}
                () = received.changed() => {}
                () = objects.changed() => {}
            }
        }
    }
}

fn instances(peers: &[BgpPeer]) -> Vec<Value> {
    let instance = |peers: &[BgpPeer]| json!({"name": peers[0].instance, "localASN": peers[0].local_asn, "peers": peers.iter().map(peer).collect::<Vec<_>>()});
    peers.chunk_by(|one, other| one.instance == other.instance).map(instance).collect()
}

fn peer(peer: &BgpPeer) -> Value {
    let count = |it: &api::BgpFamily| json!({"afi": it.afi, "safi": it.safi, "received": it.received, "advertised": it.advertised});
    let mut status = json!({
        "name": peer.name, "peerAddress": peer.peer_address, "peerASN": peer.peer_asn, "peeringState": peer.session_state,
        "routeCount": peer.families.iter().map(count).collect::<Vec<_>>(),
    });
    if peer.established_time.is_empty() {
        // Otherwise each attempt to connect would be two writes.
        (status["peeringState"], status["lastError"]) = ("idle".into(), peer.last_error.as_str().into());
    } else {
        status["establishedTime"] = peer.established_time.as_str().into();
        status["timers"] = json!({"appliedHoldTimeSeconds": peer.applied_hold_time_seconds, "appliedKeepaliveSeconds": peer.applied_keep_alive_time_seconds});
    }
    status
}
