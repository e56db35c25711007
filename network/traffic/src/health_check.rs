//! Answers load balancers on the `healthCheckNodePort` of Services, as kube-proxy does: 200 if this node has a ready
//! backend, else 503.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use model::{BackendState, ServiceName};
use serde_json::json;
use statedb::Snapshot;
use tables::{Alarm, Frontend, ServiceRow};
use tokio::net::TcpListener;
use tokio::task::{AbortHandle, JoinSet};

use crate::Tables;

const ALARM: &str = "traffic/health-check-node-ports";
/// The pause after a change, and before a port that was taken is tried again.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs until the future is dropped.
pub(super) async fn run(tables: Tables) {
    let (services, frontends, alarms) = (&tables.services, &tables.frontends, &tables.alarms);
    frontends.wait_for(Snapshot::is_initialised).await;
    let (mut changes, mut assignments) = (services.watch(), tables.service_exposures.watch());
    let mut servers = JoinSet::new();
    let mut open: BTreeMap<(u16, ServiceName), AbortHandle> = BTreeMap::new();
    loop {
        let given = tables.service_exposures.snapshot();
        let port_of = |ServiceRow { service }: &ServiceRow| {
            let assigned = || given.get(&service.name)?.assigned.health_check_port;
            Some((service.traits.exposure.health_check_port.or_else(assigned)?, service.name.clone()))
        };
        let mut missing: BTreeSet<_> = services.snapshot().iter().filter_map(|row| port_of(row)).collect();
        for (_, server) in
            open.extract_if(.., |key, server| server.is_finished() || !missing.remove(key)).collect::<Vec<_>>()
        {
            server.abort();
            servers.join_next().await;
        }
        let mut failure = None;
        for (port, name) in missing {
            let both_families = [SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)), (Ipv4Addr::UNSPECIFIED, port).into()];
            match TcpListener::bind(&both_families[..]).await {
                Ok(listener) => {
                    let (frontends, service) = (frontends.clone(), name.clone());
                    let pages = Router::new().fallback(async move || answer(&service, &frontends.snapshot()));
                    open.insert(
                        (port, name),
                        servers.spawn(runtime::serve_http("health-check-node-port", listener, pages)),
                    );
                }
                Err(error) => {
                    failure = Some(format!("service {name}: cannot listen on its healthCheckNodePort {port}: {error}"))
                }
            }
        }
        match failure {
            Some(message) => drop(alarms.upsert(Alarm::notice(ALARM, message))),
            None => {
                alarms.delete(&ALARM.into());
                tokio::select! {
                    () = changes.changed() => {}
                    () = assignments.changed() => {}
                }
            }
        }
        runtime::sleep(PAUSE).await;
    }
}

fn answer(service: &ServiceName, frontends: &Snapshot<Frontend>) -> Response {
    let key = service.to_string();
    let local =
        frontends.by("service", key.as_str()).filter_map(|row| row.outside.as_ref()).flat_map(|it| &it.backends);
    let ips: BTreeSet<IpAddr> = local.filter(|it| it.state == BackendState::Active).map(|it| it.addr.ip).collect();
    // A pod with addresses of both families counts once.
    let ipv4 = ips.iter().filter(|ip| ip.is_ipv4()).count();
    let count = ipv4.max(ips.len() - ipv4);
    let status = if count == 0 { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK };
    let body = json!({"service": {"namespace": service.namespace(), "name": service.name()}, "localEndpoints": count});
    (status, [("X-Load-Balancing-Endpoint-Weight", count.to_string())], Json(body)).into_response()
}
