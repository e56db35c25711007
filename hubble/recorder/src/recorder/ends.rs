//! Names the ends of a flow, and the device and node that saw it.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hashbrown::HashMap;
use hubble_flows::{Endpoint, EndpointFields, pb};
use model::{ClusterName, EndpointId, EventTuple, L3n4Addr, Labels, Node, NodeName, NumericIdentity, Prefix};
use moka::sync::Cache;
use statedb::{Change, Changes, Snapshot};
use tables::{Frontend, IpClaim};

use crate::Tables;
use crate::record::{End, ObservingNode};

/// The limit of each cache. A described end needs about 600 bytes, the others about 200.
const MAX_CACHED: usize = 32_768;
/// Ends are described anew after this time, which tells that their namespaces still have flows.
const DESCRIBED: Duration = Duration::from_secs(60);
/// How long a pod that has gone keeps its name: longer than peers try to reach it, which is two minutes for Linux's SYNs.
const DEPARTED: Duration = Duration::from_secs(300);
/// How long a DNS name is kept after its last flow.
const RESOLVED: Duration = Duration::from_secs(3600);
/// Of the names that share an address, as in a CDN, the latest are kept.
const MAX_NAMES: usize = 8;

pub(super) struct Ends {
    tables: Tables,
    own: (ClusterName, NodeName),
    node: Arc<ObservingNode>,
    frontends: Snapshot<Frontend>,
    /// By address and the identity that the datapath saw. It is emptied when a table changes.
    described: HashMap<(Option<IpAddr>, NumericIdentity), Endpoint>,
    interfaces: HashMap<u32, Option<Arc<pb::NetworkInterface>>>,
    /// The revisions that both are valid for, and until when.
    valid: ([u64; 7], Instant),
    namespaces: Vec<(String, String)>,
    claims: Changes<IpClaim>,
    endpoints: Changes<tables::Endpoint>,
    departed: Cache<IpAddr, Arc<Pod>>,
    resolved: Cache<(u32, IpAddr), Arc<[String]>>,
}

/// What the tables say, or once said, of a pod.
struct Pod {
    id: EndpointId,
    identity: NumericIdentity,
    namespace: Arc<str>,
    name: Arc<str>,
    /// Those of its identity, which may be collected after the pod has gone.
    labels: Option<Labels>,
    workload: Option<(Arc<str>, Arc<str>)>,
}

impl Ends {
    pub(super) fn new(own: &Node, run: u64, tables: Tables) -> Self {
        Self {
            own: (own.cluster.clone(), own.name.clone()),
            node: Arc::new(ObservingNode { name: format!("{}/{}", own.cluster, own.name), labels: Vec::new(), run }),
            frontends: tables.frontends.snapshot(),
            described: HashMap::new(),
            interfaces: HashMap::new(),
            valid: ([u64::MAX; 7], runtime::now()),
            namespaces: Vec::new(),
            claims: tables.ips.changes(),
            endpoints: tables.endpoints.changes(),
            departed: Cache::builder().max_capacity(MAX_CACHED as u64).time_to_live(DEPARTED).build(),
            resolved: Cache::builder().max_capacity(MAX_CACHED as u64).time_to_idle(RESOLVED).build(),
            tables,
        }
    }

    /// Catches up with the tables. Call it before each batch.
    pub(super) fn refresh(&mut self) {
        let Tables { devices, nodes, identities, ips, ipcache, pods, endpoints, frontends, .. } = &self.tables;
        self.frontends = frontends.snapshot();
        let (nodes, now) = (nodes.snapshot(), runtime::now());
        let revisions = [
            devices.snapshot().revision(),
            nodes.revision(),
            identities.snapshot().revision(),
            ips.snapshot().revision(),
            ipcache.snapshot().revision(),
            pods.snapshot().revision(),
            endpoints.snapshot().revision(),
        ];
        if revisions == self.valid.0 && now < self.valid.1 && self.described.len() < MAX_CACHED {
            return;
        }
        self.valid = (revisions, now + DESCRIBED);
        self.note_departures();
        self.described.clear();
        self.interfaces.clear();
        let labels = nodes.get(&self.own).into_iter().flat_map(|row| &row.node.labels);
        let labels = labels.map(|(key, value)| format!("{key}={value}")).collect();
        self.node = Arc::new(ObservingNode { name: self.node.name.clone(), labels, run: self.node.run });
    }

