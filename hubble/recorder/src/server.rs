//! Serves this node's flows on a socket and to relays, and the metrics.

mod flows;
mod observer;
mod peers;
mod why;
mod window;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hubble_flows::pb::observer_server::ObserverServer;
use hubble_flows::pb::peer_server::PeerServer;
use hubble_flows::transport::{self, Health, Listener, ServerTls};
use model::Prefix;
use prometheus::Registry;
use runtime::Tasks;
use tonic::Status;
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;

use self::observer::Observer;
use self::peers::Peers;
use crate::agent_events::AgentEvents;
use crate::history::History;
use crate::metrics::OwnCounters;
use crate::recorder::Recorded;
use crate::{Config, Tables};

/// Between attempts to open a port, and between checks of its certificate.
const RETRY: Duration = Duration::from_secs(5);
const MAX_REQUEST: usize = 256 << 10;

pub(crate) struct Inputs {
    pub(crate) config: Config,
    pub(crate) tables: Tables,
    pub(crate) recorded: Recorded,
    pub(crate) agent_events: AgentEvents,
    pub(crate) history: Option<History>,
    pub(crate) counters: OwnCounters,
}

/// A TCP port that is served.
struct Port {
    /// The name of its alarm.
    part: &'static str,
    address: SocketAddr,
    /// An error says which option is missing.
    tls: Result<Option<Arc<ServerTls>>, &'static str>,
}

pub(crate) fn start(tasks: &Tasks, inputs: Inputs, registry: Registry) {
    let inputs = Arc::new(inputs);
    let (options, observer) = (&inputs.config.options, Observer::new(Arc::clone(&inputs)));
    tasks.spawn("hubble-socket", serve_socket(Arc::clone(&inputs), observer.clone()));
    if let Some(address) = options.hubble_listen_address {
        let files = (&options.hubble_tls_cert_file, &options.hubble_tls_key_file, &options.hubble_tls_client_ca_files);
        let missing = "set --hubble-tls-cert-file and --hubble-tls-key-file, or --hubble-disable-tls";
        let (port, inputs) =
            (Port::new("server", address, !options.hubble_disable_tls, files, missing), Arc::clone(&inputs));
        tasks.spawn("hubble-server", async move {
            let health = health().await;
            port.serve(&inputs.tables, |client| routes(&inputs, &observer, health.clone(), client)).await;
        });
    }
    if let Some(address) = options.hubble_metrics_server {
        let (cert, key) = (&options.hubble_metrics_server_tls_cert_file, &options.hubble_metrics_server_tls_key_file);
        let files = (cert, key, &options.hubble_metrics_server_tls_client_ca_files);
        let missing = "set --hubble-metrics-server-tls-cert-file and --hubble-metrics-server-tls-key-file";
        let port = Port::new("metrics-server", address, options.hubble_metrics_server_enable_tls, files, missing);
        let page = move || {
            std::future::ready(
                prometheus::TextEncoder::new().encode_to_string(&registry.gather()).map_err(|it| it.to_string()),
            )
        };
        let (pages, tables) = (Router::new().route("/metrics", axum::routing::get(page)), inputs.tables.clone());
        tasks.spawn("hubble-metrics-server", async move { port.serve(&tables, |_| pages.clone()).await });
    }
}

async fn serve_socket(inputs: Arc<Inputs>, observer: Observer) {
    let Config { options, agent_socket, bind, .. } = &inputs.config;
    let path =
        options.hubble_socket_path.clone().unwrap_or_else(|| agent_socket.with_file_name(hubble_flows::SOCKET_NAME));
    let listener = loop {
        match bind(&path) {
            Ok(listener) => break listener,
            Err(error) => inputs.tables.report("socket", Some(format!("cannot listen on {}: {error}", path.display()))),
        }
        runtime::sleep(RETRY).await;
    };
    inputs.tables.report("socket", None);
    let health = health().await;
    transport::serve(Listener::Unix(listener), |_| routes(&inputs, &observer, health.clone(), None)).await;
}

async fn health() -> Routes {
    let (health, routes) = Health::new().await;
    health.report(true).await;
    routes
}

fn routes(inputs: &Arc<Inputs>, observer: &Observer, health: Routes, client: Option<IpAddr>) -> Router {
    let of_guard = Arc::clone(inputs);
    let guard = move |request| of_guard.refusal(client).map_or(Ok(request), Err);
    let observer = ObserverServer::new(observer.clone()).max_decoding_message_size(MAX_REQUEST);
    let peers = PeerServer::new(Peers(Arc::clone(inputs)));
    let routes = health.add_service(InterceptedService::new(observer, guard.clone()));
    routes.add_service(InterceptedService::new(peers, guard)).prepare().into_axum_router()
}

// === impl Inputs ===

impl Inputs {
    /// Meshed clusters often share an authority, so a certificate alone does not say that its holder may read. The address is
    /// looked up for each request, because a cluster may become known after its relay has connected.
    fn refusal(&self, client: Option<IpAddr>) -> Option<Status> {
        let ipcache = self.tables.ipcache.snapshot();
        let cluster = &Prefix::host(client?).widening().find_map(|prefix| ipcache.get(&prefix))?.origin.cluster;
        let is_allowed = |name: &String| name == "*" || name == cluster.as_str();
        let own = &self.config.own.cluster;
        (cluster != own && !self.config.options.hubble_allow_clusters.iter().any(is_allowed)).then(|| {
            Status::permission_denied(format!(
                "cluster {own} does not show its flows to {cluster}: see --hubble-allow-clusters"
            ))
        })
    }
}

// === impl Port ===

impl Port {
    fn new(
        part: &'static str,
        address: SocketAddr,
        has_tls: bool,
        (cert, key, authorities): (&Option<PathBuf>, &Option<PathBuf>, &Vec<PathBuf>),
        missing: &'static str,
    ) -> Self {
        let tls =
            cert.clone().zip(key.clone()).map(|(cert, key)| Arc::new(ServerTls::new(cert, key, authorities.clone())));
        Self { part, address, tls: if has_tls { tls.map(Some).ok_or(missing) } else { Ok(None) } }
    }

    async fn serve(self, tables: &Tables, routes: impl Fn(Option<IpAddr>) -> Router + Send + Sync) {
        let Self { part, address, tls } = self;
        let report =
            |problem: Option<String>| tables.report(part, problem.map(|why| format!("Hubble at {address}: {why}")));
        let tls = match tls {
            Ok(tls) => tls,
            Err(missing) => {
                report(Some(format!("nothing is served: {missing}")));
                return std::future::pending().await;
            }
        };
        let listener = loop {
            match tokio::net::TcpListener::bind(address).await {
                Ok(listener) => break Listener::Tcp(listener, tls.clone()),
                Err(error) => report(Some(format!("cannot listen: {error}"))),
            }
            runtime::sleep(RETRY).await;
        };
        let check = async {
            loop {
                report(tls.as_ref().and_then(|tls| tls.load().err()).map(|error| runtime::chain(&error)));
                runtime::sleep(RETRY).await;
            }
        };
        tokio::select! {
            () = transport::serve(listener, routes) => {}
            () = check => {}
        }
    }
}
