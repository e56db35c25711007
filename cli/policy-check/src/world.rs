//! The clusters that some documents describe.

mod judge;
mod pods;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use k8s::{Document, Object, Objects, ParseOptions, Policies, Verdict};
use model::{
    Aggregates, ClusterId, ClusterIdLayout, ClusterName, IpFamily, Labels, Node, NumericIdentity, ServiceName,
};
use policy::explain::Party;
use policy::{EnablePolicy, HttpRules, Options};
use tables::PolicyRule;

use crate::End;
use crate::agent::{Agent, Inputs};

pub use judge::Judgement;
pub use pods::Pod;

/// The annotation of an object of another cluster.
pub(crate) const CLUSTER: &str = "causeway.io/cluster";
const LAYOUT: ClusterIdLayout = ClusterIdLayout::Max255;

/// The options of the agents. The defaults are Cilium's.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The cluster of objects that name none. It has the id 1.
    pub cluster: ClusterName,
    pub default_local_cluster: bool,
    pub enable: EnablePolicy,
    pub host_firewall: bool,
    pub http: HttpRules,
}

pub struct World {
    settings: Settings,
    clusters: BTreeMap<ClusterName, Cluster>,
    pods: Vec<Pod>,
    nodes: Vec<Arc<Node>>,
    agents: BTreeMap<(ClusterName, Option<String>), Agent>,
    /// The addresses that were made up for host names, by name and family.
    names: BTreeMap<(String, IpFamily), IpAddr>,
}

struct Cluster {
    id: ClusterId,
    objects: Objects,
    rules: Vec<PolicyRule>,
}

// === impl Settings ===

impl Default for Settings {
    fn default() -> Self {
        Self {
            cluster: ClusterName::try_new(ClusterName::DEFAULT).expect("the default is a name"),
            default_local_cluster: true,
            enable: EnablePolicy::Default,
            host_firewall: false,
            http: HttpRules::Proxied,
        }
    }
}

// === impl World ===

impl World {
    /// Reads the objects. Refused ones are left out, and of two with the same name the later one counts.
    ///
    /// # Errors
    /// If an object names no valid cluster, or there are more clusters or identities than numbers.
    pub fn new<'a>(documents: impl IntoIterator<Item = &'a Document>, settings: Settings) -> Result<Self, String> {
        let mut by_cluster = BTreeMap::from([(settings.cluster.clone(), Vec::new())]);
        for document in documents {
            let named =
                document.value["metadata"]["annotations"][CLUSTER].as_str().map(ClusterName::try_new).transpose();
            let named = named.map_err(|error| format!("{}:{}: {CLUSTER}: {error}", document.file, document.line))?;
            by_cluster.entry(named.unwrap_or_else(|| settings.cluster.clone())).or_default().push(document);
        }
        let (clusters, pods, nodes, agents, names) = Default::default();
        let mut world = Self { settings, clusters, pods, nodes, agents, names };
        let mut by_cluster: Vec<_> = by_cluster.into_iter().collect();
        by_cluster.sort_by_key(|(name, _)| *name != world.settings.cluster);
        for (name, documents) in by_cluster {
            world.add_cluster(&name, &documents)?;
        }
        Ok(world)
    }

    pub fn pods(&self) -> &[Pod] {
        &self.pods
    }

    pub(crate) fn cluster_names(&self) -> BTreeSet<String> {
        self.clusters.keys().map(ToString::to_string).collect()
    }

    /// Takes pods by the labels of their identities, in place of those of the documents.
    pub(crate) fn replace_pods(&mut self, pods: &BTreeMap<Labels, End>) -> Result<(), String> {
        let (mut numbers, mut all) = (BTreeMap::new(), Vec::new());
        for (labels, end) in pods {
            let End::Pod { cluster: Some(cluster), namespace, name } = end.clone() else { continue };
            let cluster = ClusterName::try_new(&cluster).map_err(|error| format!("{end}: {error}"))?;
            if !self.clusters.contains_key(&cluster) {
                self.add_cluster(&cluster, &[])?;
            }
            let id = self.clusters[&cluster].id;
            let number = numbers.entry(id).or_insert_with(|| LAYOUT.allocation_range(id)).next();
            let identity =
                NumericIdentity::new(number.ok_or_else(|| format!("{end}: its cluster has no identity left"))?);
            let party = Party::new(identity, labels.clone());
            all.push(Pod { cluster, namespace, name, node: None, is_on_host: false, addresses: Vec::new(), party });
        }
        self.pods = all;
        self.agents.clear();
        Ok(())
    }

    /// The agent of a node, or of one that no Node object describes.
    ///
    /// # Panics
    /// If no object is of this cluster.
    pub fn agent(&mut self, cluster: &ClusterName, node: Option<&str>) -> &mut Agent {
        let Cluster { id, objects, rules } = &self.clusters[cluster];
        self.agents.entry((cluster.clone(), node.map(str::to_owned))).or_insert_with(|| {
            let Settings { enable, http, .. } = self.settings;
            Agent::new(Inputs {
                options: Options { enable, http, ..Options::new(cluster.as_str(), Aggregates::new(LAYOUT, *id)) },
                rules,
                pods: &self.pods,
                own: self.nodes.iter().find(|one| one.cluster == *cluster && Some(one.name.as_str()) == node),
                nodes: &self.nodes,
                api_servers: api_servers(objects),
            })
        })
    }

    fn add_cluster(&mut self, name: &ClusterName, documents: &[&Document]) -> Result<(), String> {
        let id = ClusterId::try_new(self.clusters.len() as u32 + 1).and_then(|id| LAYOUT.check(id).map(|()| id));
        let id = id.map_err(|error| error.to_string())?;
        let default_local_cluster = self.settings.default_local_cluster;
        let options = ParseOptions { default_local_cluster, ..ParseOptions::new(name.as_str()) };
        let mut objects = Objects::new();
        for document in documents {
            if let (Some(key), Verdict::Taken(object, _)) = k8s::parse(document, &options) {
                objects.insert(key, Arc::from(object));
            }
        }
        let (mut rules, mut nodes) = (Vec::new(), BTreeMap::new());
        let policies = Policies::of(&objects, &options);
        for (key, object) in &objects {
            match &**policies.get(key).unwrap_or(object) {
                Object::Policy(all) => {
                    let row = |(index, rule)| PolicyRule { rule: Arc::clone(rule), index };
                    rules.extend(all.iter().enumerate().map(row));
                }
                Object::Node(object) => {
                    let new = || Node::new(object.name.clone(), name.clone(), id);
                    let node = nodes.entry(object.name.clone()).or_insert_with(new);
                    node.addresses.extend(&object.addresses);
                    node.labels.extend(object.labels.clone());
                }
                _ => {}
            }
        }
        self.nodes.extend(nodes.into_values().map(Arc::new));
        self.clusters.insert(name.clone(), Cluster { id, objects, rules });
        // A namespace has the same labels in another cluster, unless an object of that cluster says otherwise.
        let namespaces = [&self.clusters[name].objects, &self.clusters[&self.settings.cluster].objects];
        self.pods.extend(pods::read(documents, name, LAYOUT.allocation_range(id), namespaces)?);
        Ok(())
    }
}

fn api_servers(objects: &Objects) -> BTreeSet<IpAddr> {
    let backends = objects.values().flat_map(|object| match &**object {
        Object::Slice(set, _) if set.service == ServiceName::api_server() => &set.backends[..],
        _ => &[],
    });
    backends.map(|backend| backend.addr.ip).collect()
}
