//! The writes that bring the objects for BGP up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::SystemTime;

use k8s::write::object::{self, Condition};
use k8s::write::{self, Write};
use k8s::{NO_SUCH_SECRET, Observed};
use model::bgp::{self, CLUSTER_CONFIG, ClusterConfig, Instance, NODE_CONFIG, NODE_OVERRIDE, PEER_CONFIG, Spec};
use model::{Labels, SecretName};
use serde_json::{Value, json};
use statedb::Snapshot;
use tables::{Secret, TrafficObject};

use super::BgpOptions;

#[derive(Default)]
pub(super) struct Plan {
    pub(super) writes: Vec<Write>,
    pub(super) secrets: BTreeSet<SecretName>,
    pub(super) without_router_id: Vec<String>,
}

/// For each configuration that selects a node: who holds some of its nodes instead.
type Rivals<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

struct Known<'a> {
    valid: &'a Snapshot<TrafficObject>,
    there: &'a Snapshot<Observed>,
    configs: Vec<(&'a str, &'a ClusterConfig)>,
}

impl Plan {
    pub(super) fn new(
        options: &BgpOptions,
        valid: &Snapshot<TrafficObject>,
        there: &Snapshot<Observed>,
        secrets: &Snapshot<Secret>,
        now: SystemTime,
    ) -> Self {
        let all = || valid.iter().filter_map(|row| row.bgp());
        let configs = all()
            .filter_map(|(name, spec)| if let Spec::Cluster(it) = spec { Some((name, it)) } else { None })
            .collect();
        let (mut plan, known) = (Self::default(), Known { valid, there, configs });
        let rivals = plan.write_nodes(options, &known);
        for (name, spec) in all().filter(|_| options.enable_bgp_control_plane_status_report) {
            let (kind, conditions) = match spec {
                Spec::Cluster(config) => (CLUSTER_CONFIG, known.conditions(config, rivals.get(name))),
                Spec::Peer(config) => {
                    let secret = config
                        .secret
                        .as_ref()
                        .and_then(|name| SecretName::try_new(&options.bgp_secrets_namespace, name).ok());
                    let is_missing = |name: &&SecretName| {
                        secrets.get(name).is_some_and(|row| row.data == Err(NO_SUCH_SECRET.to_owned()))
                    };
                    let missing = secret.as_ref().filter(is_missing).map(|name| format!("there is no Secret {name}"));
                    plan.secrets.extend(secret);
                    (PEER_CONFIG, vec![condition("cilium.io/MissingAuthSecret", missing)])
                }
                _ => continue,
            };
            let observed = known.observed(kind, name);
            plan.writes.extend(
                observed.and_then(|it| object::update_status(it, object::with_conditions(it, &conditions, now))),
            );
        }
        plan
    }

    fn write_nodes<'a>(&mut self, options: &BgpOptions, known: &Known<'a>) -> Rivals<'a> {
        let of_kind = |kind: &'static str| known.there.range(move |(other, _)| (*other).cmp(kind));
        let (mut rivals, mut wanted) = (Rivals::new(), Vec::new());
        let mut unwanted: BTreeMap<&str, &Value> = of_kind(NODE_CONFIG).map(|row| (&*row.name, &row.object)).collect();
        for node in of_kind("Node") {
            let labels = serde_json::from_value(node.object["labels"].clone()).unwrap_or_default();
            let existing = unwanted.get(&*node.name).copied();
            let selecting =
                bgp::select(known.configs.iter().copied(), &Labels::of_object(&labels), existing.and_then(owner));
            // One that was written by hand stays, and so does that of a configuration which was made invalid.
            let kept = existing
                .filter(|it| known.is_kept(it))
                .map(|it| owner(it).unwrap_or("a CiliumBGPNodeConfig written by hand"));
            let Some(holder) = kept.or(selecting.first().map(|(name, _)| *name)) else { continue };
            unwanted.remove(&*node.name);
            for (name, _) in &selecting {
                rivals.entry(name).or_default().extend(Some(holder).filter(|holder| holder != name));
            }
            if let Some(((_, config), owner)) =
                selecting.first().filter(|_| kept.is_none()).zip(known.observed(CLUSTER_CONFIG, holder))
            {
                let overrides =
                    if let Some(Spec::Override(all)) = known.spec(NODE_OVERRIDE, &node.name) { &all[..] } else { &[] };
                let instances: Vec<_> = config.instances.iter().map(|it| it.with_overrides(overrides)).collect();
                wanted.push((&*node.name, existing, owner, instances));
            }
        }
        self.writes.extend(unwanted.into_values().filter(|it| !known.is_kept(it)).map(object::delete));

        let mut taken: BTreeSet<Ipv4Addr> =
            of_kind(NODE_CONFIG).flat_map(|row| router_ids(&row.object)).map(|(_, id)| id).collect();
        let named: BTreeSet<_> =
            wanted.iter().flat_map(|(.., instances)| instances).filter_map(|it| it.router_id).collect();
        taken.extend(&named);
        let mut free = options.router_ids().into_iter().flat_map(|pool| pool.hosts()).filter(|id| !taken.contains(id));
        for (node, existing, owner, mut instances) in wanted {
            if let Some(pool) = options.router_ids() {
                let mut held: BTreeMap<_, _> = existing.into_iter().flat_map(router_ids).collect();
                held.retain(|_, id| pool.contains(&*id) && !named.contains(id));
                for instance in instances.iter_mut().filter(|it| it.router_id.is_none()) {
                    instance.router_id = held.get(instance.name.as_str()).copied().or_else(|| free.next());
                    self.without_router_id.extend(instance.router_id.is_none().then(|| node.to_owned()));
                }
            }
            self.writes.extend(object::update(existing, node_config(node, existing, owner, &instances)));
        }
        rivals
    }
}

