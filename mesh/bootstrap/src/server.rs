//! `causeway join-server`: issues certificates to hosts that have the token.
//!
//! ```text
//!   TCP ──ConnectionLimiter──> TLS ──> POST /v1/join ──> right secret? ──> sign, add the store's user, respond, log
//!                                                             └─ no: 403 after a delay that grows, log
//! ```
//! `/v1/server` works alike, with a secret of its own, and gives the authorities' keys to a further server. A secret is read for every request, so a renewed token is valid at once. A host becomes a
//! user of the store before it gets its certificate. The store authenticates its clients, so before any other host has
//! joined only the first one can use it.

mod config;
mod connection_limiter;
mod failover;
mod name_in_use;
mod own_agent;

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use certificates::authority::Authority;
use clustermesh::Own;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Response, StatusCode};
use hyper_util::rt::TokioIo;
use model::{ClusterName, ClusterOptions, NodeName};
use runtime::Process;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use self::connection_limiter::{ConnectionLimiter, ConnectionPermit};
pub use self::own_agent::AskAgent;
use self::own_agent::{OwnAgent, Settings};
use crate::accounts::{Accounts, user};
use crate::config_files::Features;
use crate::hosts::Hosts;
use crate::protocol::{
    Answer, FORMER_MEMBERS, FORMER_MEMBERS_PATH, MAX_BODY, MAX_ENDPOINTS, NODE_ADDRESS, PATH, Refusal, Request,
    SERVER_PATH, TAKE_OVER,
};
use crate::token::Secret;
use crate::{ServerKit, files, hubble, servers};

/// Default port of the join server, next to the store's ports.
pub(crate) const PORT: u16 = 2381;

/// Timeout for the TLS handshake, and for receiving the request. The response to a wrong token may be delayed by as
/// much again.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Run the server through which other hosts join this cluster
#[derive(Debug, Clone, clap::Args)]
#[command(args_override_self = true)]
pub struct Args {
    /// YAML file with options as keys; may be given several times, later files win. Flags, environment and --config-dir
    /// have precedence
    #[arg(long, value_name = "FILE")]
    pub config: Vec<PathBuf>,
    /// Directory with one file per option, such as a mounted ConfigMap
    #[arg(long)]
    pub config_dir: Option<PathBuf>,
    /// Name and ID of the cluster
    #[command(flatten)]
    pub own: Own,
    /// Client configuration of the cluster's store, whose endpoints are sent to joining hosts: etcd.config=FILE
    #[arg(long, default_value = "", value_name = "KEY=VALUE,...")]
    pub kvstore_opt: String,
    /// Address to listen on
    #[arg(long, default_value_t = SocketAddr::from(([0, 0, 0, 0], PORT)), value_parser = runtime::listen_address)]
    pub join_listen_addr: SocketAddr,
    /// Directory with the cluster's authority, the store's certificate and the join secret
    #[arg(long, default_value = "/etc/causeway/pki")]
    pub pki_dir: PathBuf,
    /// What hosts that join write into their options
    #[command(flatten)]
    pub features: Features,
    /// Logging options
    #[command(flatten)]
    pub log: runtime::LogOptions,
}

struct Server {
    authority: Authority,
    secret: PathBuf,
    /// The response to every host, without its certificates.
    answer: Answer,
    limiter: ConnectionLimiter,
    pki: PathBuf,
    /// `None`: the cluster was created by a release without users in the store, so every certificate has full access.
    accounts: Option<Accounts>,
    names: name_in_use::Names,
    agent: OwnAgent,
}

/// Runs until a signal arrives.
///
/// # Errors
///
/// When a file cannot be used, or the address is taken.
pub async fn run(args: Args, ask_agent: AskAgent) -> Result<ExitCode> {
    let process = Process::start(&args.log, &[("clusterName", args.own.name.to_string())])?;
    args.own.check()?;
    let (server, tls) = config::load(&args, ask_agent).await?;
    let server = Arc::new(server);
    let address = args.join_listen_addr;
    let listener = TcpListener::bind(address).await.with_context(|| format!("listen on {address}"))?;
    tracing::info!(%address, "hosts can join");
    process.tasks.spawn("store-users", keep_users_in_sync(Arc::clone(&server), args.own.name.clone()));
    process.tasks.spawn("write-back-remotes", server.agent.clone().write_back_remotes());
    process.tasks.spawn("join-server", accept(listener, TlsAcceptor::from(Arc::new(tls)), server));
    Ok(process.until_end().await?)
}

