//! The objects in force, and their rows in the tables.
//!
//! A change writes only the rows of the changed objects.

use std::collections::BTreeSet;
use std::sync::Arc;

use statedb::{Row, Writer};
use tables::{
    Alarm, BackendSet, IpPool, MeshObject, Namespace, NodeObject, Pod, PolicyRule, RefusedPolicy, RoutingObject,
    ServiceRow, TrafficObject,
};

use crate::derived::Derived;
use crate::generated::Generated;
use crate::source::{Change, ObjectEvent};
use crate::write::Write;
use crate::{Object, ObjectKey, Objects, ParseOptions, Policies, references};

/// The tables for the objects.
#[derive(Clone)]
pub struct Tables {
    /// Nodes.
    pub nodes: Writer<NodeObject>,
    /// Pods.
    pub pods: Writer<Pod>,
    /// Namespaces.
    pub namespaces: Writer<Namespace>,
    /// Pools of pod addresses.
    pub ip_pools: Writer<IpPool>,
    /// Pools for load balancers, and policies for announcements and egress gateways.
    pub traffic_objects: Writer<TrafficObject>,
    /// CiliumEnvoyConfigs, Ingresses and their class.
    pub routing_objects: Writer<RoutingObject>,
    /// Services.
    pub services: Writer<ServiceRow>,
    /// Backends by EndpointSlice.
    pub backends: Writer<BackendSet>,
    /// Policy rules.
    pub rules: Writer<PolicyRule>,
    /// Policies that are not in force.
    pub refused_policies: Writer<RefusedPolicy>,
    /// Objects that are only exported to other clusters.
    pub mesh_objects: Writer<MeshObject>,
    /// Alarms about refused objects.
    pub alarms: Writer<Alarm>,
    /// Status and Events for the objects of an API server; `None` if this process writes none.
    pub verdicts: Option<Writer<Write>>,
}

/// The current objects of a source.
pub(crate) struct Current {
    options: ParseOptions,
    objects: Objects,
    policies: Policies,
    /// Derived Services of the Multi-Cluster Services API, if enabled.
    derived: Option<Derived>,
    /// The objects for Ingresses, unless an operator writes them.
    generated: Option<Generated>,
}

/// The rows of some objects.
#[derive(Default)]
struct Rows {
    namespaces: Vec<Namespace>,
    nodes: Vec<NodeObject>,
    ip_pools: Vec<IpPool>,
    traffic_objects: Vec<TrafficObject>,
    routing_objects: Vec<RoutingObject>,
    rules: Vec<PolicyRule>,
    pods: Vec<Pod>,
    services: Vec<ServiceRow>,
    mesh_objects: Vec<MeshObject>,
    backends: Vec<BackendSet>,
}

// === impl Current ===

impl Current {
    pub(crate) fn new(options: ParseOptions) -> Self {
        let derived = options.derive_services.then(Derived::default);
        Self {
            options,
            objects: Objects::new(),
            policies: Policies::default(),
            derived,
            generated: Some(Generated::default()),
        }
    }

    /// The objects come from an API server, to which the operator writes those for Ingresses.
    pub(crate) fn generate_nothing(&mut self) {
        self.generated = None;
    }

    /// Brings the tables up to date.
    pub(crate) fn handle(&mut self, events: Vec<ObjectEvent>, tables: &Tables) {
        // Each object that may have changed, in the order of the events, with its version before all of them.
        let (mut touched, mut seen) = (Vec::new(), BTreeSet::new());
        let (mut names, mut unresolved) = (Vec::new(), BTreeSet::new());
        for event in events {
            let (key, now) = match event {
                ObjectEvent::Upsert(key, object) => (key, Some(object)),
                ObjectEvent::Delete(key) => (key, None),
                ObjectEvent::Synced => continue,
            };
            if seen.insert(key.clone()) {
                touched.push((key.clone(), self.get(&key).cloned()));
            }
            let before = match &now {
                Some(object) => self.objects.insert(key.clone(), Arc::clone(object)),
                None => self.objects.remove(&key),
            };
            for object in before.iter().chain(&now).filter(|_| before != now) {
                unresolved.extend(matches!(**object, Object::Policy(_)).then(|| key.clone()));
                unresolved.extend(references::users(&key, object, &self.objects, self.policies.referring()));
            }
            if let Some(derived) = self.derived.as_mut().filter(|_| before != now) {
                names.extend(derived.note(&key, &Change { before, now }));
            }
        }
        if let Some(derived) = &mut self.derived {
            for (key, before) in derived.handle(names, &self.objects) {
                if seen.insert(key.clone()) {
                    let before = self.objects.get(&key).cloned().or(before);
                    touched.push((key, before));
                }
            }
        }
        if let Some((generated, options)) = self.generated.as_mut().zip(self.options.gateway.as_ref())
            && touched.iter().any(|(key, _)| Generated::depends_on(key, options))
        {
            for (key, before) in generated.update(&self.objects, self.derived.as_ref(), &self.options, &tables.alarms) {
                if seen.insert(key.clone()) {
                    let before = self.objects.get(&key).cloned().or(before);
                    touched.push((key, before));
                }
            }
        }
        for (key, before) in self.policies.update(unresolved, &self.objects, &self.options) {
            if seen.insert(key.clone()) {
                let before = before.or_else(|| self.objects.get(&key).cloned());
                touched.push((key, before));
            }
        }
        let change = |(key, before): (ObjectKey, Option<Arc<Object>>)| Change { before, now: self.get(&key).cloned() };
        let changes: Vec<Change> =
            touched.into_iter().map(change).filter(|change| change.before != change.now).collect();
        if !changes.is_empty() {
            write(&changes, tables);
        }
    }

