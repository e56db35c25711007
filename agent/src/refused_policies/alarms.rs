//! Keeps an alarm for each policy that is refused, or in force only in part. It names the pods of this node that this
//! concerns.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use statedb::{Reader, Snapshot, Writer};
use tables::{Alarm, Endpoint, PolicyRule, RefusedPolicy};

use super::messages::place;
use super::{Node, sentence, title};
use crate::partial_policies;

/// Pause before the tables are read again. Rules, refusals and pods often change together, and one pass takes up to 100
/// ms with 500 refused policies, 250 pods and 5,000 rules.
const PAUSE: Duration = Duration::from_millis(500);

/// The tables that are read, and the alarms that are written.
pub(crate) struct Inputs {
    pub(crate) policies: Reader<RefusedPolicy>,
    pub(crate) endpoints: Reader<Endpoint>,
    pub(crate) rules: Reader<PolicyRule>,
    pub(crate) alarms: Writer<Alarm>,
    pub(crate) options: policy::Options,
    /// The node, if policies protect it too.
    pub(crate) host: Option<policy::Host>,
}

/// Keeps the alarms up to date. Runs until the future is dropped.
pub(crate) async fn run(inputs: Inputs) {
    let Inputs { policies, endpoints, rules, alarms, options, host } = inputs;
    let (mut refused, mut pods, mut in_force) = (policies.watch(), endpoints.watch(), rules.watch());
    let mut others = alarms.reader().watch();
    let mut told: BTreeMap<Arc<str>, Alarm> = BTreeMap::new();
    loop {
        let node = Node::new(endpoints.snapshot(), &rules.snapshot(), &options);
        let mut now = wanted(&policies.snapshot(), node, &told, &alarms.reader().snapshot());
        let host = host.as_ref().map(policy::Host::labels);
        for alarm in partial_policies::alarms(&rules.snapshot(), &endpoints.snapshot(), host.as_ref()) {
            if !told.contains_key(&alarm.name) {
                tracing::warn!("{}", alarm.message);
            }
            now.insert(Arc::clone(&alarm.name), alarm);
        }
        alarms.write(|txn| {
            for (name, alarm) in &told {
                // Another part may have written its own alarm under this name since.
                if !now.contains_key(name) && txn.get(name).is_some_and(|row| **row == *alarm) {
                    txn.delete(name);
                }
            }
            for alarm in now.values() {
                txn.upsert(alarm.clone());
            }
        });
        told = now;
        tokio::select! {
            () = refused.changed() => {}
            () = pods.changed(), if !told.is_empty() => {}
            () = in_force.changed() => {}
            () = others.changed(), if !told.is_empty() => {}
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns an alarm for each refused policy, named by file and line.
///
/// The part that reads manifests writes alarms with such names too. If it uses a name already, this alarm gets a longer
/// one. If it deletes this alarm, the alarm is written again.
fn wanted(
    policies: &Snapshot<RefusedPolicy>,
    mut node: Node<'_>,
    told: &BTreeMap<Arc<str>, Alarm>,
    known: &Snapshot<Alarm>,
) -> BTreeMap<Arc<str>, Alarm> {
    let is_free = |name: &Arc<str>| known.get(name).is_none_or(|row| told.get(name) == Some(&**row));
    let mut now = BTreeMap::new();
    for policy in policies.iter() {
        let title = title(policy);
        let name = place(policy).map(|place| Arc::from(format!("k8s/{place}")));
        // In JSON, several objects may be in one line.
        let name = match name.filter(|name| is_free(name) && !now.contains_key(name)) {
            Some(name) => name,
            None => format!("k8s/{}/{title}", place(policy).unwrap_or_default()).into(),
        };
        let effect = node.effect(policy);
        let message = format!("{title} is refused: {}; {}", policy.reason, sentence(policy, &effect));
        let new = if effect.is_felt() { Alarm::new } else { Alarm::notice };
        now.insert(Arc::clone(&name), new(name, message).with_cause(Arc::clone(&policy.cause)));
    }
    now
}
