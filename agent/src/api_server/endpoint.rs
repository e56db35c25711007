//! Serves `/endpoint`: the pods of this node.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use endpoint::{CreateError, CreateRequest};
use model::{
    Direction, EndpointId, GivenLabels, InvalidGivenLabel, InvalidHostPort, InvalidNamedPort, NamedPort,
    NumericIdentity, PortPrefix,
};
use tables::{Endpoint, EndpointState, MacAddr, PolicyKey, PolicyVerdict};

use super::{Failure, Shared};
use crate::database::Readers;

/// Longest time that a delete waits until the datapath has removed the endpoint. After it, the addresses stay reserved.
const LET_GO: Duration = Duration::from_secs(5);

pub(super) async fn list(State(shared): State<Arc<Shared>>) -> Json<Vec<api::Endpoint>> {
    let snapshot = shared.tables.endpoints.snapshot();
    Json(snapshot.iter().filter(|row| !row.is_health()).map(|row| show(&shared, row)).collect())
}

pub(super) async fn one(
    State(shared): State<Arc<Shared>>,
    Path(id): Path<String>,
) -> Result<Json<api::Endpoint>, Failure> {
    let row = find(&shared, &id)?;
    Ok(Json(show(&shared, &row)))
}

pub(super) async fn create(
    State(shared): State<Arc<Shared>>,
    Path(_id): Path<String>,
    Json(request): Json<api::EndpointChangeRequest>,
) -> Result<(StatusCode, Json<api::Endpoint>), Failure> {
    // A delete that CNI queued for this interface was meant for an earlier endpoint.
    super::delete_queue::forget(&shared.delete_queue, &request.interface_name);
    let mac = |text: &str| text.parse::<MacAddr>().map_err(|error| Failure::new(StatusCode::BAD_REQUEST, error));
    let host_ports: Result<_, InvalidHostPort> = request.host_ports.iter().map(|port| port.parse()).collect();
    let (egress, ingress) = (request.egress_rate, request.ingress_rate);
    let request = CreateRequest {
        host_ports: host_ports.map_err(|error| Failure::new(StatusCode::BAD_REQUEST, error))?,
        container_id: request.container_id.into(),
        netns: request.container_netns_path.into(),
        container_ifname: request.container_interface_name.into(),
        host_ifname: request.interface_name.into(),
        host_ifindex: request.interface_index,
        mac: mac(&request.mac)?,
        host_mac: mac(&request.host_mac)?,
        ipv4: request.addressing.ipv4,
        ipv6: request.addressing.ipv6,
        namespace: request.k8s_namespace.into(),
        pod_name: request.k8s_pod_name.into(),
        pod_uid: Some(request.k8s_uid).filter(|uid| !uid.is_empty()).map(Into::into),
        labels: given_labels(&request.labels).map_err(|error| Failure::new(StatusCode::BAD_REQUEST, error))?,
        named_ports: named_ports(&request.named_ports).map_err(|error| Failure::new(StatusCode::BAD_REQUEST, error))?,
    };
    let id = shared.endpoints.create(request).await.map_err(|error| {
        let status = match error {
            CreateError::AddressInUse { .. } => StatusCode::CONFLICT,
            CreateError::TooMany(_) => StatusCode::INSUFFICIENT_STORAGE,
            // The container runtime should try again: the CNI plugin turns this status into code 11.
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Failure::new(status, error)
    })?;
    // Without the manager too: it may be turned on while the pod runs, and must not find the limits of an earlier one.
    datapath::bandwidth::set(&shared.bpf_root, id, egress, ingress)
        .map_err(|error| Failure::new(StatusCode::SERVICE_UNAVAILABLE, runtime::chain(&error)))?;
    let row = shared.tables.endpoints.snapshot().get(&id).cloned();
    let row = row.ok_or_else(|| Failure::not_found(format!("endpoint {id} was deleted at once")))?;
    Ok((StatusCode::CREATED, Json(show(&shared, &row))))
}

/// Parses labels. Their source is always k8s, because pods get no labels of other sources here.
fn given_labels(labels: &[String]) -> Result<GivenLabels, InvalidGivenLabel> {
    let pair = |label: &String| {
        let label = label.strip_prefix("k8s:").unwrap_or(label);
        let (key, value) = label.split_once('=').unwrap_or((label, ""));
        (key.to_owned(), value.to_owned())
    };
    GivenLabels::try_new(labels.iter().map(pair))
}

fn named_ports(ports: &[String]) -> Result<Vec<NamedPort>, InvalidNamedPort> {
    let mut ports = ports.iter().map(|port| port.parse()).collect::<Result<Vec<NamedPort>, _>>()?;
    // In the same order as the ports of a Pod object.
    ports.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(ports)
}

pub(super) async fn remove(State(shared): State<Arc<Shared>>, Path(id): Path<String>) -> Result<StatusCode, Failure> {
    disconnect(&shared, &id).await.map(|()| StatusCode::OK)
}

/// Deletes an endpoint. Returns when its addresses may be given to another pod.
pub(super) async fn disconnect(shared: &Shared, id: &str) -> Result<(), Failure> {
    let row = match find(shared, id) {
        Ok(row) => row,
        Err(absent) => {
            // An ADD that was killed before it created its endpoint may have left addresses allocated.
            if let Some(attachment) = id.strip_prefix("cni-attachment-id:")
                && let Err(error) = shared.ipam.lock().release_attachment(attachment)
            {
                tracing::error!(attachment, %error, "cannot release the addresses of a deleted pod");
            }
            return Err(absent);
        }
    };
    shared.endpoints.delete(row.id).await;
    let gone = shared.tables.realized.wait_for(|realized| realized.get(&row.id).is_none());
    if tokio::time::timeout(LET_GO, gone).await.is_err() {
        tracing::error!(endpoint = %row.id, "the datapath still uses a deleted endpoint: its addresses stay reserved");
        return Err(Failure::new(
            StatusCode::SERVICE_UNAVAILABLE,
            format!("endpoint {} is still in the datapath", row.id),
        ));
    }
    for ip in row.ips() {
        if let Err(error) = shared.ipam.lock().release(ip) {
            tracing::error!(%ip, %error, "cannot release an address");
        }
    }
    Ok(())
}

/// Returns the endpoint's log. A deleted endpoint is found by its number, as long as its log is kept.
pub(super) async fn log(
    State(shared): State<Arc<Shared>>,
    Path(id): Path<String>,
) -> Result<Json<Vec<api::EndpointChange>>, Failure> {
    let number = match id.trim_start_matches("cilium-local:").parse::<EndpointId>() {
        Ok(number) => number,
        Err(_) => find(&shared, &id)?.id,
    };
    let log = shared.history.log(number).ok_or_else(|| Failure::not_found(format!("there is no endpoint {id}")))?;
    Ok(Json(log))
}

/// Checks the endpoint's parts: its state, its rows in the kernel, and its policy.
pub(super) async fn health(
    State(shared): State<Arc<Shared>>,
    Path(id): Path<String>,
) -> Result<Json<api::EndpointHealth>, Failure> {
    let row = find(&shared, &id)?;
    let mut problems = Vec::new();
    if row.state != EndpointState::Ready {
        problems.push(format!("its state is {}", row.state));
    }
    let realized = shared.tables.realized.snapshot().get(&row.id).map(|realized| realized.identity);
    let enforced = realized.is_some() && realized == row.identity;
    if !enforced {
        let is = realized.map_or_else(|| "none".to_owned(), |identity| identity.to_string());
        let shall = row.identity.map_or_else(|| "none yet".to_owned(), |identity| identity.to_string());
        problems.push(format!("the kernel enforces identity {is} instead of {shall}"));
    }
    let mut kernel = datapath::kernel::Pinned::new(&shared.bpf_root);
    let rows = match datapath::dump::endpoints(&mut kernel) {
        Ok(rows) => rows.into_iter().filter(|there| there.id == row.id.0).collect(),
        Err(error) => {
            problems.push(format!("{error}: the kernel's maps cannot be read"));
            Vec::new()
        }
    };
    let there = row.ips().all(|ip| rows.iter().any(|there| there.ip == ip && there.ifindex == row.host_ifindex));
    if !there {
        problems.push("its addresses are not in the kernel, or lead to another interface".to_owned());
    }
    let locked = rows.iter().any(|there| there.locked_down);
    if locked {
        problems.push("all its traffic is denied, because its policy does not fit the kernel's map".to_owned());
    }
    let word = |good: bool, failed: bool| match (good, failed) {
        (_, true) => "Failure",
        (true, false) => "OK",
        (false, false) => "Pending",
    };
    let pending = row.state == EndpointState::Ready;
    Ok(Json(api::EndpointHealth {
        overall_health: word(problems.is_empty(), locked || pending && !(there && enforced)).to_owned(),
        bpf: word(there, pending && !there).to_owned(),
        policy: word(enforced && !locked, locked).to_owned(),
        connected: there && enforced && !locked,
        problems,
    }))
}

/// Finds an endpoint by `7`, `cilium-local:7`, `container-id:<id>`, `cni-attachment-id:<id>:<interface>` or
/// `pod-name:<namespace>:<name>`.
fn find(shared: &Shared, id: &str) -> Result<statedb::RowRef<Endpoint>, Failure> {
    let snapshot = shared.tables.endpoints.snapshot();
    let (kind, rest) = id.split_once(':').unwrap_or(("cilium-local", id));
    let found = match kind {
        "cilium-local" => {
            let bad = |_| Failure::new(StatusCode::BAD_REQUEST, format!("{rest:?} is not an endpoint number"));
            snapshot.get(&rest.parse::<EndpointId>().map_err(bad)?).cloned()
        }
        "container-id" => snapshot.by("container", rest).next().cloned(),
        "cni-attachment-id" => {
            let (container, interface) = rest.split_once(':').unwrap_or((rest, "eth0"));
            snapshot.by("container", container).find(|row| &*row.container_ifname == interface).cloned()
        }
        "pod-name" => snapshot.by("pod", rest.replacen(':', "/", 1).as_str()).next().cloned(),
        other => {
            let known = "cilium-local, container-id, cni-attachment-id, pod-name";
            return Err(Failure::new(StatusCode::BAD_REQUEST, format!("{other:?} is none of {known}")));
        }
    };
    found.ok_or_else(|| Failure::not_found(format!("there is no endpoint {id}")))
}

fn show(shared: &Shared, row: &Endpoint) -> api::Endpoint {
    let identity = row.identity.map(|identity| api::Identity {
        id: identity.get(),
        labels: row.labels.iter().map(ToString::to_string).collect(),
    });
    let enforced = |direction| row.identity.is_some_and(|identity| enforced(&shared.tables, identity, direction));
    api::Endpoint {
        id: row.id.0,
        status: api::EndpointStatus {
            identity,
            external_identifiers: api::ExternalIdentifiers {
                container_id: row.container_id.to_string(),
                k8s_namespace: row.namespace.to_string(),
                k8s_pod_name: row.pod_name.to_string(),
                pod_name: format!("{}/{}", row.namespace, row.pod_name),
            },
            networking: api::EndpointNetworking {
                addressing: vec![api::AddressPair { ipv4: row.ipv4, ipv6: row.ipv6 }],
                container_interface_name: row.container_ifname.to_string(),
                interface_name: row.host_ifname.to_string(),
                interface_index: row.host_ifindex,
                mac: row.mac.to_string(),
                host_mac: row.host_mac.to_string(),
            },
            policy: api::EndpointPolicy {
                ingress_enforced: enforced(Direction::Ingress),
                egress_enforced: enforced(Direction::Egress),
            },
            state: row.state.to_string(),
            warning: endpoint::without_labels(row),
        },
    }
}

/// Returns whether policy is enforced in a direction: it is, unless all packets of all peers are allowed.
pub(crate) fn enforced(tables: &Readers, set: NumericIdentity, direction: Direction) -> bool {
    let rows = tables.policy_map.snapshot();
    let mut own = rows.range(|key| (key.set, key.direction).cmp(&(set, direction)));
    rows.get(&PolicyKey { set, direction, remote: NumericIdentity::UNKNOWN, port: PortPrefix::ALL }).is_none()
        || own.any(|row| row.verdict != PolicyVerdict::Allow)
}
