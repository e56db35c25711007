//! Connects to an agent or a relay.

use std::error::Error;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::DuplexStream;
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};

use super::{ClientTls, Io};

/// A server that hangs is noticed after twice this time. Go's servers close connections that ping more often than every five
/// minutes without getting data in between, so only connections with a request ping; a relay's probes provide the data.
const PING: Duration = Duration::from_secs(10);
/// What a server may send ahead on one stream. The connection's window holds those of 64 streams, so that a reader who stops
/// does not stop the others.
const STREAM_WINDOW: u32 = 128 << 10;

/// Where a server is.
#[derive(Debug, Clone)]
pub enum Target {
    Unix(PathBuf),
    /// `HOST:PORT`.
    Tcp(String),
    Tls {
        address: String,
        server_name: String,
        files: ClientTls,
    },
}

/// A channel that connects when it is used, and again after a failure. `pings` makes it notice a server that hangs.
pub fn channel(target: Target, timeout: Duration, pings: bool) -> Channel {
    channel_with(target, timeout, pings, || std::future::ready(Ok(None)))
}

/// A channel over the streams that `dial` opens, such as those that Kubernetes forwards. The target's address is not dialled.
pub fn channel_through<F>(target: Target, timeout: Duration, dial: impl Fn() -> F + Send + 'static) -> Channel
where
    F: Future<Output = Result<DuplexStream, String>> + Send + 'static,
{
    channel_with(target, timeout, false, move || {
        let stream = dial();
        async { stream.await.map(Some) }
    })
}

fn channel_with<F>(target: Target, timeout: Duration, pings: bool, dial: impl Fn() -> F + Send + 'static) -> Channel
where
    F: Future<Output = Result<Option<DuplexStream>, String>> + Send + 'static,
{
    let origin = match &target {
        Target::Unix(_) => None,
        Target::Tcp(address) => format!("http://{address}").parse().ok(),
        Target::Tls { server_name, .. } => format!("https://{server_name}").parse().ok(),
    };
    let mut endpoint = Endpoint::from_static("http://localhost")
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(64 * STREAM_WINDOW);
    if let Some(origin) = origin {
        endpoint = endpoint.origin(origin);
    }
    if pings {
        endpoint = endpoint.http2_keep_alive_interval(PING).keep_alive_timeout(PING);
    }
    let target = Arc::new(target);
    endpoint.connect_with_connector_lazy(tower::service_fn(move |_| {
        let (target, given) = (Arc::clone(&target), dial());
        async move {
            let connected = tokio::time::timeout(timeout, async { target.connect(given.await?).await }).await;
            connected.unwrap_or_else(|_| Err(format!("no connection within {timeout:?}").into())).map(TokioIo::new)
        }
    }))
}

/// Why a request failed, without the layers that only say that one did.
pub fn reason(status: &tonic::Status) -> String {
    let causes = std::iter::successors(status.source(), |error| (*error).source());
    runtime::printable(&causes.last().map_or_else(|| status.message().to_owned(), ToString::to_string))
}

impl Target {
    /// Reads `unix://PATH`, or `HOST:PORT` with an optional scheme. `tls` gives the files and, unless it is the host, the name in
    /// the server's certificate.
    pub fn parse(text: &str, tls: Option<(ClientTls, Option<String>)>) -> Self {
        if let Some(path) = text.strip_prefix("unix://").or(text.strip_prefix("unix:")) {
            return Self::Unix(path.into());
        }
        let address = text.split_once("://").map_or(text, |(_, address)| address).trim_start_matches('/').to_owned();
        let Some((files, name)) = tls else { return Self::Tcp(address) };
        let host = address.rsplit_once(':').map_or(&*address, |(host, _)| host).trim_matches(['[', ']']).to_owned();
        Self::Tls { address, server_name: name.unwrap_or(host), files }
    }

    async fn connect(&self, given: Option<DuplexStream>) -> Result<Box<dyn Io>, Box<dyn Error + Send + Sync>> {
        let stream: Box<dyn Io> = match (given, self) {
            (Some(stream), _) => Box::new(stream),
            (None, Self::Unix(path)) => Box::new(UnixStream::connect(path).await?),
            (None, Self::Tcp(address) | Self::Tls { address, .. }) => {
                let stream = TcpStream::connect(address.clone()).await?;
                stream.set_nodelay(true)?;
                Box::new(stream)
            }
        };
        let Self::Tls { server_name, files, .. } = self else { return Ok(stream) };
        let config = files.load().map_err(|error| runtime::chain(&error))?;
        let name = ServerName::try_from(server_name.clone())?;
        Ok(Box::new(TlsConnector::from(Arc::new(config)).connect(name, stream).await?))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix://{}", path.display()),
            Self::Tcp(address) | Self::Tls { address, .. } => f.write_str(address),
        }
    }
}