impl<'a> Known<'a> {
    fn spec(&self, kind: &'static str, name: &str) -> Option<&'a Spec> {
        Some(self.valid.get(&(kind, name.into()))?.bgp()?.1)
    }

    fn observed(&self, kind: &'static str, name: &str) -> Option<&'a Value> {
        self.there.get(&(kind, name.into())).map(|row| &row.object)
    }

    fn is_kept(&self, node_config: &Value) -> bool {
        owner(node_config).is_none_or(|name| {
            self.observed(CLUSTER_CONFIG, name).is_some() && self.spec(CLUSTER_CONFIG, name).is_none()
        })
    }

    fn conditions(&self, config: &ClusterConfig, rivals: Option<&BTreeSet<&str>>) -> Vec<Condition> {
        let listed = |before: &str, names: &BTreeSet<&str>| {
            (!names.is_empty())
                .then(|| format!("{before} {}", names.iter().copied().take(8).collect::<Vec<_>>().join(", ")))
        };
        let named = config.instances.iter().flat_map(|it| &it.peers).filter_map(|peer| peer.config.as_deref());
        let missing = named.filter(|name| self.spec(PEER_CONFIG, name).is_none()).collect();
        vec![
            condition(
                "cilium.io/NoMatchingNode",
                rivals.is_none().then(|| "spec.nodeSelector selects no node".to_owned()),
            ),
            condition("cilium.io/MissingPeerConfigs", listed("there is no valid CiliumBGPPeerConfig", &missing)),
            condition(
                "cilium.io/ConflictingClusterConfig",
                rivals.and_then(|all| listed("some of its nodes follow", all)),
            ),
        ]
    }
}

fn condition(kind: &'static str, problem: Option<String>) -> Condition {
    let reason = if problem.is_some() { kind.trim_start_matches("cilium.io/") } else { "AsExpected" };
    Condition { kind, holds: problem.is_some(), reason, message: problem.unwrap_or_default() }
}

fn owner(node_config: &Value) -> Option<&str> {
    node_config["metadata"]["ownerReferences"].as_array()?.iter().find(|it| it["kind"] == CLUSTER_CONFIG)?["name"]
        .as_str()
}

/// By the name of their instance.
fn router_ids(node_config: &Value) -> impl Iterator<Item = (&str, Ipv4Addr)> {
    let instances = node_config["spec"]["bgpInstances"].as_array().into_iter().flatten();
    instances.filter_map(|it| Some((it["name"].as_str()?, it["routerID"].as_str()?.parse().ok()?)))
}

fn node_config(node: &str, existing: Option<&Value>, owner: &Value, instances: &[Instance]) -> Value {
    let new = || json!({"apiVersion": "cilium.io/v2", "kind": NODE_CONFIG, "metadata": {"name": node}});
    let mut object = existing.cloned().unwrap_or_else(new);
    object["metadata"]["ownerReferences"] = object::owned_by(owner);
    object["spec"] = write::bgp::node_spec(instances);
    object
}
