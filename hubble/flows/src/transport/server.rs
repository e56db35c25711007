//! Serves gRPC, or pages, to a limited number of connections.

use std::collections::VecDeque;
use std::error::Error;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::task::{AbortHandle, JoinSet};
use tokio_rustls::TlsAcceptor;
use tonic::service::Routes;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use super::{HEALTH_SERVICE, Io, ServerTls};

/// Connections that are served; and as many may be in their handshake, of which the oldest makes room for a new one. So clients
/// without a certificate cannot keep others out.
const MAX_CONNECTIONS: usize = 128;
const MAX_STREAMS: u32 = 64;
const HANDSHAKE: Duration = Duration::from_secs(10);
/// The connection of a client that has vanished ends after twice this time.
const PING: Duration = Duration::from_secs(30);

pub enum Listener {
    Unix(UnixListener),
    Tcp(TcpListener, Option<Arc<ServerTls>>),
}

/// What gRPC's health service says.
pub struct Health(HealthReporter);

impl Health {
    /// The service, which says that nothing is served until it is told otherwise.
    pub async fn new() -> (Self, Routes) {
        let (reporter, service) = tonic_health::server::health_reporter();
        let health = Self(reporter);
        health.report(false).await;
        (health, Routes::new(service))
    }

    pub async fn report(&self, is_serving: bool) {
        let status = if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing };
        self.0.set_service_status("", status).await;
        self.0.set_service_status(HEALTH_SERVICE, status).await;
    }
}

/// Serves until the future is dropped. `routes` gets the address of each client that has one.
pub async fn serve(listener: Listener, routes: impl Fn(Option<IpAddr>) -> Router + Send + Sync) {
    let (mut handshakes, mut connections) = (JoinSet::new(), JoinSet::new());
    let mut oldest_first = VecDeque::<AbortHandle>::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok(handshake) => {
                    oldest_first.retain(|handshake| !handshake.is_finished());
                    if oldest_first.len() >= MAX_CONNECTIONS {
                        oldest_first.pop_front().inspect(|oldest| oldest.abort());
                    }
                    oldest_first.push_back(handshakes.spawn(handshake));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a client of Hubble");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            },
            Some(ended) = handshakes.join_next() => match ended {
                Ok(Some((io, client))) if connections.len() < MAX_CONNECTIONS => {
                    connections.spawn(connection(io, routes(client)));
                }
                Ok(Some(_)) => tracing::warn!(MAX_CONNECTIONS, "Hubble has too many clients: refused another"),
                Ok(None) | Err(_) => {}
            },
            Some(ended) = connections.join_next() => if let Err(error) = ended {
                tracing::error!(%error, "the connection to a client of Hubble failed");
            },
        }
    }
}

type Greeted = Option<(Box<dyn Io>, Option<IpAddr>)>;

impl Listener {
    async fn accept(&self) -> io::Result<std::pin::Pin<Box<dyn Future<Output = Greeted> + Send>>> {
        Ok(match self {
            Self::Unix(listener) => {
                let io: Box<dyn Io> = Box::new(listener.accept().await?.0);
                Box::pin(async move { Some((io, None)) })
            }
            Self::Tcp(listener, tls) => {
                let ((stream, client), tls) = (listener.accept().await?, tls.clone());
                Box::pin(async move {
                    let greeted = tokio::time::timeout(HANDSHAKE, greet(stream, tls)).await.ok()?;
                    let io = greeted.inspect_err(|error| tracing::debug!(%error, %client, "no handshake")).ok()?;
                    Some((io, Some(client.ip().to_canonical())))
                })
            }
        })
    }
}

async fn greet(stream: TcpStream, tls: Option<Arc<ServerTls>>) -> Result<Box<dyn Io>, Box<dyn Error + Send + Sync>> {
    stream.set_nodelay(true)?;
    stream.readable().await?;
    let Some(tls) = tls else { return Ok(Box::new(stream)) };
    Ok(Box::new(TlsAcceptor::from(tls.current()?).accept(stream).await?))
}

async fn connection(io: Box<dyn Io>, routes: Router) {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HANDSHAKE);
    builder.http2().timer(TokioTimer::new()).max_concurrent_streams(MAX_STREAMS);
    builder.http2().keep_alive_interval(PING).keep_alive_timeout(PING);
    if let Err(error) = builder.serve_connection(TokioIo::new(io), TowerToHyperService::new(routes)).await {
        tracing::debug!(%error, "a connection to a client of Hubble has ended");
    }
}