    /// The object in force. A written one has precedence over a derived one, because it has an address.
    fn get(&self, key: &ObjectKey) -> Option<&Arc<Object>> {
        let made = || self.derived.as_ref().and_then(|it| it.get(key)).or_else(|| self.generated.as_ref()?.get(key));
        self.policies.get(key).or_else(|| self.objects.get(key)).or_else(made)
    }
}

fn write(changes: &[Change], tables: &Tables) {
    let (mut before, mut now) = (Rows::default(), Rows::default());
    for change in changes {
        change.before.iter().for_each(|object| before.add(object));
        change.now.iter().for_each(|object| now.add(object));
    }
    // Namespaces before pods, because pods get labels from their namespace.
    replace(&tables.namespaces, &before.namespaces, now.namespaces);
    replace(&tables.nodes, &before.nodes, now.nodes);
    replace(&tables.ip_pools, &before.ip_pools, now.ip_pools);
    replace(&tables.traffic_objects, &before.traffic_objects, now.traffic_objects);
    replace(&tables.rules, &before.rules, now.rules);
    replace(&tables.pods, &before.pods, now.pods);
    replace(&tables.services, &before.services, now.services);
    replace(&tables.mesh_objects, &before.mesh_objects, now.mesh_objects);
    replace(&tables.backends, &before.backends, now.backends);
    replace(&tables.routing_objects, &before.routing_objects, now.routing_objects);
}

/// Replaces rows in one transaction.
fn replace<R: Row>(table: &Writer<R>, before: &[R], now: Vec<R>) {
    if before.is_empty() && now.is_empty() {
        return;
    }
    let keys: BTreeSet<R::Key> = now.iter().map(Row::key).collect();
    table.write(|txn| {
        for key in before.iter().map(Row::key).filter(|key| !keys.contains(key)) {
            txn.delete(&key);
        }
        for row in now {
            txn.upsert(row);
        }
    });
}

// === impl Rows ===

impl Rows {
    fn add(&mut self, object: &Object) {
        match object {
            Object::Namespace(namespace) => self.namespaces.push(namespace.clone()),
            Object::Node(node) => self.nodes.push(node.clone()),
            Object::IpPool(pool) => self.ip_pools.push(pool.clone()),
            Object::Traffic(object) => self.traffic_objects.push(object.clone()),
            Object::Routing(object) => self.routing_objects.push(object.clone()),
            Object::Pod(pod) => self.pods.push(pod.clone()),
            Object::Service(service) => self.services.push(ServiceRow { service: Arc::clone(service) }),
            // Its derived Service is among them.
            Object::Import(_) => {}
            // What it asks for is among the generated objects.
            Object::Gateway(_) => {}
            // Its ranges are in the rules that refer to it.
            Object::CidrGroup(_) => {}
            Object::Slice(set, whole) => {
                self.backends.push(set.clone());
                self.mesh_objects.push(whole.clone());
            }
            Object::Mesh(object) => self.mesh_objects.push(object.clone()),
            Object::Policy(rules) => {
                let row = |(index, rule)| PolicyRule { rule: Arc::clone(rule), index };
                self.rules.extend(rules.iter().enumerate().map(row));
            }
        }
    }
}
