//! Turns the probes of other nodes into findings: for each node the first layer that fails.

use api::{DataPaths, Finding, Layer, PeerPath};

use super::agent_options::Options;
use super::encryption::Encryption;
use super::fixes::Platform;
use super::{error, warning};

/// Only a clusterwide policy selects health endpoints.
const POLICY: &str =
    "causeway policy get    # a clusterwide policy for every endpoint needs rules for the entity health";

pub(super) fn findings(
    paths: &DataPaths,
    options: &Options,
    config: &api::Config,
    encryption: &Encryption,
    platform: &Platform,
) -> Vec<Finding> {
    let overlaps = paths.overlaps.iter();
    let overlaps = overlaps.map(|overlap| error(Layer::Ranges, &overlap.cluster, &overlap.message, platform.ranges()));
    let of_peer = |peer: &PeerPath| {
        let is_cut_off = peer.host && peer.overlay == Some(false) && !peer.is_agent_stopped;
        let of_encryption = is_cut_off.then(|| encryption.finding(peer, platform)).flatten();
        let of_options = || conflict(peer).filter(|_| is_cut_off);
        of_encryption.or_else(of_options).or_else(|| finding(peer, options, config, platform))
    };
    overlaps.chain(paths.peers.iter().filter_map(of_peer)).collect()
}

fn conflict(PeerPath { cluster, node, ip, conflict, .. }: &PeerPath) -> Option<Finding> {
    let api::Conflict { ours, theirs, advice } = conflict.as_ref()?;
    let message = format!("this node uses {ours}, but {cluster}/{node} ({ip}) uses {theirs}: {advice}");
    Some(error(Layer::Tunnel, cluster, message, format!("causeway config    # here and on {node}")))
}

fn finding(peer: &PeerPath, options: &Options, config: &api::Config, platform: &Platform) -> Option<Finding> {
    let PeerPath { cluster, node, ip, .. } = peer;
    let name = format!("{cluster}/{node} ({ip})");
    let port = options.get("cluster-health-port");
    let open = |what: &str, host: &str| {
        format!("iptables -I INPUT {what} -j ACCEPT    # on {host}, and in each firewall between the nodes")
    };
    Some(match (peer.host, peer.overlay, peer.pod, peer.mtu_limit) {
        (false, None | Some(false), ..) => {
            let closed = if options.get("encrypt-node") == "true" { ", or UDP 51871 is closed" } else { "" };
            let message = format!(
                "{name} answers neither ping nor TCP port {port}: it is down, or the network between the nodes is{closed}"
            );
            let advice = platform.remove_node(node, cluster);
            error(
                Layer::Node,
                cluster,
                message,
                format!("ip route get {ip}    # if the node is gone for good: {advice}"),
            )
        }
        (_, None, ..) => {
            let message = format!("{name} has no health endpoint, so the way to its pods was not tested");
            warning(
                Layer::Tunnel,
                cluster,
                message,
                platform.set_option("enable-endpoint-health-checking", "true", cluster),
            )
        }
        (_, Some(false), ..) if peer.is_agent_stopped => {
            let message = format!("the agent of {name} does not run, so the way to its pods was not tested");
            warning(Layer::Agent, cluster, message, platform.restart_agent())
        }
        (_, Some(false), ..) => match options.tunnel_port() {
            Some(port) if peer.is_tunnel_heard => {
                let message = format!(
                    "UDP port {port} is closed towards {name}: its packets arrive here, and ours get no answer"
                );
                error(Layer::Tunnel, cluster, message, open(&format!("-p udp --dport {port}"), node))
            }
            Some(port) => {
                let message = format!(
                    "UDP port {port} is closed in one or both directions: {name} answers, \
                 but nothing from it arrives through the tunnel"
                );
                error(Layer::Tunnel, cluster, message, open(&format!("-p udp --dport {port}"), "both nodes"))
            }
            None => {
                let message =
                    format!("{name} answers, but its pod range does not: the network lacks a route to it or back");
                error(
                    Layer::Tunnel,
                    cluster,
                    message,
                    platform.set_option("auto-direct-node-routes", "true", "clusters on one link"),
                )
            }
        },
        (_, _, Some(false), _) => {
            let message = format!(
                "the node reaches the health endpoint of {name}, but its own health endpoint, which is a pod, does not"
            );
            // With --enable-policy=always that is expected until a policy allows it.
            let finding = if options.get("enable-policy") == "always" { warning } else { error };
            match options.tunnel_port().filter(|_| options.get("enable-bpf-encapsulation") == "true") {
                // The node also probes with TCP, which skips netfilter. The pod only pings, and pings take the tunnel's device.
                Some(port) => {
                    let causes = format!("a host's firewall closes UDP port {port}, or a policy forbids the pings");
                    let fix = open(&format!("-p udp --dport {port}"), "both nodes");
                    finding(
                        Layer::Pod,
                        cluster,
                        format!("{message}: {causes}"),
                        format!("{fix}; if it is open: causeway policy get"),
                    )
                }
                None => finding(Layer::Pod, cluster, message, POLICY.to_owned()),
            }
        }
        (.., Some(limit)) => {
            let mtu = config.route_mtu;
            let message = format!("pods send packets of up to {mtu} bytes, but only {limit} pass to {name} and back");
            let carried = limit + config.device_mtu.saturating_sub(mtu);
            error(Layer::Mtu, cluster, message, platform.set_option("mtu", &carried.to_string(), "every cluster"))
        }
        (false, ..) => {
            let message =
                format!("{name} answers through the tunnel, but neither ping nor TCP port {port} at its own address");
            warning(Layer::Node, cluster, message, open(&format!("-p tcp --dport {port}"), node))
        }
        _ => return both_directions(peer, &name, options),
    })
}

/// Flows between pods and the own addresses of nodes, such as those of the API server and its webhooks.
fn both_directions(peer: &PeerPath, name: &str, options: &Options) -> Option<Finding> {
    let message = match (peer.pod_to_host, peer.host_to_pod) {
        (Some(false), _) => format!("the node reaches {name} over TCP, but its pods do not"),
        (_, Some(false)) => format!("the pods of {name} do not answer this node's own address over TCP"),
        _ => return None,
    };
    if options.get("enable-host-firewall") == "true" || options.get("enable-policy") == "always" {
        return Some(warning(Layer::Pod, &peer.cluster, message + ", which a policy may intend", POLICY));
    }
    let fix = format!(
        "nft list ruleset    # here and on {}: pods' packets must be forwarded; upgrade older agents",
        peer.node
    );
    Some(error(Layer::Pod, &peer.cluster, message, fix))
}
