//! Finds the backends of services without EndpointSlices: addresses whose identity matches the selector.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use model::{
    Backend, BackendState, ClusterId, IpEntry, L3n4Addr, Labels, NamedPorts, NumericIdentity, Place, Prefix, Service,
    ServiceName, TargetPort,
};
use tables::{BackendSet, BackendSource};

/// A Service gets no further pods once it has more backends than this, which is more than a node holds of both address
/// families together. So no node serves it, and the rest would only take memory.
const MAX_BACKENDS: usize = 2 << 16;

/// To find the rarest label of a selector, its uses are counted up to this number.
const COMMON: usize = 32;

/// The addresses of this cluster and the services whose selectors match them. Each side finds the other by a label, so the
/// cost of a change does not grow with the cluster.
#[derive(Default)]
pub struct SelectorBackends {
    /// Each with the one label by which it is found.
    services: BTreeMap<ServiceName, (Arc<Service>, LabelHash)>,
    services_by_label: BTreeMap<LabelHash, BTreeSet<ServiceName>>,
    addresses: BTreeMap<Prefix, NumericIdentity>,
    /// By identity and namespace.
    groups: BTreeMap<(NumericIdentity, Arc<str>), Group>,
    /// Each group is found by every one of its labels.
    groups_by_label: BTreeSet<(LabelHash, NumericIdentity)>,
    dirty: BTreeSet<ServiceName>,
}

/// Of a namespace, a key and a value. Whatever is found by it is checked against the selector.
type LabelHash = u64;

/// The pods of one namespace that have the same identity.
struct Group {
    labels: Labels,
    pods: BTreeMap<Prefix, NamedPorts>,
}

// === impl SelectorBackends ===

impl SelectorBackends {
    /// Adds or changes a service without EndpointSlices, or removes it (`None`). Services without a selector are
    /// ignored.
    pub fn handle_service(&mut self, name: ServiceName, service: Option<Arc<Service>>) {
        if let Some((_, label)) = self.services.remove(&name)
            && let Some(names) = self.services_by_label.get_mut(&label)
        {
            names.remove(&name);
            if names.is_empty() {
                self.services_by_label.remove(&label);
            }
        }
        let users = |label: &LabelHash| self.services_by_label.get(label).map_or(0, BTreeSet::len);
        if let Some(service) = service
            && let Some(label) = hashes_of_selector(&service).min_by_key(users)
        {
            self.services_by_label.entry(label).or_default().insert(name.clone());
            self.services.insert(name.clone(), (service, label));
        }
        self.dirty.insert(name);
    }

    /// Adds or changes an address of this cluster with the labels of its identity, or removes it (`None`).
    pub fn handle_address(&mut self, prefix: Prefix, now: Option<(IpEntry, Labels)>) {
        self.remove_address(prefix);
        let Some((entry, labels)) = now.filter(|_| prefix.is_host()) else { return };
        let Some(namespace) = entry.texts.namespace() else { return };
        let key = (entry.identity, Arc::from(namespace));
        if self.groups.get(&key).is_none_or(|group| group.labels != labels) {
            let pods = self.remove_group(&key);
            self.groups_by_label.extend(hashes_of_labels(namespace, &labels).map(|label| (label, entry.identity)));
            self.groups.insert(key.clone(), Group { labels: labels.clone(), pods });
        }
        self.mark_services(namespace, &labels);
        self.addresses.insert(prefix, entry.identity);
        self.groups.entry(key).and_modify(|group| drop(group.pods.insert(prefix, entry.named_ports)));
    }

    /// The labels that an address had, if it still has the same identity.
    pub fn labels(&self, entry: &IpEntry) -> Option<Labels> {
        let group = self.groups.get(&(entry.identity, entry.texts.namespace()?.into()))?;
        group.pods.contains_key(&entry.prefix).then(|| group.labels.clone())
    }

    /// Returns the sets of backends that changed since the last call; `None` for removed services.
    pub fn resolve(&mut self) -> Vec<(ServiceName, Option<BackendSet>)> {
        let dirty = std::mem::take(&mut self.dirty);
        dirty
            .into_iter()
            .map(|name| (name.clone(), self.services.get(&name).map(|(service, _)| self.set(service))))
            .collect()
    }

