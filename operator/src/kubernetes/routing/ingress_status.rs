//! The addresses in the status of Ingresses.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use gateway::Served;
use k8s::Observed;
use k8s::write::{Action, Write};
use model::{AddressKind, Ingress};
use serde_json::{Value, json};
use statedb::Snapshot;
use tables::NodeRow;

/// Every name server and controller that follows an Ingress reads all of them.
const MAX_NODES: usize = 16;

/// The addresses that each Ingress has been given, by `NAMESPACE/NAME`.
#[derive(Default)]
pub(super) struct Statuses(BTreeMap<Arc<str>, Vec<Value>>);

impl Statuses {
    pub(super) fn writes(
        &mut self,
        served: &[Served],
        there: &Snapshot<Observed>,
        nodes: &Snapshot<NodeRow>,
        options: &gateway::Options,
    ) -> Vec<Write> {
        let row = |name: &Arc<str>| there.get(&(Ingress::KIND, Arc::clone(name)));
        let shown =
            |object: &Value| object["status"]["loadBalancer"]["ingress"].as_array().cloned().unwrap_or_default();
        let mut wanted = BTreeMap::new();
        // One that is no longer ours loses them, unless another controller has already written its own.
        self.0.retain(|name, given| row(name).is_some_and(|row| !given.is_empty() && shown(&row.object) == *given));
        wanted.extend(self.0.keys().map(|name| (Arc::clone(name), Vec::new())));
        let of_nodes: Vec<_> =
            of_nodes(nodes, &options.ingress_hostnetwork_nodelabelselector).map(|ip| json!({"ip": ip})).collect();
        for Served { namespace, name, service } in served {
            let addresses = service.as_ref().map_or_else(
                || of_nodes.clone(),
                |service| {
                    there
                        .get(&("Service", service.to_string().into()))
                        .iter()
                        .flat_map(|it| shown(&it.object))
                        .map(address)
                        .collect()
                },
            );
            let name: Arc<str> = format!("{namespace}/{name}").into();
            self.0.insert(Arc::clone(&name), addresses.clone());
            wanted.insert(name, addresses);
        }
        let write = |(name, addresses): (Arc<str>, Vec<Value>)| {
            let row = row(&name).filter(|row| shown(&row.object) != addresses)?;
            let body = json!({"status": {"loadBalancer": {"ingress": addresses}}});
            Some(Write { path: format!("{}/status", row.subject).into(), action: Action::Patch, body })
        };
        wanted.into_iter().filter_map(write).collect()
    }
}

/// A Service's has fields that an Ingress lacks.
fn address(mut of_service: Value) -> Value {
    of_service
        .as_object_mut()
        .into_iter()
        .for_each(|fields| fields.retain(|field, _| field == "ip" || field == "hostname"));
    of_service
}

pub(super) fn of_nodes(nodes: &Snapshot<NodeRow>, labels: &[(String, String)]) -> impl Iterator<Item = IpAddr> {
    let chosen = nodes.iter().filter(|row| labels.iter().all(|(key, value)| row.node.labels.get(key) == Some(value)));
    chosen.take(MAX_NODES).flat_map(|row| {
        let has_external = row.node.ips(AddressKind::ExternalIp).next().is_some();
        row.node.ips(if has_external { AddressKind::ExternalIp } else { AddressKind::InternalIp })
    })
}
