//! Makes agent events of the changes of tables: endpoints, policies and addresses.

use std::collections::BTreeMap;
use std::sync::Arc;

use hubble_flows::pb::agent_event::Notification;
use hubble_flows::pb::{self, AgentEvent, AgentEventType as Kind};
use hubble_flows::time;
use model::EndpointId;
use statedb::Change;
use tables::{Endpoint, EndpointState, IpcacheRow, PolicyRule};
use tokio::sync::watch;

use crate::Tables;
use crate::recorder::describe_policy;
use crate::ring::Ring;

const CAPACITY: u32 = 4095;
/// Of one change of many addresses, such as the first list of a cluster, only these are told. They would displace all else.
const MAX_ADDRESSES: usize = 256;

/// The latest events, each with its time.
pub(crate) type AgentEvents = watch::Receiver<Ring<(i64, AgentEvent)>>;

/// Returns the future that follows the tables, and what it finds.
pub(crate) fn follow(tables: &Tables) -> (impl Future<Output = ()> + use<>, AgentEvents) {
    let (mut endpoints, mut rules, mut addresses) =
        (tables.endpoints.changes(), tables.rules.changes(), tables.ipcache.changes());
    let (sender, receiver) = watch::channel(Ring::new(CAPACITY));
    let start = Notification::AgentStart(pb::AgentStart { time: Some(time::stamp(time::now())) });
    let (mut events, mut states) = (vec![(Kind::AgentStarted, start)], BTreeMap::new());
    let following = async move {
        loop {
            endpoints.drain().iter().for_each(|change| of_endpoint(change, &mut states, &mut events));
            events.extend(of_rules(&rules.drain()));
            events.extend(addresses.drain().iter().take(MAX_ADDRESSES).map(of_address));
            let now = time::now();
            sender.send_modify(|ring| {
                for (kind, content) in events.drain(..) {
                    ring.push(Arc::new((now, AgentEvent { r#type: kind.into(), notification: Some(content) })));
                }
            });
            tokio::select! {
                () = endpoints.wait() => {}
                () = rules.wait() => {}
                () = addresses.wait() => {}
            }
        }
    };
    (following, receiver)
}

fn of_endpoint(
    change: &Change<Endpoint>,
    states: &mut BTreeMap<EndpointId, EndpointState>,
    events: &mut Vec<(Kind, Notification)>,
) {
    let row = change.row();
    let (id, labels) = (row.id.0.into(), row.labels.iter().map(ToString::to_string).collect());
    let bare = pb::EndpointUpdate { id, labels, ..pb::EndpointUpdate::default() };
    let (pod_name, namespace) = (row.pod_name.to_string(), row.namespace.to_string());
    let named = Notification::EndpointUpdate(pb::EndpointUpdate { pod_name, namespace, ..bare.clone() });
    if matches!(change, Change::Delete(_)) {
        states.remove(&row.id);
        return events.push((Kind::EndpointDeleted, named));
    }
    let before = states.insert(row.id, row.state);
    if before.is_none() {
        events.push((Kind::EndpointCreated, named));
    }
    if row.state == EndpointState::Ready && before != Some(row.state) {
        events.push((Kind::EndpointRegenerateSuccess, Notification::EndpointRegenerate(bare)));
    }
}

/// One event for each policy and kind of change.
fn of_rules(changes: &[Change<PolicyRule>]) -> Vec<(Kind, Notification)> {
    let mut policies = BTreeMap::new();
    for change in changes {
        let key = (&change.row().rule.resource, matches!(change, Change::Delete(_)));
        let (count, revision) = policies.entry(key).or_insert((0, 0));
        (*count, *revision) = (*count + 1, change.row().revision());
    }
    let event = |((resource, is_deleted), (rule_count, revision))| {
        let update = pb::PolicyUpdate { labels: describe_policy(resource, revision).labels, revision, rule_count };
        (if is_deleted { Kind::PolicyDeleted } else { Kind::PolicyUpdated }, Notification::PolicyUpdate(update))
    };
    policies.into_iter().map(event).collect()
}

fn of_address(change: &Change<IpcacheRow>) -> (Kind, Notification) {
    let row = change.row();
    let update = pb::IpcacheUpdate {
        cidr: format!("{}/{}", row.prefix.addr(), row.prefix.bits()),
        identity: row.identity.get(),
        host_ip: row.tunnel_endpoint.map(|ip| ip.to_string()).unwrap_or_default(),
        encrypt_key: row.encrypt_key.into(),
        ..pb::IpcacheUpdate::default()
    };
    let kind = if matches!(change, Change::Delete(_)) { Kind::IpcacheDeleted } else { Kind::IpcacheUpserted };
    (kind, Notification::IpcacheUpdate(update))
}