    fn remove_address(&mut self, prefix: Prefix) {
        let Some(identity) = self.addresses.remove(&prefix) else { return };
        let groups = self.groups.range_mut((identity, Arc::default())..);
        let left = |(key, group): (&(_, Arc<str>), &mut Group)| {
            group.pods.remove(&prefix).map(|_| (key.clone(), group.labels.clone(), group.pods.is_empty()))
        };
        let Some((key, labels, is_empty)) = groups.take_while(|((id, _), _)| *id == identity).find_map(left) else {
            return;
        };
        match is_empty {
            true => drop(self.remove_group(&key)),
            false => self.mark_services(&key.1, &labels),
        }
    }

    /// Returns its pods.
    fn remove_group(
        &mut self,
        key @ (identity, namespace): &(NumericIdentity, Arc<str>),
    ) -> BTreeMap<Prefix, NamedPorts> {
        let Some(group) = self.groups.remove(key) else { return BTreeMap::new() };
        for label in hashes_of_labels(namespace, &group.labels) {
            self.groups_by_label.remove(&(label, *identity));
        }
        self.mark_services(namespace, &group.labels);
        group.pods
    }

    /// Marks the services that select pods with these labels.
    fn mark_services(&mut self, namespace: &str, labels: &Labels) {
        if self.services.is_empty() {
            return;
        }
        let names =
            hashes_of_labels(namespace, labels).filter_map(|label| self.services_by_label.get(&label)).flatten();
        self.dirty.extend(names.filter(|name| selects(&self.services[*name].0, labels)).cloned());
    }

    /// The groups that a service selects.
    fn selected<'a>(&'a self, service: &'a Service) -> impl Iterator<Item = &'a Group> {
        let with =
            |label| self.groups_by_label.range((label, NumericIdentity::new(0))..).take_while(move |it| it.0 == label);
        let rarest = hashes_of_selector(service).min_by_key(|label| with(*label).take(COMMON).count());
        let namespace = Arc::<str>::from(service.name.namespace());
        let group = move |(_, identity): &(_, NumericIdentity)| self.groups.get(&(*identity, Arc::clone(&namespace)));
        rarest.into_iter().flat_map(with).filter_map(group).filter(|group| selects(service, &group.labels))
    }

    fn set(&self, service: &Service) -> BackendSet {
        let (mut backends, place) = (BTreeMap::new(), Arc::<Place>::default());
        for (prefix, named_ports) in self.selected(service).flat_map(|group| &group.pods) {
            if backends.len() > MAX_BACKENDS {
                break;
            }
            for port in &service.ports {
                let number = match &port.target {
                    TargetPort::Number(number) => Some(*number),
                    TargetPort::Name(name) => {
                        named_ports.iter().find(|named| *named.name == **name).map(|named| named.port)
                    }
                };
                // The pod has no port with this name. Kubernetes also omits such a pod from the slice.
                let Some(number) = number else { continue };
                let addr = L3n4Addr::new(prefix.addr(), number, port.proto);
                let name = Some(port.name.clone()).filter(|name| !name.is_empty());
                let backend = backends.entry(addr).or_insert_with(|| Backend {
                    addr,
                    port_names: Vec::new(),
                    state: BackendState::Active,
                    place: Arc::clone(&place),
                    cluster_id: ClusterId::NONE,
                    source: model::Source::Kvstore,
                });
                backend.port_names.extend(name);
            }
        }
        let backends = backends.into_values().collect();
        BackendSet { service: service.name.clone(), source: BackendSource::Selector, backends }
    }
}

fn hashes_of_selector(service: &Service) -> impl Iterator<Item = LabelHash> {
    service.selector.iter().map(|(key, value)| hash(service.name.namespace(), key, value))
}

fn hashes_of_labels<'a>(namespace: &'a str, labels: &'a Labels) -> impl Iterator<Item = LabelHash> + 'a {
    labels.iter().map(move |label| hash(namespace, label.key(), label.value()))
}

fn hash(namespace: &str, key: &str, value: &str) -> LabelHash {
    let mut hasher = DefaultHasher::new();
    (namespace, key, value).hash(&mut hasher);
    hasher.finish()
}

fn selects(service: &Service, labels: &Labels) -> bool {
    let has = |(key, value): (&String, &String)| labels.value(Some("k8s"), key) == Some(value.as_str());
    service.selector.iter().all(has)
}

#[cfg(test)]
pub(crate) mod tests {
    use model::{IpNames, NamedPort, NumericIdentity, Protocol, ServicePort, Sharing};

    use super::*;