    pub(super) async fn pods_changed(&mut self) {
        tokio::select! {
            () = self.claims.wait() => {}
            () = self.endpoints.wait() => {}
        }
    }

    pub(super) fn note_departures(&mut self) {
        for change in self.claims.drain() {
            // What the endpoint says of a pod of this node is more.
            if let Change::Delete(claim) = change
                && let Some(pod) = self.pod_of_claim(&claim)
                && self.departed.get(&claim.entry.prefix.addr()).is_none_or(|known| known.name != pod.name)
            {
                self.departed.insert(claim.entry.prefix.addr(), Arc::new(pod));
            }
        }
        for change in self.endpoints.drain() {
            if let Change::Delete(endpoint) = change {
                let pod = Arc::new(self.pod_of_endpoint(&endpoint));
                endpoint.ips().for_each(|ip| self.departed.insert(ip, Arc::clone(&pod)));
            }
        }
    }

    /// Notes that a pod was told an address for a name.
    pub(super) fn learn(&self, endpoint: EndpointId, address: IpAddr, name: &str) {
        let (key, name) = ((endpoint.0.into(), address), name.trim_end_matches('.'));
        let known = self.resolved.get(&key).unwrap_or_default();
        if known.iter().all(|known| known != name) {
            let kept = known.iter().skip((known.len() + 1).saturating_sub(MAX_NAMES));
            self.resolved.insert(key, kept.cloned().chain([name.to_owned()]).collect());
        }
    }

    /// Source and destination. `identities` are those that the datapath saw, or unknown.
    pub(super) fn both(&mut self, tuple: Option<EventTuple>, identities: [NumericIdentity; 2]) -> [End; 2] {
        let source = self.endpoint(tuple.map(|tuple| tuple.src), identities[0]);
        let destination = self.endpoint(tuple.map(|tuple| tuple.dst), identities[1]);
        let (source_id, destination_id) = (source.id, destination.id);
        let end = |endpoint: Endpoint, other_id: u32, place: Option<(IpAddr, u16)>| {
            let place = place.filter(|_| endpoint.pod_name.is_empty());
            let address = place.zip(tuple.and_then(|tuple| tuple.protocol()));
            let frontend =
                address.and_then(|((ip, port), protocol)| self.frontends.get(&L3n4Addr::new(ip, port, protocol)));
            let names = place.filter(|_| other_id != 0).and_then(|(ip, _)| self.resolved.get(&(other_id, ip)));
            End { endpoint, service: frontend.map(|frontend| frontend.service.clone()), names }
        };
        [
            end(source, destination_id, tuple.map(|tuple| (tuple.src, tuple.src_port))),
            end(destination, source_id, tuple.map(|tuple| (tuple.dst, tuple.dst_port))),
        ]
    }

    pub(super) fn interface(&mut self, index: u32) -> Option<Arc<pb::NetworkInterface>> {
        let Tables { devices, endpoints, .. } = &self.tables;
        let look_up = || {
            let of_pod =
                || endpoints.snapshot().iter().find(|it| it.host_ifindex == index).map(|it| it.host_ifname.to_string());
            let name = devices.snapshot().get(&index).map(|device| device.name.clone()).or_else(of_pod);
            (index != 0).then(|| Arc::new(pb::NetworkInterface { index, name: name.unwrap_or_default() }))
        };
        self.interfaces.entry(index).or_insert_with(look_up).clone()
    }

    pub(super) fn interface_of(&mut self, endpoint: EndpointId) -> Option<Arc<pb::NetworkInterface>> {
        let index = self.tables.endpoints.snapshot().get(&endpoint)?.host_ifindex;
        self.interface(index)
    }

    pub(super) fn node(&self) -> Arc<ObservingNode> {
        Arc::clone(&self.node)
    }

    /// Cluster and namespace of the pods that were described since the last call.
    pub(super) fn take_namespaces(&mut self) -> Vec<(String, String)> {
        std::mem::take(&mut self.namespaces)
    }

    fn endpoint(&mut self, address: Option<IpAddr>, identity: NumericIdentity) -> Endpoint {
        if let Some(known) = self.described.get(&(address, identity)) {
            return known.clone();
        }
        let endpoint = Endpoint::from(self.describe(address, identity));
        if !endpoint.namespace.is_empty() {
            self.namespaces.push((endpoint.cluster_name.clone(), endpoint.namespace.clone()));
        }
        self.described.insert((address, identity), endpoint.clone());
        endpoint
    }

