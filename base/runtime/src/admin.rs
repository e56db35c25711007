//! The admin server: `/healthz`, `/readyz` and `/metrics`. A process without another API also shows its tables here.
//!
//! `/healthz` reports only that this process's own event loop runs. It does not depend on any store.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{ConnectInfo, Path};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::{Router, routing::get};
use prometheus::Registry;
use tokio::net::TcpListener;

use crate::{Readiness, Tasks, metrics, serve_pages};

/// Why the admin server does not run.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The address could not be bound.
    #[error("listen on {address} for health and metrics")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// Why.
        source: std::io::Error,
    },
}

/// Prints the table with the given name, or returns `None` if there is no such table.
pub type ShowTable = Arc<dyn Fn(&str) -> Option<String> + Send + Sync>;

/// Who may read metrics: they name nodes, remote clusters and what fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Audience {
    /// Whoever reaches the address.
    All,
    /// Processes of this machine.
    Local,
}

/// Options of the admin server besides health and readiness.
#[derive(Clone)]
pub struct AdminPages {
    /// Who may read the metrics.
    pub metrics_for: Audience,
    /// Tables under `/v1/statedb/TABLE`, for a process that has no other API.
    pub tables: Option<ShowTable>,
}

// === impl AdminPages ===

impl Default for AdminPages {
    /// Everybody may read the metrics; no tables are shown.
    fn default() -> Self {
        Self { metrics_for: Audience::All, tables: None }
    }
}

/// Serves on `address` until the tasks stop; returns the bound address.
pub(crate) async fn serve(
    tasks: &Tasks,
    address: SocketAddr,
    readiness: Readiness,
    registry: Registry,
    pages: AdminPages,
) -> Result<SocketAddr, AdminError> {
    let AdminPages { metrics_for, tables } = pages;
    let listen = |source| AdminError::Listen { address, source };
    let listener = TcpListener::bind(address).await.map_err(listen)?;
    let bound = listener.local_addr().map_err(listen)?;
    let show = move |name: String| {
        let text = tables.as_ref().and_then(|show| show(&name));
        text.ok_or_else(|| (StatusCode::NOT_FOUND, format!("there is no table {name}\n")))
    };
    let router = Router::new()
        .route("/v1/statedb/{table}", get(move |Path(name)| std::future::ready(show(name))))
        .route("/healthz", get(|| async { "ok\n" }))
        .route(
            "/readyz",
            get(move || {
                let waiting = readiness.waiting();
                std::future::ready(match waiting.as_slice() {
                    [] => (StatusCode::OK, "ready\n".to_owned()),
                    waiting => (StatusCode::SERVICE_UNAVAILABLE, format!("waiting for {}\n", waiting.join(", "))),
                })
            }),
        )
        .route(
            "/metrics",
            get(move |ConnectInfo(caller): ConnectInfo<SocketAddr>| {
                std::future::ready(match metrics::text(&registry) {
                    _ if !metrics_for.has(caller) => {
                        (StatusCode::FORBIDDEN, "metrics are for this machine only\n").into_response()
                    }
                    Ok(text) => text.into_response(),
                    Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
                })
            }),
        );
    serve_pages(tasks, "admin-http", listener, router);
    Ok(bound)
}

// === impl Audience ===

impl Audience {
    fn has(self, caller: SocketAddr) -> bool {
        self == Self::All || caller.ip().to_canonical().is_loopback()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_read_metrics_where_all_may() {
        for (caller, is_local) in
            [("127.0.0.1:1", true), ("[::1]:1", true), ("[::ffff:127.0.0.1]:1", true), ("10.0.0.7:1", false)]
        {
            let caller = caller.parse().unwrap();
            assert!(Audience::All.has(caller) && Audience::Local.has(caller) == is_local, "{caller}");
        }
    }
}
