//! Admits connections: every new connection passes here before anything is served.
//!
//! ```text
//!  accepted ──admit──> ConnectionPermit ──handshake (TLS, first bytes; one timeout)──> served
//!     at the limit: closes the oldest connection in a handshake, else the oldest without a request, else the new one;
//!     those of an address with more than half of the places go first
//! ```
//! Silent clients cannot block others: real clients finish this phase in milliseconds.

mod connection_limiter;
mod first_bytes;

use std::{net::IpAddr, sync::Arc, time::Duration};

use tokio::time::timeout;

use super::{Peer, listener::IncomingConnection, socket::BoxedSocket, tls::HandshakeError};
use crate::metrics::Connections;

use connection_limiter::ConnectionLimiter;
pub(super) use connection_limiter::{ActivityMarker, ConnectionPermit};
pub(super) use first_bytes::PeekedSocket;

/// Timeout for the TLS handshake and the first bytes together. etcd has no timeout for a handshake (an advisory of
/// 2026).
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of connections. It is lower if the process may open fewer than twice as many files: the other half is
/// for the disk and for connections that are being closed.
const MAX_CONNECTIONS: usize = 10_240;
/// Maximum number of connections in the handshake phase. A client needs a few milliseconds for it, so 2,048 admit about
/// 200,000 clients per second.
const MAX_HANDSHAKES: usize = 2_048;

#[derive(Clone)]
pub(crate) struct Admission {
    connection_limiter: Arc<ConnectionLimiter>,
    metrics: Connections,
    handshaking: Duration,
}

// === impl Admission ===

impl Admission {
    pub(crate) fn new(metrics: Connections) -> Self {
        let files = usize::try_from(runtime::max_open_files()).unwrap_or(usize::MAX);
        Self::with_bounds(metrics, MAX_CONNECTIONS.min(files / 2).max(1), MAX_HANDSHAKES, HANDSHAKE_TIMEOUT)
    }

    pub(super) fn with_bounds(
        metrics: Connections,
        connection_limiter: usize,
        handshaking: usize,
        within: Duration,
    ) -> Self {
        let connection_limiter = ConnectionLimiter::new(connection_limiter, handshaking, metrics.clone());
        Self { connection_limiter: Arc::new(connection_limiter), metrics, handshaking: within }
    }

    /// Admits a new connection; `None` if the limit is reached and all others are in use.
    pub(super) fn admit(&self, address: Option<IpAddr>) -> Option<ConnectionPermit> {
        ConnectionLimiter::admit(&self.connection_limiter, address)
    }

    /// Completes the TLS handshake and detects the protocol from the first bytes.
    pub(super) async fn handshake(
        &self,
        incoming: IncomingConnection,
        permit: &ConnectionPermit,
    ) -> Option<(PeekedSocket<BoxedSocket>, Peer)> {
        let mut stage = Stage::Handshake;
        let handshaking = async {
            let (socket, mut peer) = match incoming.options.tls {
                None => (incoming.socket, Peer { common_name: incoming.options.user, ..Peer::default() }),
                Some(tls) => match tls.accept(incoming.socket).await {
                    Ok(None) => return Err(None),
                    Ok(Some((stream, peer))) => {
                        self.metrics.tls_handshake();
                        (Box::pin(stream) as BoxedSocket, peer)
                    }
                    Err(refusal) => return Err(Some(refusal)),
                },
            };
            peer.only_pages = incoming.options.only_pages;
            stage = Stage::FirstBytes;
            let begun = first_bytes::read(socket).await.map_err(|_| None)?;
            Ok((begun.counted(self.metrics.clone()), peer))
        };
        let ended = tokio::select! {
            ended = timeout(self.handshaking, handshaking) => ended,
            () = permit.evicted() => return None,
        };
        match (ended, stage) {
            (Ok(Ok(begun)), _) => {
                permit.handshake_done();
                return Some(begun);
            }
            (Ok(Err(Some(refusal))), _) => self.refused(&refusal),
            // The client disconnected.
            (Ok(Err(None)), _) => {}
            (Err(_), Stage::Handshake) => {
                self.refused(&HandshakeError::slow(format!(
                    "no TLS handshake within {} s",
                    self.handshaking.as_secs()
                )));
            }
            (Err(_), Stage::FirstBytes) => self.metrics.closed("silent"),
        }
        None
    }

    /// Counts the end of an HTTP connection if we closed it.
    pub(super) fn ended(&self, error: &(dyn std::error::Error + 'static)) {
        tracing::debug!(error, "a connection ended");
        if let Some(reason) = reason(error) {
            self.metrics.closed(reason);
        }
    }

    /// One of [`CLOSE_REASONS`].
    pub(super) fn closed(&self, reason: &'static str) {
        self.metrics.closed(reason);
    }

    fn refused(&self, refusal: &HandshakeError) {
        self.metrics.handshake_failed(refusal.reason);
        self.metrics.closed("tls");
        if refusal.reason == "closed" {
            tracing::debug!(reason = refusal.reason, "{}", refusal.text);
        } else {
            tracing::warn!(reason = refusal.reason, "a client is refused: {}", refusal.text);
        }
    }
}

#[derive(Clone, Copy)]
enum Stage {
    Handshake,
    FirstBytes,
}

fn reason(error: &(dyn std::error::Error + 'static)) -> Option<&'static str> {
    if let Some(error) = error.downcast_ref::<hyper::Error>() {
        if error.is_parse_too_large() {
            return Some("too-large-head");
        }
        if error.is_parse() {
            return Some("not-http");
        }
        if error.is_timeout() {
            return Some("slow");
        }
    }
    if let Some(error) = error.downcast_ref::<h2::Error>() {
        return match error.reason()? {
            h2::Reason::ENHANCE_YOUR_CALM => Some("too-many-resets"),
            h2::Reason::NO_ERROR | h2::Reason::CANCEL => None,
            _ => Some("not-http"),
        };
    }
    reason(error.source()?)
}