    /// The identity and its labels are those that policy went by, even if the address is known as another's by now.
    fn describe(&self, address: Option<IpAddr>, seen: NumericIdentity) -> EndpointFields {
        let pod = address.and_then(|address| self.pod(address, seen));
        let identity = match (seen, address) {
            (NumericIdentity::UNKNOWN, Some(address)) => {
                let ipcache = self.tables.ipcache.snapshot();
                let row = Prefix::host(address).widening().find_map(|prefix| ipcache.get(&prefix));
                pod.as_ref().map(|pod| pod.identity).or(row.map(|row| row.identity)).unwrap_or(NumericIdentity::WORLD)
            }
            _ => seen,
        };
        let of_pod = pod.as_ref().and_then(|pod| pod.labels.clone());
        let labels =
            self.labels(identity).or(of_pod.clone().filter(|_| pod.iter().any(|pod| pod.identity == identity)));
        let mut texts: Vec<String> = labels.iter().flatten().map(ToString::to_string).collect();
        texts.sort();
        let is_here = identity == NumericIdentity::HOST || pod.as_ref().is_some_and(|pod| pod.id.0 != 0);
        let cluster = of_pod.iter().chain(&labels).find_map(Labels::cluster).or(is_here.then_some(self.own.0.as_str()));
        let namespace = pod.as_ref().map(|pod| &*pod.namespace).or(labels.as_ref().and_then(Labels::namespace));
        let workload = pod.as_ref().and_then(|pod| pod.workload.as_ref());
        EndpointFields {
            id: pod.as_ref().map_or(0, |pod| pod.id.0.into()),
            identity: identity.get(),
            cluster_name: cluster.unwrap_or_default().to_owned(),
            namespace: namespace.unwrap_or_default().to_owned(),
            labels: texts,
            pod_name: pod.as_ref().map(|pod| pod.name.to_string()).unwrap_or_default(),
            workloads: Vec::from_iter(
                workload.map(|(kind, name)| pb::Workload { name: name.to_string(), kind: kind.to_string() }),
            ),
        }
    }

    /// The pod at an address. Its predecessor counts if the datapath saw that one's identity, or nobody has the address now.
    fn pod(&self, address: IpAddr, seen: NumericIdentity) -> Option<Arc<Pod>> {
        let (endpoints, ips, prefix) =
            (self.tables.endpoints.snapshot(), self.tables.ips.snapshot(), Prefix::host(address));
        let winner = self.tables.ipcache.snapshot().get(&prefix).map(|row| row.origin.clone());
        let text = address.to_string();
        let local = endpoints.by("ip", text.as_str()).next().map(|endpoint| self.pod_of_endpoint(endpoint));
        let present = local.or_else(|| self.pod_of_claim(ips.get(&(prefix, winner.clone()?))?)).map(Arc::new);
        let is_meant = |departed: &Arc<Pod>| match &present {
            Some(present) => present.identity != seen && departed.identity == seen,
            None => departed.identity == seen || !seen.is_allocated(),
        };
        self.departed.get(&address).filter(is_meant).or(present)
    }

    fn pod_of_endpoint(&self, endpoint: &tables::Endpoint) -> Pod {
        let (namespace, name) = (Arc::clone(&endpoint.namespace), Arc::clone(&endpoint.pod_name));
        let pods = self.tables.pods.snapshot();
        let workload =
            pods.get(&(Arc::clone(&namespace), Arc::clone(&name))).and_then(|pod| pod.details.workload.clone());
        let identity = endpoint.identity.unwrap_or(NumericIdentity::INIT);
        Pod { id: endpoint.id, identity, namespace, name, labels: self.labels(identity), workload }
    }

    fn pod_of_claim(&self, claim: &IpClaim) -> Option<Pod> {
        let (texts, identity) = (&claim.entry.texts, claim.entry.identity);
        let (namespace, name) = (texts.namespace()?.into(), texts.pod_name()?.into());
        Some(Pod { id: EndpointId(0), identity, namespace, name, labels: self.labels(identity), workload: None })
    }

    fn labels(&self, identity: NumericIdentity) -> Option<Labels> {
        self.tables.identities.snapshot().get(&identity).map(|row| row.labels.clone())
    }
}
