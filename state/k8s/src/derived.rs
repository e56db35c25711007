//! Derived Services of the Multi-Cluster Services API. Each ServiceImport and ServiceExport has one, under a name that
//! all clusters compute from the name of the import. It is global: all clusters that export it contribute backends.
//!
//! In Kubernetes the operator creates these Services, and the API server assigns their addresses. Those of this file are
//! not objects: they serve ServiceImports that a person has written, and clients use their `spec.ips`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use data_encoding::BASE32HEX_NOPAD;
use model::{EndpointSlice, Prefers, Service, ServiceName, ServicePort, Sharing};
use sha2::{Digest, Sha256};
use tables::{BackendSet, MeshData, MeshObject, ServiceExportSpec};

use crate::source::Change;
use crate::{Object, ObjectKey};

/// Label of a derived Service: the name of its import.
const IMPORT_LABEL: &str = "multicluster.kubernetes.io/service-name";

/// Number of hash characters in a name.
const HASH_LEN: usize = 10;

/// The derived Services, updated by name.
#[derive(Default)]
pub(crate) struct Derived {
    /// EndpointSlices by Service.
    slices: BTreeMap<ServiceName, BTreeSet<ObjectKey>>,
    /// The derived objects, and their keys by the name of the import or export.
    objects: BTreeMap<ObjectKey, Arc<Object>>,
    keys: BTreeMap<ServiceName, BTreeSet<ObjectKey>>,
}

// === impl Derived ===

impl Derived {
    /// Records a change. Returns the names whose derived Services may have changed.
    pub(crate) fn note(&mut self, key: &ObjectKey, change: &Change) -> Vec<ServiceName> {
        let of_slice = |object: &Option<Arc<Object>>| match object.as_deref() {
            Some(Object::Slice(set, _)) => Some(set.service.clone()),
            _ => None,
        };
        if key.kind != "EndpointSlice" {
            let named = ["Service", "ServiceImport", "ServiceExport"].contains(&key.kind);
            return ServiceName::try_new(&key.namespace, &key.name).ok().filter(|_| named).into_iter().collect();
        }
        let (before, now) = (of_slice(&change.before), of_slice(&change.now));
        if let Some(slices) = before.as_ref().and_then(|service| self.slices.get_mut(service)) {
            slices.remove(key);
        }
        if let Some(service) = &now {
            self.slices.entry(service.clone()).or_default().insert(key.clone());
        }
        let import = |object: &Arc<Object>| match &**object {
            Object::Slice(_, MeshObject { data: MeshData::Slice(slice), .. }) => {
                ServiceName::try_new(&key.namespace, slice.labels.get(IMPORT_LABEL)?).ok()
            }
            _ => None,
        };
        before.into_iter().chain(now).chain(change.before.iter().chain(&change.now).filter_map(import)).collect()
    }

    /// The derived object with this key.
    pub(crate) fn get(&self, key: &ObjectKey) -> Option<&Arc<Object>> {
        self.objects.get(key)
    }

    /// Recomputes the Services of some names. Returns the earlier version of each object that may have changed.
    pub(crate) fn handle(
        &mut self,
        mut names: Vec<ServiceName>,
        objects: &BTreeMap<ObjectKey, Arc<Object>>,
    ) -> Vec<(ObjectKey, Option<Arc<Object>>)> {
        names.sort();
        names.dedup();
        let mut before = Vec::new();
        for name in names {
            for key in self.keys.remove(&name).into_iter().flatten() {
                let object = self.objects.remove(&key);
                before.push((key, object));
            }
            let now = self.one(&name, objects);
            before.extend(now.keys().map(|key| (key.clone(), None)));
            if !now.is_empty() {
                self.keys.insert(name, now.keys().cloned().collect());
                self.objects.extend(now);
            }
        }
        before
    }

