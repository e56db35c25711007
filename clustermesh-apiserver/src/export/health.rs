//! Serves `/healthz`, `/readyz` with Cilium's answers, and `/status`, which only clients on this machine may read.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use axum::extract::ConnectInfo;
use axum::http::StatusCode;
use axum::{Router, routing::get};
use runtime::Tasks;
use tokio::net::TcpListener;

use super::status::Status;

/// Serves the pages until the tasks stop. Returns the bound address.
///
/// # Errors
///
/// When the address is already in use.
pub(super) async fn serve(tasks: &Tasks, address: SocketAddr, status: Status) -> Result<SocketAddr> {
    let taken = || format!("listen on {address} for /readyz: choose another --health-port");
    let listener = TcpListener::bind(address).await.with_context(taken)?;
    let bound = listener.local_addr()?;
    let readiness = status.readiness.clone();
    let router = Router::new()
        .route("/healthz", get(|| async { "ok\n" }))
        .route(
            "/readyz",
            get(move || {
                std::future::ready(match readiness.waiting().join(", ") {
                    waiting if waiting.is_empty() => (StatusCode::OK, "Ready".to_owned()),
                    waiting => (StatusCode::INTERNAL_SERVER_ERROR, format!("NotReady: waiting for {waiting}")),
                })
            }),
        )
        .route(
            "/status",
            get(move |ConnectInfo(client): ConnectInfo<SocketAddr>| {
                std::future::ready(match client.ip().to_canonical().is_loopback() {
                    true => (StatusCode::OK, status.text()),
                    false => (StatusCode::FORBIDDEN, "available only on the machine where it runs\n".to_owned()),
                })
            }),
        );
    runtime::serve_pages(tasks, "health-http", listener, router);
    Ok(bound)
}
