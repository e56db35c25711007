//! Answers at kube-proxy's health port. Load balancers of clouds ask there for Services with the traffic policy `Cluster`.

use std::net::{Ipv6Addr, SocketAddr};

use anyhow::anyhow;
use axum::routing::get;
use axum::{Json, Router};
use serde_json::json;
use statedb::Snapshot;
use tokio::net::TcpListener;

use super::alarm::{INTERVAL, Notice, report};
use crate::Tables;

const NAME: &str = "healthz";

/// Runs until the future is dropped. The port opens when all Services are known. A lost store does not close it, because
/// the node goes on serving.
pub(super) async fn run(address: SocketAddr, tables: Tables) {
    tables.frontends.wait_for(Snapshot::is_initialised).await;
    // Go listens in both families for 0.0.0.0, and users' values count on that.
    let both_families =
        address.ip().is_unspecified().then(|| SocketAddr::from((Ipv6Addr::UNSPECIFIED, address.port())));
    let addresses: Vec<SocketAddr> = both_families.into_iter().chain([address]).collect();
    let listener = loop {
        match TcpListener::bind(&addresses[..]).await {
            Ok(listener) => break listener,
            Err(error) => {
                let what = format!("cannot answer health checks at {address}; remove kube-proxy if it still runs");
                report(&tables.alarms, NAME, Err(anyhow!(error).context(Notice(what))));
            }
        }
        runtime::sleep(INTERVAL).await;
    };
    report(&tables.alarms, NAME, Ok(()));
    let answer = || async {
        let now = jiff::Timestamp::try_from(runtime::wall()).unwrap_or_default().to_string();
        Json(json!({"lastUpdated": now, "currentTime": now}))
    };
    let pages = Router::new().route("/healthz", get(answer)).route("/livez", get(answer));
    runtime::serve_http("kube-proxy-healthz", listener, pages).await;
}