    fn one(&self, name: &ServiceName, objects: &BTreeMap<ObjectKey, Arc<Object>>) -> BTreeMap<ObjectKey, Arc<Object>> {
        let object = |kind| objects.get(&ObjectKey::of(kind, name)).map(|object| &**object);
        let service = match object("Service") {
            Some(Object::Service(service)) if !service.traits.is_external_name => Some(service),
            _ => None,
        };
        let import = match object("ServiceImport") {
            Some(Object::Import(import)) => Some(&**import),
            _ => None,
        };
        let export = match object("ServiceExport") {
            Some(Object::Mesh(MeshObject { data: MeshData::ServiceExport(spec), .. })) => {
                service.map(|service| (spec, service))
            }
            _ => None,
        };
        let mut made = BTreeMap::new();
        let Some(derived) = derived_name(name) else { return made };
        if let Some(service) = derive(name, derived.clone(), import, export) {
            made.insert(ObjectKey::of("Service", &derived), Arc::new(Object::Service(Arc::new(service))));
        }
        // The operator's copies lack the ports that conflict with those of other clusters.
        let has_copies = self.slices.get(&derived).is_some_and(|slices| !slices.is_empty());
        if export.is_some() && !has_copies {
            let slices = self.slices.get(name).into_iter().flatten().filter_map(|key| objects.get(key));
            made.extend(slices.filter_map(|slice| slice_of(name, &derived, slice)));
        }
        made
    }
}

/// Computed as in `sigs.k8s.io/mcs-api`, because all clusters must use the same name.
pub fn derived_name(import: &ServiceName) -> Option<ServiceName> {
    ServiceName::try_new(import.namespace(), &format!("derived-{}", short_hash(&import.to_string()))).ok()
}

/// Ten letters and digits that stand for a text in the name or a label of an object.
pub fn short_hash(text: &str) -> String {
    BASE32HEX_NOPAD.encode(&Sha256::digest(text))[..HASH_LEN].to_lowercase()
}

/// Builds the Service from the import, with the backends of this cluster. Without an import it is only exported to
/// other clusters.
fn derive(
    import_name: &ServiceName,
    name: ServiceName,
    import: Option<&Service>,
    export: Option<(&ServiceExportSpec, &Arc<Service>)>,
) -> Option<Service> {
    let mut service = match (import, export) {
        (Some(import), _) => import.clone(),
        (None, Some((spec, service))) => {
            let (sharing, _) = Sharing::from_annotations(&spec.annotations);
            let prefers = Prefers::new(&service.traits.traffic_distribution, &spec.annotations);
            Service { cluster_ips: Vec::new(), labels: spec.labels.clone(), sharing, prefers, ..(**service).clone() }
        }
        (None, None) => return None,
    };
    service.name = name;
    // Node ports and external addresses stay with the exported Service.
    service.traits.exposure = Default::default();
    service.labels.insert(IMPORT_LABEL.to_owned(), import_name.name().to_owned());
    service.sharing.global = true;
    service.sharing.shared = export.is_some();
    if let Some((_, behind)) = export {
        service.selector = behind.selector.clone();
        for port in &mut service.ports {
            let same = |ours: &&ServicePort| (ours.port, ours.proto) == (port.port, port.proto);
            if let Some(ours) = behind.ports.iter().find(same) {
                port.target = ours.target.clone();
            }
        }
    }
    Some(service)
}

