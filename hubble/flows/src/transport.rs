//! Connections between agents, relays and commands: over a Unix socket, plain TCP, or TLS.

mod client;
mod server;
mod tls;

pub use self::client::{Target, channel, channel_through, reason};
pub use self::server::{Health, Listener, serve};
pub use self::tls::{ClientTls, ServerTls, TlsError, Trust};

/// The name under which a health check asks for the observer.
pub const HEALTH_SERVICE: &str = "hubble.server.Observer";

trait Io: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send {}

impl<T: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send> Io for T {}
