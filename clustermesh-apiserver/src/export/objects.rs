//! Converts Kubernetes objects to the keys that other clusters read, byte for byte as Cilium writes them.

use std::sync::Arc;

use clustermesh::Own;
use loadbalancer::{add_topology, global_service};
use model::{EndpointSlice, Node, Service, ServiceName, Source};
use statedb::Snapshot;
use tables::{BackendSet, MeshData, MeshObject, Namespace, NodeObject, NodeObjectKind, ServiceExportSpec, ServiceRow};

use super::Manifests;
use super::key_owners::{Pair, Subject};

/// All objects at one moment, and the options that decide which of them are exported.
pub(super) struct Objects<'a> {
    pub(super) own: &'a Own,
    pub(super) manifests: &'a Manifests,
    pub(super) nodes: Snapshot<NodeObject>,
    pub(super) namespaces: Snapshot<Namespace>,
    pub(super) services: Snapshot<ServiceRow>,
    pub(super) backends: Snapshot<BackendSet>,
    pub(super) objects: Snapshot<MeshObject>,
}

// === impl Objects ===

impl Objects<'_> {
    /// The keys that an object becomes; none if the object is deleted or not exported.
    pub(super) fn keys(&self, subject: &Subject) -> Vec<Pair> {
        match subject {
            Subject::Node(name) => {
                let node = self.nodes.get(&(name.clone(), NodeObjectKind::CiliumNode));
                node.map(|object| self.node(object)).into_iter().collect()
            }
            Subject::Service(name) => self.service(name).into_iter().collect(),
            Subject::Object(key) => match self.objects.get(key) {
                Some(object) if self.is_global(&object.namespace) => self.object(object),
                _ => Vec::new(),
            },
        }
    }

    /// The objects to convert again when a namespace changes.
    pub(super) fn of_namespace(&self, name: &str) -> Vec<Subject> {
        let services = self.services.iter().map(|row| &row.service.name).filter(|service| service.namespace() == name);
        let objects = self.objects.by("namespace", name).map(|object| Subject::Object(statedb::Row::key(&**object)));
        services.cloned().map(Subject::Service).chain(objects).collect()
    }

    /// The objects to convert again when a service changes: the service, its endpoint slices and its ServiceExport.
    pub(super) fn of_service(&self, name: &ServiceName) -> Vec<Subject> {
        let export = Subject::Object(("ServiceExport", name.namespace().into(), name.name().into()));
        let slices = self
            .slices(name)
            .map(|slice| Subject::Object(("EndpointSlice", slice.name.namespace().into(), slice.name.name().into())));
        [Subject::Service(name.clone()), export].into_iter().chain(slices).collect()
    }

    fn is_global(&self, namespace: &str) -> bool {
        let by_default = self.manifests.global_by_default;
        namespace.is_empty() || tables::is_global_namespace(&self.namespaces, namespace, by_default)
    }

    fn shared(&self, name: &ServiceName) -> Option<&Arc<Service>> {
        let service = &self.services.get(name)?.service;
        (service.sharing.shared && self.is_global(name.namespace())).then_some(service)
    }

    fn slices<'a>(&'a self, service: &'a ServiceName) -> impl Iterator<Item = &'a Arc<EndpointSlice>> {
        self.objects.by("namespace", service.namespace()).filter_map(move |object| match &object.data {
            MeshData::Slice(slice) if slice.service().as_ref() == Some(service) => Some(slice),
            _ => None,
        })
    }

    fn node(&self, object: &NodeObject) -> Pair {
        let mut node = Node::new(object.name.clone(), self.own.name.clone(), self.own.id);
        node.source = Source::CustomResource;
        node.addresses = object.addresses.clone();
        let of = |ipv4| object.pod_cidrs.iter().copied().filter(move |cidr| cidr.is_ipv4() == ipv4);
        let pools = |ipv4| object.pool_cidrs.iter().copied().filter(move |cidr| cidr.is_ipv4() == ipv4);
        (node.ipv4_alloc_cidr, node.ipv6_alloc_cidr) = (of(true).next(), of(false).next());
        node.ipv4_secondary_alloc_cidrs = of(true).skip(1).chain(pools(true)).collect();
        node.ipv6_secondary_alloc_cidrs = of(false).skip(1).chain(pools(false)).collect();
        (node.ipv4_health_ip, node.ipv6_health_ip) = (object.ipv4_health_ip, object.ipv6_health_ip);
        (node.ipv4_ingress_ip, node.ipv6_ingress_ip) = (object.ipv4_ingress_ip, object.ipv6_ingress_ip);
        node.encryption_key = object.encryption_key;
        (node.labels, node.annotations) = (object.labels.clone(), object.annotations.clone());
        node.wireguard_pub_key = Arc::clone(&object.wireguard_pub_key);
        node.boot_id = Arc::clone(&object.boot_id);
        pair(wire::node::key(&self.own.name, &object.name), wire::node::encode(&node))
    }

    fn service(&self, name: &ServiceName) -> Option<Pair> {
        let service = self.shared(name).filter(|_| self.manifests.legacy_services)?;
        let text = name.to_string();
        let sets = self.backends.by("service", text.as_str()).map(|set| &**set);
        let mut exported = global_service(service, sets, &self.own.name, self.own.id)?;
        add_topology(&mut exported, self.slices(name).map(|slice| &**slice));
        Some(pair(wire::service::key(&self.own.name, name), wire::service::encode(&exported)))
    }

    fn object(&self, object: &MeshObject) -> Vec<Pair> {
        match &object.data {
            MeshData::Identity(number, labels) => {
                vec![pair(wire::identity::id_key(*number), wire::identity::encode(labels))]
            }
            MeshData::Ips(ips) => ips.iter().map(|ip| pair(wire::ip::key(ip.prefix), wire::ip::encode(ip))).collect(),
            MeshData::Slice(slice) => self.slice(slice).into_iter().collect(),
            MeshData::ServiceExport(wish) => self.service_export(object, wish).into_iter().collect(),
        }
    }

    fn slice(&self, slice: &EndpointSlice) -> Option<Pair> {
        self.shared(&slice.service()?)?;
        let exported = EndpointSlice { cluster: self.own.name.clone(), cluster_id: self.own.id, ..slice.clone() };
        let key = wire::endpoint_slice::key(&self.own.name, &slice.name);
        Some(pair(key, wire::endpoint_slice::encode(&exported)))
    }

    fn service_export(&self, object: &MeshObject, wish: &ServiceExportSpec) -> Option<Pair> {
        let name = ServiceName::try_new(&object.namespace, &object.name).ok()?;
        let service = &self.services.get(&name).filter(|_| self.manifests.service_exports)?.service;
        let export = reflector::service_export(&self.own.name, service, wish)?;
        let key = wire::service_export::key(&self.own.name, &name);
        Some(pair(key, wire::service_export::encode(&export)))
    }
}

fn pair(key: String, value: Vec<u8>) -> Pair {
    (key.into(), value.into())
}