/// Copies an EndpointSlice of the exported Service for the derived one.
fn slice_of(exported: &ServiceName, derived: &ServiceName, object: &Object) -> Option<(ObjectKey, Arc<Object>)> {
    let Object::Slice(set, whole) = object else { return None };
    let MeshData::Slice(slice) = &whole.data else { return None };
    if set.service != *exported {
        return None;
    }
    let name = ServiceName::try_new(&whole.namespace, &format!("{}-{}", derived.name(), whole.name)).ok()?;
    let mut slice = EndpointSlice { name: name.clone(), ..(**slice).clone() };
    slice.labels.insert(model::SERVICE_NAME.to_owned(), derived.name().to_owned());
    let set = BackendSet { service: derived.clone(), ..set.clone() };
    let whole = MeshObject { name: name.name().into(), data: MeshData::Slice(Arc::new(slice)), ..whole.clone() };
    Some((ObjectKey::of("EndpointSlice", &name), Arc::new(Object::Slice(set, whole))))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVICE: &str = "
apiVersion: v1
kind: Service
metadata: {name: cart, namespace: shop}
spec: {clusterIP: 10.96.0.1, selector: {app: cart}, ports: [{name: http, port: 80, targetPort: 8080}]}
";
    const SLICE: &str = "
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: cart-1, namespace: shop, labels: {kubernetes.io/service-name: cart}}
addressType: IPv4
endpoints: [{addresses: [10.0.0.1]}]
ports: [{name: http, port: 8080, protocol: TCP}]
";
    const EXPORT: &str = "
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata: {name: cart, namespace: shop, creationTimestamp: 2026-01-01T00:00:00Z}
spec: {exportedAnnotations: {service.cilium.io/affinity: local}}
";
    const IMPORT: &str = "
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceImport
metadata: {name: cart, namespace: shop}
spec: {type: ClusterSetIP, ips: [10.97.0.1], ports: [{name: http, port: 80, protocol: TCP}]}
";
    /// Cilium's operator gives it the same name.
    const DERIVED: &str = "shop/derived-bsqa4s8pq5";

    /// The derived Service and the number of its slices, when objects come one by one.
    fn made(texts: &[&str]) -> Option<(Service, usize)> {
        let (mut derived, mut objects) = (Derived::default(), BTreeMap::new());
        for text in texts {
            let reading = crate::read(&"a.yaml".into(), &crate::Text { text: (*text).to_owned(), is_whole: true });
            let (Some(key), crate::Verdict::Taken(object, _)) =
                crate::parse(&reading.documents[0], &crate::ParseOptions::test())
            else {
                panic!("{text}");
            };
            let now = Arc::new(*object);
            objects.insert(key.clone(), Arc::clone(&now));
            let names = derived.note(&key, &Change { before: None, now: Some(now) });
            derived.handle(names, &objects);
        }
        let of_slice =
            |object: &Arc<Object>| matches!(&**object, Object::Slice(set, _) if set.service.to_string() == DERIVED);
        let slices = derived.objects.values().filter(|object| of_slice(object)).count();
        match &**derived.get(&ObjectKey::of("Service", &DERIVED.parse().unwrap()))? {
            Object::Service(service) => Some((Service::clone(service), slices)),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn who_exports_offers_backends_and_who_imports_has_an_address() {
        let (exported, slices) = made(&[SERVICE, SLICE, EXPORT]).unwrap();
        assert!(exported.cluster_ips.is_empty() && slices == 1, "{exported:?}");
        assert_eq!(exported.sharing, Sharing { global: true, shared: true, affinity: model::Affinity::Local });

        let (imported, slices) = made(&[IMPORT]).unwrap();
        assert_eq!((imported.cluster_ips.len(), slices), (1, 0));
        assert!(imported.sharing.global && !imported.sharing.shared && imported.selector.is_empty());

        let (both, _) = made(&[SERVICE, EXPORT, IMPORT]).unwrap();
        assert!(both.sharing.shared && both.cluster_ips == imported.cluster_ips);
        assert_eq!(both.ports[0].target, model::TargetPort::Number(8080), "as our pods listen");
        assert_eq!(both.labels[IMPORT_LABEL], "cart");
    }

    #[test]
    fn an_export_without_a_service_offers_nothing() {
        assert!(made(&[EXPORT]).is_none());
        assert!(made(&[SERVICE]).is_none());
        assert_eq!(made(&[EXPORT, SLICE, SERVICE]).map(|(_, slices)| slices), Some(1), "in any order");
    }
}
