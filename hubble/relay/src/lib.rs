//! Hubble's relay: the flows of all nodes of all meshed clusters as one stream.
//!
//! ```text
//!   an agent's Peer service ──discovery──> Nodes ──a connection and a probe each──> agents
//!   a client's request ──observer──> one stream a node ──merged by time──> the client
//! ```
//! It keeps no flows: each request is passed on to the nodes, which filter. Flows are passed back as the bytes that they came in.
//! A node that does not answer is named, and never holds up the others for long. Nodes of other clusters are not trusted.

mod args;
mod discovery;
mod metrics;
mod node;
mod observer;
mod streams;

use std::net::IpAddr;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, Result};
use hubble_flows::pb::observer_server::ObserverServer;
use hubble_flows::transport::{self, Health, Listener};
use hubble_web::Hosts;
use runtime::{AdminPages, Process};
use tokio::net::TcpListener;

pub use self::args::{Args, PageAddress};
use self::discovery::Discovery;

/// Runs the relay until it is stopped.
///
/// # Errors
/// If an option is wrong, or an address is taken.
pub async fn run(args: Args) -> Result<ExitCode> {
    let process = Process::start(&args.log, &[])?;
    start(&process, &args).await?;
    Ok(process.until_end().await?)
}

/// Starts the relay's tasks. Returns the address at which it serves.
///
/// # Errors
/// As [`run`].
pub async fn start(process: &Process, args: &Args) -> Result<std::net::SocketAddr> {
    let (server_tls, client_tls) = (args.server_tls()?, args.client_tls()?);
    let bind = async |address| TcpListener::bind(address).await.with_context(|| format!("listen on {address}"));
    let listener = bind(args.listen_address).await?;
    let (address, (health, of_health)) = (listener.local_addr()?, Health::new().await);
    if let Some(address) = args.health_listen_address {
        let (listener, routes) = (Listener::Tcp(bind(address).await?, None), of_health.clone().into_axum_router());
        process.tasks.spawn("health", transport::serve(listener, move |_| routes.clone()));
    }
    let (discovery, nodes) = Discovery::new(args, client_tls);
    process.tasks.spawn("discovery", discovery.run(health, process.readiness.condition("the list of nodes")));
    process.registry.register(Box::new(metrics::NodeStates(nodes.clone())))?;
    if let Some(address) = args.metrics_listen_address {
        process.serve_admin(address, AdminPages::default()).await?;
    }
    let observer = Arc::new(observer::Observer::new(nodes, args));
    if let Some(address) = args.ui_listen_address.0 {
        let listener = bind(address).await.context("serve the web page: give another --ui-listen-address, or `off`")?;
        let routes = |hosts| hubble_web::routes(Arc::<observer::Observer>::clone(&observer), &args.ui_base_path, hosts);
        let local = routes(Hosts::Loopback);
        let remote = routes(Hosts::Any);
        // `kubectl port-forward` and SSH bring a browser's connection to loopback, wherever the page listens.
        let for_client = move |client: Option<IpAddr>| {
            let is_local = client.is_some_and(|ip| ip.to_canonical().is_loopback());
            if is_local || address.ip().is_loopback() { local.clone() } else { remote.clone() }
        };
        process.tasks.spawn("page", transport::serve(Listener::Tcp(listener, None), for_client));
        tracing::info!(%address, "web page started");
    }
    let observer = ObserverServer::from_arc(observer).max_decoding_message_size(256 << 10);
    let routes = of_health.add_service(observer).prepare().into_axum_router();
    process.tasks.spawn(
        "observer",
        transport::serve(Listener::Tcp(listener, server_tls.map(Arc::new)), move |_| routes.clone()),
    );
    tracing::info!(%address, "relay started");
    Ok(address)
}
