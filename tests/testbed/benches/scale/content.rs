//! The cluster's nodes, pods, identities and Services, and their keys as agents write them.
//!
//! Each node has 30 pods. They are numbered; a change starts the next number, or ends the lowest.

use std::net::Ipv4Addr;

use model::{ClusterId, ClusterName, IpEntry, IpNames, Labels, NumericIdentity, Prefix};
use serde_json::{Value, json};
use tables::Export;

pub(crate) const NODES: u32 = 5_000;
/// Of one node.
pub(crate) const PODS: u32 = 30;
pub(crate) const SERVICES: u32 = 10_000;
pub(crate) const IDENTITIES: u32 = 30_000;
const NAMESPACES: u32 = 300;
/// A node's range has room for so many.
pub(crate) const LAST_POD: u32 = 250;
const FIRST_RANGE: u32 = Ipv4Addr::new(10, 64, 0, 0).to_bits();

pub(crate) const CLUSTER: &str = "east";
pub(crate) const IPS: &str = "cilium/state/ip/v1/default/";

#[derive(Debug, Clone, Copy)]
pub(crate) struct Pod {
    pub(crate) node: u32,
    pub(crate) number: u32,
}

impl Pod {
    /// Pods of the first [`NODES`] nodes start and end in this order.
    pub(crate) fn at(turn: u32) -> Self {
        Self { node: turn % NODES, number: turn / NODES }
    }

    /// `None` for those of nodes that joined later.
    pub(crate) fn turn(self) -> Option<u32> {
        (self.node < NODES).then_some(self.number * NODES + self.node)
    }

    /// `None` for the keys of real nodes.
    pub(crate) fn of_key(key: &[u8]) -> Option<Self> {
        let ip: Ipv4Addr = std::str::from_utf8(key.get(IPS.len()..)?).ok()?.parse().ok()?;
        let place = ip.to_bits().checked_sub(FIRST_RANGE)?;
        Some(Self { node: place >> 8, number: (place & 0xff).checked_sub(2)? })
    }

    pub(crate) fn ip(self) -> Ipv4Addr {
        Ipv4Addr::from(FIRST_RANGE + (self.node << 8) + self.number + 2)
    }

    /// Five pods have each identity. The real agents allocate theirs among the other numbers.
    pub(crate) fn identity(self) -> NumericIdentity {
        NumericIdentity::new((1 << 16) + 30_000 + self.app())
    }

    fn app(self) -> u32 {
        (self.node * (IDENTITIES / NODES) + self.number) % IDENTITIES
    }

    /// Its address, and that its node uses its identity.
    pub(crate) fn leased_keys(self) -> [Export; 2] {
        let (namespace, name) = (namespace(self.app()), format!("app-{}-7d9c6b5f48-{:05}", self.app(), self.number));
        let metadata = format!("cilium-global:default:node-{}:{}", self.node, 1000 + self.number);
        let texts = IpNames { metadata: &metadata, namespace: &namespace, pod_name: &name, service_account: "default" };
        let (prefix, host) = (Prefix::host(self.ip().into()), node_ip(self.node).into());
        let entry = IpEntry { host_ip: Some(host), texts: texts.into(), ..IpEntry::new(prefix, self.identity()) };
        [
            export(wire::ip::key(prefix), wire::ip::encode(&entry), true),
            export(
                wire::identity::value_key(&self.labels(), host),
                wire::identity::encode_number(self.identity()),
                true,
            ),
        ]
    }

    fn labels(self) -> Labels {
        let (app, namespace) = (format!("app-{}", self.app()), namespace(self.app()));
        let labels = [
            ("app", &*app),
            (model::keys::NAMESPACE_NAME, &namespace),
            (model::keys::POLICY_CLUSTER, CLUSTER),
            (model::keys::POLICY_SERVICE_ACCOUNT, "default"),
            (model::keys::POD_NAMESPACE, &namespace),
        ];
        labels.into_iter().filter_map(|(key, value)| model::Label::k8s(key, value).ok()).collect()
    }
}

pub(crate) fn cluster() -> (ClusterName, ClusterId) {
    (CLUSTER.parse().expect("it is a name"), ClusterId::try_new(1).expect("it is the plan's number"))
}

/// What an agent follows besides the heartbeat.
pub(crate) fn prefixes() -> [String; 4] {
    let (state, (name, _)) = (wire::Source::State, cluster());
    let own = wire::own::service_addresses_prefix(&name);
    [IPS.to_owned(), wire::node::prefix(state, &name), wire::identity::id_prefix(state), own]
}

pub(crate) fn node_key(node: u32) -> String {
    format!("cilium/state/nodes/v1/{CLUSTER}/node-{node}")
}

pub(crate) fn registration(node: u32) -> Export {
    let value = format!("{node:032x} - {}", node_ip(node));
    export(format!("causeway/v1/{CLUSTER}/nodes/node-{node}"), value.into(), true)
}

/// All keys of a new node.
pub(crate) fn keys(node: u32) -> impl Iterator<Item = Export> {
    let (ip, [a, b, c, _]) = (node_ip(node), Pod { node, number: 0 }.ip().octets());
    let value = json!({
        "Name": format!("node-{node}"), "Cluster": CLUSTER, "ClusterID": 1, "Source": "local",
        "IPAddresses": [{"Type": "InternalIP", "IP": ip}, {"Type": "CiliumInternalIP", "IP": format!("{a}.{b}.{c}.1")}],
        "IPv4AllocCIDR": {"IP": format!("{a}.{b}.{c}.0"), "Mask": "////AA=="},
        "Labels": {
            "kubernetes.io/arch": "amd64", "kubernetes.io/hostname": format!("node-{node}"), "kubernetes.io/os": "linux",
            "node.kubernetes.io/instance-type": "m6i.2xlarge", "topology.kubernetes.io/region": "r1",
            "topology.kubernetes.io/zone": format!("z{}", node % 3),
        },
        "BootID": format!("f12453c1-0000-4000-8000-{node:012}"),
    });
    let of_pod = move |number| {
        let pod = Pod { node, number };
        let identity = export(wire::identity::id_key(pod.identity()), wire::identity::encode(&pod.labels()), false);
        pod.leased_keys().into_iter().chain([identity])
    };
    (0..PODS).flat_map(of_pod).chain([export(node_key(node), value.to_string().into(), true), registration(node)])
}

/// A Service for the pods of every third identity. It has no EndpointSlice, so its backends follow the store.
pub(crate) fn service(number: u32) -> Value {
    let (app, ip) = (number * (IDENTITIES / SERVICES), Ipv4Addr::from(Ipv4Addr::new(172, 24, 1, 0).to_bits() + number));
    json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {"namespace": namespace(app), "name": format!("app-{app}")},
        "spec": {"clusterIP": ip, "selector": {"app": format!("app-{app}")}, "ports": [{"port": 80, "targetPort": 8080}]},
    })
}

fn namespace(app: u32) -> String {
    format!("team-{}", app / (IDENTITIES / NAMESPACES))
}

fn node_ip(node: u32) -> Ipv4Addr {
    Ipv4Addr::from(Ipv4Addr::new(172, 20, 1, 0).to_bits() + node)
}

fn export(key: String, value: Vec<u8>, leased: bool) -> Export {
    Export { key: key.into(), value: value.into(), leased }
}
