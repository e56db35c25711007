//! Names the pods of this node that do not get the network they expect, and what the node itself lacks. Each warning is an
//! alarm and an Event.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use k8s::write::{ObjectRef, Write, warning};
use statedb::{Row, Writer};
use tables::{Alarm, Pod};

use crate::database::Readers;

/// Interval between two checks. A warning needs two in a row, because the status of a Pod lags behind its sandbox.
const INTERVAL: Duration = Duration::from_secs(10);

const KUBE_PROXY_HEALTH_PORT: u16 = 10256;

/// The reason of an Event, and its text.
type Warning = (&'static str, &'static str);

const UNMANAGED: Warning = (
    "Unmanaged",
    "this installation has not connected it, so it has no network, or another plugin's and no policy: delete the pod, and \
     its controller creates a new one",
);
const HOST_PORT: Warning =
    ("NoHostPort", "its hostPort has no effect: set the Helm value hostPort.enabled, or cni.chainingMode=portmap");
const NO_MASQUERADING: Warning = (
    "NoMasquerading",
    "it does not masquerade, so pods reach the outside only with a route back (Helm value enableIPv4Masquerade)",
);
const NO_HOST_SERVICES: Warning = (
    "NoHostServices",
    "node ports, and Services for pods with hostNetwork, need kube-proxy, which does not answer at port 10256 (Helm value kubeProxyReplacement)",
);

/// What the node's configuration leaves out.
#[derive(Clone, Copy)]
pub(crate) struct Lacks {
    pub(crate) host_ports: bool,
    pub(crate) masquerading: bool,
    pub(crate) host_services: bool,
}

/// Runs until the future is dropped.
pub(super) async fn run(tables: Readers, lacks: Lacks, alarms: Writer<Alarm>, events: Writer<Write>) {
    // The keys of the alarms and Events that the last check found.
    let mut before: BTreeSet<(Arc<str>, Arc<str>)> = BTreeSet::new();
    let mut object_events = BTreeSet::new();
    loop {
        let host_services = lacks.host_services && !has_kube_proxy().await;
        let found = check(&tables, Lacks { host_services, ..lacks });
        let now = found.iter().map(|(alarm, event)| (alarm.key(), event.key())).collect();
        for (alarm, event) in before.difference(&now) {
            alarms.delete(alarm);
            events.delete(event);
        }
        let written = events.reader().snapshot();
        let of_objects = [of_configs(&tables), of_pods(&tables)].concat();
        let paths = of_objects.iter().map(Row::key).collect();
        std::mem::replace(&mut object_events, paths)
            .difference(&object_events)
            .for_each(|path| drop(events.delete(path)));
        of_objects
            .into_iter()
            .filter(|event| written.get(&event.path).is_none())
            .for_each(|event| _ = events.upsert(event));
        for (alarm, event) in found {
            if before.contains(&(alarm.key(), event.key())) && written.get(&event.path).is_none() {
                alarms.upsert(alarm);
                events.upsert(event);
            }
        }
        before = now;
        runtime::sleep(INTERVAL).await;
    }
}

/// The alarms about CiliumEnvoyConfigs, as Events. Those of all nodes with the same text are one.
fn of_configs(tables: &Readers) -> Vec<Write> {
    let (objects, alarms) = (tables.routing_objects.snapshot(), tables.alarms.snapshot());
    let event = |config: &Arc<model::EnvoyConfig>| {
        let (alarm, own) = (alarms.get(&envoy::alarm_of(&config.name).into())?, &config.name);
        let about = ObjectRef {
            api_version: "cilium.io/v2",
            kind: own.kind(),
            namespace: &own.namespace,
            name: &own.name,
            uid: &config.uid,
        };
        Some(warning(about, "NotServed", &alarm.message, runtime::wall()))
    };
    objects.iter().filter_map(|row| row.config()).filter_map(event).collect()
}

/// The alarms about what the objects of this node's pods ask for, as Events. The operator does not read those.
fn of_pods(tables: &Readers) -> Vec<Write> {
    let (pods, alarms) = (tables.pods.snapshot(), tables.alarms.snapshot());
    let event = |pod: &Pod| {
        let alarm = alarms.get(&format!("k8s/Pod/{}/{}", pod.namespace, pod.name).into())?;
        Some(warning(about(pod), "NoEffect", &alarm.message, runtime::wall()))
    };
    pods.iter().filter_map(|pod| event(pod)).collect()
}

fn about(Pod { namespace, name, details, .. }: &Pod) -> ObjectRef<'_> {
    ObjectRef { api_version: "v1", kind: "Pod", namespace, name, uid: &details.object_uid }
}

/// Its health port tells, whether it runs in a pod or not.
async fn has_kube_proxy() -> bool {
    let connect = tokio::net::TcpStream::connect((Ipv4Addr::LOCALHOST, KUBE_PROXY_HEALTH_PORT));
    matches!(tokio::time::timeout(Duration::from_secs(1), connect).await, Ok(Ok(_)))
}

fn check(tables: &Readers, lacks: Lacks) -> Vec<(Alarm, Write)> {
    let mut found = Vec::new();
    let mut warn = |about: ObjectRef<'_>, name: &str, (reason, text): Warning| {
        let alarm =
            Alarm::notice(format!("k8s/{}/{name}/{reason}", about.kind), format!("{} {name}: {text}", about.kind));
        found.push((alarm.with_cause(reason), warning(about, reason, text, runtime::wall())));
    };
    for node in tables.node_objects.snapshot().iter() {
        let about =
            ObjectRef { api_version: "v1", kind: "Node", namespace: "", name: node.name.as_str(), uid: &node.uid };
        let warnings = [lacks.masquerading.then_some(NO_MASQUERADING), lacks.host_services.then_some(NO_HOST_SERVICES)];
        warnings.into_iter().flatten().for_each(|warning| warn(about, about.name, warning));
    }
    let endpoints = tables.endpoints.snapshot();
    for pod in tables.pods.snapshot().iter().filter(|pod| pod.details.is_on_pod_network) {
        let Pod { namespace, name, details, .. } = &**pod;
        let about = about(pod);
        let name = format!("{namespace}/{name}");
        if endpoints.count("pod", name.as_str()) == 0 {
            warn(about, &name, UNMANAGED);
        } else if details.has_host_port && lacks.host_ports {
            warn(about, &name, HOST_PORT);
        }
    }
    found
}
