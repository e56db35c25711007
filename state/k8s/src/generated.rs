//! The Services and CiliumEnvoyConfigs of Ingresses and Gateways, where there is no API server to which an operator could write them.
//!
//! They are not in the store either: any host may write there, and a clusterwide configuration can read the files of all others.

mod lookup;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Ingress;
use serde_json::Value;
use statedb::Writer;
use tables::Alarm;

pub(crate) use self::lookup::InDirectory;
use crate::derived::Derived;
use crate::kinds::INGRESS_CLASS;
use crate::objects::is_gateway_kind;
use crate::{Document, Object, ObjectKey, Objects, ParseOptions, Verdict, applied_name, parse};

/// That of the shared Service.
const NAMESPACE: &str = "kube-system";

#[derive(Default)]
pub(crate) struct Generated {
    objects: Objects,
    /// What each was parsed from, by its name.
    sources: BTreeMap<String, (Arc<Value>, ObjectKey)>,
    plan: gateway::Plan,
    alarms: BTreeSet<Arc<str>>,
}

impl Generated {
    pub(crate) fn depends_on(key: &ObjectKey, options: &gateway::Options) -> bool {
        let is_referred_to = ["Service", "ServiceImport", "Namespace"].contains(&key.kind);
        (options.api.enable_gateway_api && (is_gateway_kind(key.kind) || is_referred_to))
            || [Ingress::KIND, INGRESS_CLASS].contains(&key.kind)
            || (key.kind == "Service" && options.balances_requests())
    }

    pub(crate) fn get(&self, key: &ObjectKey) -> Option<&Arc<Object>> {
        self.objects.get(key)
    }

    /// Makes all anew. Returns the earlier version of each object that has changed.
    pub(crate) fn update(
        &mut self,
        given: &Objects,
        derived: Option<&Derived>,
        options: &ParseOptions,
        table: &Writer<Alarm>,
    ) -> Vec<(ObjectKey, Option<Arc<Object>>)> {
        let Some(gateway) = &options.gateway else { return Vec::new() };
        let gateway = gateway.with_defaults(options.defaults);
        self.plan = plan(std::mem::take(&mut self.plan), given, derived, &gateway);
        let plan = &self.plan;
        let mut alarms: Vec<Alarm> = plan.alarms();
        alarms.extend(plan.statuses.iter().filter_map(lookup::alarm));
        let (mut before, mut changed) = (std::mem::take(&mut self.sources), Vec::new());
        self.sources.extend(before.extract_if(.., |_, (value, _)| plan.keeps(value)));
        let successors = Vec::from_iter(before.values().filter_map(|(value, _)| plan.successor(value)));
        for value in plan.objects.iter().cloned().chain(successors).chain(plan.shared_service.clone().map(Arc::new)) {
            let name = applied_name(&value);
            if before.get(&name).is_some_and(|(known, _)| *known == value) {
                self.sources.extend(before.remove_entry(&name));
                continue;
            }
            match parse(&Document::of_api(Value::clone(&value)), options) {
                (Some(key), Verdict::Taken(object, _)) => {
                    changed.push((key.clone(), self.objects.insert(key.clone(), Arc::new(*object))));
                    self.sources.insert(name.clone(), (value, key));
                    before.remove(&name);
                }
                (_, Verdict::Refused(why)) => {
                    alarms.push(Alarm::notice(format!("ingress/{name}"), format!("{name} cannot be made: {why}")));
                    self.sources.extend(before.remove_entry(&name));
                }
                _ => {}
            }
        }
        changed.extend(before.into_values().map(|(_, key)| (key.clone(), self.objects.remove(&key))));
        tables::replace_alarms(table, &mut self.alarms, alarms);
        changed
    }
}

fn plan(
    earlier: gateway::Plan,
    given: &Objects,
    derived: Option<&Derived>,
    gateway: &gateway::Options,
) -> gateway::Plan {
    let routing = given.values().filter_map(|it| if let Object::Routing(row) = &**it { Some(row) } else { None });
    let services =
        given.values().filter_map(|it| if let Object::Service(service) = &**it { Some(&**service) } else { None });
    let lookup = InDirectory { given, derived };
    let class = lookup.default_class();
    let of_gateways =
        given.values().filter_map(|it| if let Object::Gateway(object) = &**it { Some(&**object) } else { None });
    gateway::plan(earlier, routing, services, (of_gateways.chain(&class).collect(), &lookup), gateway, NAMESPACE)
}

#[cfg(test)]
mod tests;
