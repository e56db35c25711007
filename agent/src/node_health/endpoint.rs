//! Runs the health endpoint: a network namespace with an address of the pod range, in which only probes are answered.
//! Other nodes reach it like a pod, through the tunnel and under policy, as identity 4.
//!
//! The namespace has no name, so it disappears with the agent, and its device with it. A new agent creates both again.

use std::io;
use std::net::{IpAddr, TcpListener as StdListener};
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use model::{EndpointId, NumericIdentity, ReservedIdentity};
use netlink::{Mac, Namespace, Netlink, PeerSpec, Route, VethSpec, write_sysctl_if_exists};
use statedb::{Reader, Writer};
use tables::{Alarm, Endpoint, EndpointState, MacAddr, NodeRow};
use tokio::net::TcpListener;

/// The endpoint's number. Those of pods begin at 1.
const ID: EndpointId = EndpointId(0);
/// Name of the host's end of the veth pair, the same as Cilium's.
const HOST_IFNAME: &str = "lxc_health";
const IFNAME: &str = "eth0";
const ALARM: &str = "health/endpoint";
/// Time between two attempts to create the endpoint.
const AGAIN: Duration = Duration::from_secs(5);

pub(super) struct Inputs {
    pub(super) own: health::NodeKey,
    pub(super) namespace: super::EndpointNamespace,
    pub(super) nodes: Reader<NodeRow>,
    pub(super) endpoints: Writer<Endpoint>,
    pub(super) alarms: Writer<Alarm>,
    pub(super) port: u16,
    pub(super) routers: Vec<IpAddr>,
    pub(super) device_mtu: u32,
    pub(super) route_mtu: u32,
}

/// The created namespace and its listeners. Dropping it removes them.
struct Sandbox {
    namespace: Arc<Namespace>,
    listeners: Vec<StdListener>,
    row: Endpoint,
}

/// Keeps an endpoint at the health addresses that this node publishes. Runs until the future is dropped.
pub(super) async fn run(inputs: Inputs) {
    let mut changes = inputs.nodes.watch();
    loop {
        let ips = inputs.addresses();
        let made = if ips.is_empty() { None } else { Some(inputs.make(&ips)) };
        match made {
            None => changes.changed().await,
            Some(Ok(sandbox)) => {
                inputs.alarms.delete(&ALARM.into());
                inputs.endpoints.upsert(sandbox.row);
                *inputs.namespace.lock() = Arc::downgrade(&sandbox.namespace);
                let moved = async {
                    while inputs.addresses() == ips {
                        changes.changed().await;
                    }
                };
                tokio::select! {
                    () = answer(sandbox.listeners) => {}
                    () = moved => {}
                }
                inputs.endpoints.delete(&ID);
            }
            Some(Err(error)) => {
                let message = format!("other nodes cannot probe this one through the overlay: {error}");
                inputs.alarms.upsert(Alarm::new(ALARM, message));
                runtime::sleep(AGAIN).await;
            }
        }
    }
}

async fn answer(listeners: Vec<StdListener>) {
    let mut listeners = listeners.into_iter().map(|listener| async {
        match TcpListener::from_std(listener) {
            Ok(listener) => health::answer(listener).await,
            Err(error) => tracing::error!(%error, "the health endpoint does not answer"),
        }
        std::future::pending::<()>().await;
    });
    // A node has at most one health address of each family.
    match (listeners.next(), listeners.next()) {
        (Some(first), Some(second)) => {
            tokio::join!(first, second);
        }
        (Some(only), None) => only.await,
        _ => std::future::pending().await,
    }
}

// === impl Inputs ===

impl Inputs {
    /// Returns the health addresses in the node's record. The node's objects may name others than the agent chose.
    fn addresses(&self) -> Vec<IpAddr> {
        let snapshot = self.nodes.snapshot();
        snapshot.get(&self.own).map(|row| row.node.health_ips().collect()).unwrap_or_default()
    }

    fn make(&self, ips: &[IpAddr]) -> Result<Sandbox, Box<dyn std::error::Error + Send + Sync>> {
        let namespace = Namespace::anonymous()?;
        let mut netlink = Netlink::open()?;
        // A device may be left from an agent that was killed a moment ago, until the kernel has removed its namespace.
        netlink.delete_link_if_exists(HOST_IFNAME)?;
        // Set the MAC addresses explicitly. Otherwise udev may change that of the host's end, and the neighbour entry
        // inside the namespace would be wrong.
        let end = |name, namespace| PeerSpec { name, mac: Some(Mac::random()), mtu: Some(self.device_mtu), namespace };
        let (host, peer) = (end(HOST_IFNAME, None), end(IFNAME, Some(&namespace)));
        netlink.create_veth(&VethSpec { host, peer })?;
        let link = netlink.link(HOST_IFNAME)?;
        let host_mac = link.mac.unwrap_or_default();
        netlink.set_up(link.index)?;
        let mac = namespace.enter(|| self.configure(ips, host_mac))??;
        let listeners = namespace.enter(|| ips.iter().map(|ip| self.listen(*ip)).collect::<io::Result<_>>())??;
        let family = |ipv4| ips.iter().copied().find(|ip| ip.is_ipv4() == ipv4);
        let row = Endpoint {
            id: ID,
            container_id: "".into(),
            netns: "".into(),
            container_ifname: IFNAME.into(),
            host_ifname: HOST_IFNAME.into(),
            host_ifindex: link.index,
            mac: MacAddr(mac.0),
            host_mac: MacAddr(host_mac.0),
            ipv4: family(true).and_then(|ip| if let IpAddr::V4(ip) = ip { Some(ip) } else { None }),
            ipv6: family(false).and_then(|ip| if let IpAddr::V6(ip) = ip { Some(ip) } else { None }),
            namespace: "".into(),
            pod_name: "".into(),
            pod_uid: None,
            service_account: "".into(),
            named_ports: Vec::new(),
            host_ports: Vec::new(),
            given_labels: Default::default(),
            labels: ReservedIdentity::Health.labels(),
            identity: Some(NumericIdentity::HEALTH),
            state: EndpointState::Ready,
        };
        Ok(Sandbox { namespace: Arc::new(namespace), listeners, row })
    }

    /// Sets up the inside as for a pod: addresses, and the router as the gateway for everything.
    fn configure(&self, ips: &[IpAddr], host_mac: Mac) -> netlink::Result<Mac> {
        let mut netlink = Netlink::open()?;
        write_sysctl_if_exists("net/ipv6/conf/all/disable_ipv6", "0")?;
        let link = netlink.link(IFNAME)?;
        netlink.set_up(link.index)?;
        for ip in ips {
            netlink.ensure_address(link.index, IpNet::from(*ip))?;
            let Some(router) = self.routers.iter().find(|router| router.is_ipv4() == ip.is_ipv4()) else { continue };
            netlink.ensure_neighbour(link.index, *router, host_mac)?;
            netlink.ensure_route(&Route::on_link(IpNet::from(*router), link.index))?;
            let all = if ip.is_ipv4() { IpAddr::from([0u8; 4]) } else { IpAddr::from([0u8; 16]) };
            let everywhere = Route::via(IpNet::new_assert(all, 0), link.index, *router);
            netlink.ensure_route(&Route { mtu: Some(self.route_mtu), ..everywhere })?;
        }
        Ok(link.mac.unwrap_or_default())
    }

    fn listen(&self, ip: IpAddr) -> io::Result<StdListener> {
        let listener = StdListener::bind((ip, self.port))?;
        listener.set_nonblocking(true)?;
        Ok(listener)
    }
}
