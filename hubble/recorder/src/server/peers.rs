//! The Peer service: tells a relay the nodes of all meshed clusters.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use hubble_flows::pb::{self, ChangeNotification, ChangeNotificationType as Kind, peer_server};
use tonic::{Request, Response, Status};

use super::Inputs;
use super::observer::Stream;

const DEFAULT_PORT: u16 = 4244;
/// Each look compares all nodes, so changes are gathered for this long.
const PAUSE: Duration = Duration::from_millis(250);

pub(super) struct Peers(pub(super) Arc<Inputs>);

/// By whether it is another node than ours, and by name. So our own comes first, which tells a relay its cluster.
type Known = BTreeMap<(bool, String), ChangeNotification>;

#[tonic::async_trait]
impl peer_server::Peer for Peers {
    type NotifyStream = Stream<ChangeNotification>;

    async fn notify(&self, _: Request<pb::NotifyRequest>) -> Result<Response<Self::NotifyStream>, Status> {
        let watches = (self.0.tables.nodes.watch(), self.0.tables.remote_clusters.watch());
        let start = (Arc::clone(&self.0), watches, None::<Known>);
        let changes = stream::unfold(start, |(inputs, mut watches, told)| async move {
            if told.is_some() {
                tokio::select! {
                    () = watches.0.changed() => {}
                    () = watches.1.changed() => {}
                }
                runtime::sleep(PAUSE).await;
            }
            let known = known(&inputs);
            Some((stream::iter(difference(&told.unwrap_or_default(), &known)), (inputs, watches, Some(known))))
        });
        Ok(Response::new(changes.flatten().map(Ok).boxed()))
    }
}

fn known(Inputs { config, tables, .. }: &Inputs) -> Known {
    let (options, nodes, own) = (&config.options, tables.nodes.snapshot(), config.node_name());
    let port = options.hubble_listen_address.map_or(DEFAULT_PORT, |address| address.port());
    let of_nodes = nodes.iter().map(|row| {
        let (node, ip) = (&row.node, row.node.tunnel_ip_preferring(options.hubble_prefer_ipv6));
        let server_name = hubble_flows::server_name(node.cluster.as_str(), node.name.as_str());
        ChangeNotification {
            name: format!("{}/{}", node.cluster, node.name),
            address: ip.map(|ip| SocketAddr::new(ip, port).to_string()).unwrap_or_default(),
            tls: (!options.hubble_disable_tls).then_some(pb::PeerTls { server_name }),
            ..ChangeNotification::default()
        }
    });
    // A cluster whose nodes are unknown is a peer without an address, so that relays name it as unavailable.
    let clusters = tables.remote_clusters.snapshot();
    let unknown = clusters.iter().filter(|row| !row.is_ready() && nodes.count("cluster", row.name.as_str()) == 0);
    let of_clusters =
        unknown.map(|row| ChangeNotification { name: format!("{}/*", row.name), ..ChangeNotification::default() });
    of_nodes.chain(of_clusters).map(|peer| ((peer.name != own, peer.name.clone()), peer)).collect()
}

fn difference(told: &Known, known: &Known) -> Vec<ChangeNotification> {
    let with = |kind: Kind, peer: &ChangeNotification| ChangeNotification { r#type: kind.into(), ..peer.clone() };
    let gone = told.iter().filter(|(key, _)| !known.contains_key(*key)).map(|(_, peer)| with(Kind::PeerDeleted, peer));
    let changed = known.iter().filter_map(|(key, peer)| match told.get(key) {
        None => Some(with(Kind::PeerAdded, peer)),
        Some(before) => (before != peer).then(|| with(Kind::PeerUpdated, peer)),
    });
    gone.chain(changed).collect()
}