async fn keep_users_in_sync(server: Arc<Server>, cluster: ClusterName) {
    match &server.accounts {
        Some(accounts) => {
            tokio::join!(accounts.keep_in_sync(), accounts.keep_members(cluster));
        }
        None => {
            tracing::warn!("the cluster was created without users in its store: every host has full access to it");
            std::future::pending().await
        }
    }
}

async fn accept(listener: TcpListener, tls: TlsAcceptor, server: Arc<Server>) {
    // Dropped with this future, which closes all connections.
    let mut connections = tokio::task::JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, peer)) => {
                    let Some(permit) = server.limiter.admit(peer.ip(), runtime::now()) else {
                        tracing::warn!(%peer, "a connection is refused: there are too many");
                        continue;
                    };
                    connections.spawn(serve(stream, peer, tls.clone(), Arc::clone(&server), permit));
                }
                Err(error) => {
                    // Usually too many open files: connections that end free some.
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn serve(stream: TcpStream, peer: SocketAddr, tls: TlsAcceptor, server: Arc<Server>, _permit: ConnectionPermit) {
    let stream = match tokio::time::timeout(REQUEST_TIMEOUT, tls.accept(stream)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => return tracing::info!(%peer, %error, "a handshake failed"),
        Err(_) => return tracing::info!(%peer, "a handshake took too long"),
    };
    let service = hyper::service::service_fn(|request| {
        let server = Arc::clone(&server);
        async move { Ok::<_, Infallible>(server.respond(request, peer.ip()).await) }
    });
    let connection = hyper::server::conn::http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(MAX_BODY)
        .serve_connection(TokioIo::new(stream), service);
    // Requests have their own timeout; this one closes connections that never send one.
    if let Ok(Err(error)) = tokio::time::timeout(REQUEST_TIMEOUT + connection_limiter::MAX_DELAY, connection).await {
        tracing::debug!(%peer, %error, "a connection failed");
    }
}

// === impl Server ===

impl Server {
    async fn respond(&self, request: hyper::Request<Incoming>, peer: IpAddr) -> Response<Full<Bytes>> {
        let is_server = request.uri().path() == SERVER_PATH;
        let names_members = request.uri().path() == FORMER_MEMBERS_PATH;
        if request.uri().path() != PATH && !is_server && !names_members {
            return refuse(StatusCode::NOT_FOUND, "there is only /v1/join, /v1/server and /v1/former-members");
        }
        if request.method() != Method::POST {
            return refuse(StatusCode::METHOD_NOT_ALLOWED, "/v1/join takes POST");
        }
        let headers = request.headers();
        let told = headers.get(NODE_ADDRESS).and_then(|value| value.to_str().ok()?.parse().ok());
        let (address, takes_over) = (told.unwrap_or(peer.to_canonical()), headers.contains_key(TAKE_OVER));
        let named = headers.get(FORMER_MEMBERS).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let former: Vec<IpAddr> = named.split(',').filter_map(|word| word.parse().ok()).take(MAX_ENDPOINTS).collect();
        let body = tokio::time::timeout(REQUEST_TIMEOUT, Limited::new(request.into_body(), MAX_BODY).collect()).await;
        let Ok(Ok(body)) = body else {
            return refuse(StatusCode::BAD_REQUEST, "the request is too large, or came too slowly");
        };
        let Ok(request) = serde_json::from_slice::<Request>(&body.to_bytes()) else {
            return refuse(StatusCode::BAD_REQUEST, "the request cannot be read: do both hosts run the same version?");
        };
        // Another server may have renewed the secret, or revoked the host.
        if let Some(accounts) = &self.accounts
            && let Err(error) = accounts.take_shared_files().await
        {
            let error = format!("{error:#}");
            tracing::warn!(%peer, error, "nobody can join");
            let why = format!("it cannot tell whether the token has been renewed, so ask another server: {error}");
            return refuse(StatusCode::SERVICE_UNAVAILABLE, &why);
        }
        let secret = match files::read(&if is_server { self.pki.join(servers::SECRET) } else { self.secret.clone() }) {
            Ok(text) => Secret::of_file(&text.unwrap_or_default()),
            Err(error) => {
                tracing::error!(error = format!("{error:#}"), "nobody can join");
                return refuse(StatusCode::INTERNAL_SERVER_ERROR, "the join secret cannot be read: see the log there");
            }
        };
        if !secret.matches(&request.secret) {
            let wait = self.limiter.record_failure(peer, runtime::now());
            tracing::warn!(%peer, ?wait, "a host sent a wrong token");
            tokio::time::sleep(wait).await;
            return refuse(StatusCode::FORBIDDEN, "wrong token");
        }
        self.limiter.clear_failures(peer);
        if names_members {
            tracing::info!(%peer, members = former.len(), "a host names the members of its former store");
            return match servers::note_former_hosts(&self.pki, &former) {
                Ok(()) => json(StatusCode::OK, &()),
                Err(error) => refuse(StatusCode::INTERNAL_SERVER_ERROR, &format!("{error:#}")),
            };
        }
        // A restored store brings the secret back, but not the members' authority.
        if is_server && !servers::admits_servers(&self.pki) {
            return refuse(StatusCode::CONFLICT, "it takes no servers yet: run `causeway token --server` there");
        }
        if is_server {
            tracing::info!(%peer, node = request.node_name, "a host becomes a server");
            return match ServerKit::read(&self.pki) {
                Ok(kit) => json(StatusCode::OK, &kit),
                Err(error) => refuse(StatusCode::INTERNAL_SERVER_ERROR, &format!("{error:#}")),
            };
        }
        let mut settings = match self.agent.admit().await {
            Ok(settings) => settings,
            Err(error) => {
                let error = format!("{error:#}");
                tracing::warn!(%peer, node = request.node_name, error, "a host cannot join");
                return refuse(StatusCode::SERVICE_UNAVAILABLE, &error);
            }
        };
        if self.answer.features.enable_wireguard {
            settings.options = settings.options.with_encryption_of(&ClusterOptions::wireguard());
        }
        // Every release that can encrypt tells its address.
        if (settings.options.has_wireguard() || settings.options.has_ipsec()) && told.is_none() {
            tracing::warn!(%peer, node = request.node_name, "a host that cannot encrypt is refused");
            return refuse(
                StatusCode::CONFLICT,
                "the cluster encrypts, which this host's release cannot: upgrade it first",
            );
        }
        self.admit(&request, &settings, peer, (!takes_over).then_some(address)).await
    }

    /// Admits a host that sent the right secret. Its name must be free, or registered at `address` if there is one.
    async fn admit(
        &self,
        request: &Request,
        settings: &Settings,
        peer: IpAddr,
        address: Option<IpAddr>,
    ) -> Response<Full<Bytes>> {
        let node = match NodeName::try_new(&request.node_name) {
            Ok(node) => node,
            Err(error) => return refuse(StatusCode::BAD_REQUEST, &error.to_string()),
        };
        let of_host = self.authority.sign(&request.certificate_request, &user(&node));
        let name = hubble::server_name(&self.answer.cluster_name);
        let (certificate, for_hubble) = match (of_host, self.authority.sign_server(&request.certificate_request, &name))
        {
            (Ok(certificate), Ok(for_hubble)) => (certificate, for_hubble),
            (Err(error), _) | (_, Err(error)) => return refuse(StatusCode::BAD_REQUEST, &error.to_string()),
        };
        if let Some(accounts) = &self.accounts {
            if let Err(error) = Hosts::change(&self.pki, |hosts| hosts.admit(&node)) {
                let error = format!("{error:#}");
                tracing::warn!(%peer, %node, error, "a host cannot join");
                return refuse(StatusCode::CONFLICT, &error);
            }
            if let Err(error) = accounts.sync().await {
                let error = format!("the cluster's store does not take it as a user yet: {error:#}");
                tracing::warn!(%peer, %node, error, "a host cannot join");
                return refuse(StatusCode::SERVICE_UNAVAILABLE, &error);
            }
        }
        if let Some(address) = address
            && let Err((status, error)) = self.names.check(&node, address).await
        {
            tracing::warn!(%peer, %node, error, "a host cannot join");
            return refuse(status, &error);
        }
        tracing::info!(%peer, %node, "a host joins");
        let answer = Answer {
            certificate,
            hubble_certificate: Some(for_hubble),
            features: Features { enable_wireguard: settings.options.has_wireguard(), ..self.answer.features },
            defaults_of: Some(settings.defaults.to_string()),
            options: settings.options.to_string(),
            ..self.answer.clone()
        };
        json(StatusCode::OK, &answer)
    }
}

fn refuse(status: StatusCode, why: &str) -> Response<Full<Bytes>> {
    json(status, &Refusal { error: why.to_owned() })
}

fn json(status: StatusCode, value: &impl serde::Serialize) -> Response<Full<Bytes>> {
    let body = serde_json::to_vec(value).expect("texts and numbers are always JSON");
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    response.headers_mut().insert("content-type", hyper::header::HeaderValue::from_static("application/json"));
    response
}