    pub(crate) fn service(target: TargetPort) -> Arc<Service> {
        let port = ServicePort { name: "web".into(), port: 80, proto: Protocol::Tcp, target, app_protocol: None };
        Arc::new(Service {
            name: ServiceName::try_new("shop", "cart").unwrap(),
            cluster_ips: Vec::new(),
            ports: vec![port],
            selector: [("app".to_owned(), "cart".to_owned())].into(),
            labels: Default::default(),
            headless: false,
            sharing: Sharing::default(),
            prefers: Default::default(),
            traits: Default::default(),
        })
    }

    pub(crate) fn address(namespace: &str, app: &str) -> Option<(IpEntry, Labels)> {
        let mut entry = IpEntry::new("10.0.0.1".parse().unwrap(), NumericIdentity::new(1000));
        entry.texts = IpNames { namespace, ..IpNames::default() }.into();
        entry.named_ports = vec![NamedPort { name: "http".into(), port: 8080, proto: Protocol::Tcp }].into();
        Some((entry, format!("k8s:app={app}").split(',').map(|label| label.parse().unwrap()).collect()))
    }

    fn show(sets: Vec<(ServiceName, Option<BackendSet>)>) -> String {
        let line = |(name, set): (ServiceName, Option<BackendSet>)| match set {
            Some(set) => {
                let backends = set.backends.iter().map(|backend| backend.addr.to_string()).collect::<Vec<_>>();
                format!("{name}: {}", backends.join(" "))
            }
            None => format!("{name} gone"),
        };
        sets.into_iter().map(line).collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn backends_follow_addresses_labels_and_services() {
        let prefix: Prefix = "10.0.0.1".parse().unwrap();
        let name = ServiceName::try_new("shop", "cart").unwrap();
        let mut core = SelectorBackends::default();
        core.handle_address(prefix, address("shop", "cart"));
        assert_eq!(show(core.resolve()), "");
        core.handle_service(name.clone(), Some(service(TargetPort::Number(8080))));
        assert_eq!(show(core.resolve()), "shop/cart: 10.0.0.1:8080/TCP");
        core.handle_address("10.0.0.2".parse().unwrap(), address("other", "cart"));
        assert_eq!(show(core.resolve()), "", "another namespace is not looked at");
        core.handle_address(prefix, address("shop", "batch"));
        assert_eq!(show(core.resolve()), "shop/cart: ");
        core.handle_address(prefix, address("shop", "cart"));
        core.handle_service(name.clone(), Some(service(TargetPort::Name("http".into()))));
        assert_eq!(show(core.resolve()), "shop/cart: 10.0.0.1:8080/TCP");
        core.handle_service(name.clone(), Some(service(TargetPort::Name("nope".into()))));
        assert_eq!(show(core.resolve()), "shop/cart: ");
        core.handle_service(name, None);
        assert_eq!(show(core.resolve()), "shop/cart gone");
    }

    /// Every service and every pod has the label `part-of`, and all are in one namespace. Comparing each address with each
    /// service would take minutes.
    #[test]
    fn a_change_costs_the_same_among_thousands_of_services() {
        let mut core = SelectorBackends::default();
        let count = 5_000;
        for number in 0..count {
            let name = ServiceName::try_new("shop", &format!("s{number}")).unwrap();
            let selector = [("part-of".to_owned(), "shop".to_owned()), ("role".to_owned(), number.to_string())].into();
            let service = Service { name: name.clone(), selector, ..(*service(TargetPort::Number(80))).clone() };
            core.handle_service(name, Some(Arc::new(service)));
        }
        core.resolve();
        let prefix = |number: u32| Prefix::host(std::net::Ipv4Addr::from((10 << 24) + number).into());
        for number in 0..4 * count {
            let (entry, labels) = address("shop", &format!("x,k8s:part-of=shop,k8s:role={}", number % count)).unwrap();
            let entry = IpEntry { identity: NumericIdentity::new(1000 + number % count), ..entry };
            core.handle_address(prefix(number), Some((entry, labels)));
        }
        assert!(core.resolve().iter().all(|(_, set)| set.as_ref().unwrap().backends.len() == 4));
        assert!(core.services_by_label.values().all(|names| names.len() == 1));
        core.handle_address(prefix(7), None);
        assert_eq!(show(core.resolve()), "shop/s7: 10.0.19.143:80/TCP 10.0.39.23:80/TCP 10.0.58.159:80/TCP");
        (0..4 * count).for_each(|number| core.handle_address(prefix(number), None));
        assert!(core.addresses.is_empty() && core.groups.is_empty() && core.groups_by_label.is_empty());
    }
}
