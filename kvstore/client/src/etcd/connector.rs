//! How a connection to one of the endpoints is made: names looked up, files read and certificates shown anew each time.
//!
//! ```text
//!   a connection is needed ──> endpoint after the last one that took us ──> the one after it ──> ... ──> all failed
//! ```
//! One connection at a time carries everything. When it ends, the next endpoint is asked first, so that a server which
//! accepts and then says nothing costs one time-out and not every second request.

use std::{
    future::Future,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::{ClientConfig, RootCertStore, pki_types::ServerName};
use tokio::{net::UnixStream, time::timeout};
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};
use tower_service::Service;

use super::{
    dial::{Attempt, dial, first},
    known_store::Choice,
    listed::Listed,
    members::Members,
    stream::Stream,
};
use crate::{
    ConfigError, EtcdConfig,
    config::{Address, Files},
};

/// Of one endpoint, all addresses of its name and its handshake included: over a link of two seconds a handshake takes four.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Keep-alive on the connection: a question after so long a silence, and how long its answer may take. Cilium's 15 s and
/// 25 s leave a connection over a link that was cut for half a minute dead for as long again, because TCP backs off. More
/// often than every 5 s etcd takes for an attack.
const KEEP_ALIVE: (Duration, Duration) = (Duration::from_secs(6), Duration::from_secs(4));
/// The same if there is another endpoint to go to: a dead machine then costs 8 s, and a wrong guess little.
const KEEP_ALIVE_WITH_CHOICE: (Duration, Duration) = (Duration::from_millis(5_500), Duration::from_millis(2_500));
/// A member is also left when its machine has not acknowledged a request for so long, which needs no ping.
const UNACKNOWLEDGED: Duration = Duration::from_secs(3);

/// Clones share where the next connection begins.
#[derive(Clone)]
pub(super) struct Connector(Arc<Inner>);

struct Inner {
    config: EtcdConfig,
    members: Mutex<Members>,
    /// What the files said when they were last in order.
    tls: Mutex<Option<Arc<ClientConfig>>>,
    /// Authorities of which the log says already that they are left out.
    left_out: Mutex<Vec<String>>,
    /// The names in the certificate of the server that was connected last.
    server_names: Mutex<Option<Vec<String>>>,
}

// === impl Connector ===

impl Connector {
    /// Nothing is connected yet, but the files must be in order.
    pub(super) fn new(config: &EtcdConfig) -> Result<Self, ConfigError> {
        let files = config.certificates(runtime::wall())?;
        let (tls, left_out, server_names) = Default::default();
        let members = Mutex::new(Members::new(config, files.is_some()));
        let inner = Inner { config: config.clone(), members, tls, left_out, server_names };
        *inner.tls.lock() = files.map(|files| inner.client_config(files).map(Arc::new)).transpose()?;
        Ok(Self(Arc::new(inner)))
    }

    pub(super) fn endpoints(&self) -> Vec<String> {
        self.0.config.endpoints.clone()
    }

    /// Whether there is more than one address to connect to.
    pub(super) fn has_choice(&self) -> bool {
        let in_file = || self.0.config.current_ips().is_ok_and(|ips| ips.is_some_and(|ips| ips.len() > 1));
        self.0.members.lock().has_choice() || in_file()
    }

    pub(super) fn sync_interval(&self) -> Option<Duration> {
        self.0.config.auto_sync_interval.filter(|nanos| *nanos > 0).map(Duration::from_nanos)
    }

    /// Takes the client URLs of the members. The configured endpoints stay, whatever the list says.
    pub(super) fn learn<'a>(&self, store_id: u64, urls: impl Iterator<Item = &'a String>) {
        self.0.members.lock().learn(store_id, urls.map(String::as_str));
    }

    pub(super) fn in_use(&self) -> Option<String> {
        self.0.members.lock().in_use()
    }

    pub(super) fn is_tls(&self) -> bool {
        self.0.tls.lock().is_some()
    }

    pub(super) fn server_names(&self) -> Option<Vec<String>> {
        self.0.server_names.lock().clone()
    }

    /// A channel that connects when it is first used, and again whenever its connection ended.
    pub(super) fn channel(&self) -> Channel {
        let config = &self.0.config;
        // Servers see this name where they look at it at all; which one we are connected to may change.
        let authority = match self.0.members.lock().first_configured() {
            Some(Address::Tcp { authority, .. }) => authority.clone(),
            _ => "localhost".to_owned(),
        };
        let scheme = if self.is_tls() { "https" } else { "http" };
        let origin = Uri::builder().scheme(scheme).authority(authority).path_and_query("/").build();
        let keep_alive = if self.has_choice() || config.may_change() { KEEP_ALIVE_WITH_CHOICE } else { KEEP_ALIVE };
        // The connector does TLS itself: the channel shall not know of it.
        let mut endpoint = Endpoint::from_static("http://etcd")
            .keep_alive_while_idle(true)
            .http2_keep_alive_interval(config.keep_alive_time.unwrap_or(keep_alive.0))
            .keep_alive_timeout(config.keep_alive_timeout.unwrap_or(keep_alive.1));
        if let Ok(origin) = origin {
            endpoint = endpoint.origin(origin);
        }
        endpoint.connect_with_connector_lazy(self.clone())
    }

    /// Asks each endpoint once, beginning after the one that took us last. A dead machine does not hold up the next.
    async fn connect(self) -> io::Result<Listed> {
        if self.0.config.current_ips().map_err(io::Error::other)?.is_some() {
            self.0.members.lock().configure(&self.0.config);
        }
        let (endpoints, known) = {
            let members = self.0.members.lock();
            (members.to_try(), members.known_store())
        };
        let Choice { usable: endpoints, refused } = match known {
            Some(known) => known.choose(&self.0.config, endpoints).await,
            None => Choice { usable: endpoints, ..Choice::default() },
        };
        let attempt = |(name, address): (String, Address)| -> Attempt<(String, Address), _> {
            let inner = Arc::clone(&self.0);
            Box::pin(async move {
                let late = |_| Err(io::Error::other(format!("no connection within {CONNECT_TIMEOUT:?}")));
                let dialled = timeout(CONNECT_TIMEOUT, inner.dial(&address)).await.unwrap_or_else(late);
                ((name, address.clone()), dialled.map(|stream| (address, stream)))
            })
        };
        let (address, stream) = first(endpoints, attempt).await.map_err(|failed| {
            self.0.members.lock().recall(&self.0.config);
            let failed = failed.iter().map(|((name, _), error)| format!("{name}: {error}"));
            let refused = refused.iter().map(|name| format!("{name}: it has the store from before a recovery"));
            io::Error::other(Vec::from_iter(failed.chain(refused)).join("; "))
        })?;
        let stream = Listed::new(stream, &address, &self.0.config);
        self.0.members.lock().connected(address);
        Ok(stream)
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Listed>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<Listed>>> + Send>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _uri: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move { connector.connect().await.map(TokioIo::new) })
    }
}

// === impl Inner ===

impl Inner {
    async fn dial(&self, address: &Address) -> io::Result<Stream> {
        let (authority, host) = match address {
            Address::Unix(path) => return Ok(Stream::Unix(UnixStream::connect(path).await?)),
            Address::Tcp { authority, host } => (authority, host),
        };
        let stream = dial(authority).await?;
        stream.set_nodelay(true)?;
        if self.config.endpoints.len() > 1 || self.config.may_change() {
            socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(UNACKNOWLEDGED))?;
        }
        let known = self.tls.lock().clone();
        let Some(known) = known else { return Ok(Stream::Tcp(stream)) };
        let name = ServerName::try_from(host.clone()).map_err(io::Error::other)?;
        let tls = TlsConnector::from(self.files(known).await).connect(name, stream).await?;
        let shown = tls.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let parsed = shown.and_then(|der| x509_parser::parse_x509_certificate(der).ok());
        *self.server_names.lock() = Some(parsed.map(|(_, leaf)| certificates::names_of(&leaf)).unwrap_or_default());
        Ok(Stream::Tls(Box::new(tls)))
    }

    /// What the files say now; what they said before, while they are being exchanged.
    async fn files(&self, known: Arc<ClientConfig>) -> Arc<ClientConfig> {
        let config = self.config.clone();
        let read = tokio::task::spawn_blocking(move || config.certificates(runtime::wall())).await;
        match read.map(|files| files?.map(|files| self.client_config(files)).transpose()) {
            Ok(Ok(Some(fresh))) => {
                let fresh = Arc::new(fresh);
                *self.tls.lock() = Some(Arc::clone(&fresh));
                fresh
            }
            Ok(Err(error)) => {
                let error = runtime::chain(&error);
                tracing::warn!(error, "cannot use the certificate files: connecting with the previous ones");
                known
            }
            // The read was aborted with its runtime.
            Ok(Ok(None)) | Err(_) => known,
        }
    }

    fn client_config(&self, files: Files) -> Result<ClientConfig, ConfigError> {
        let left_out = files.ca.as_ref().map(|ca| ca.left_out.clone()).unwrap_or_default();
        let said = std::mem::replace(&mut *self.left_out.lock(), left_out.clone());
        for problem in left_out.iter().filter(|problem| !said.contains(problem)) {
            tracing::warn!("{problem}");
        }
        client_config(files)
    }
}

fn client_config(files: Files) -> Result<ClientConfig, ConfigError> {
    let unusable = |why: rustls::Error| ConfigError::Tls { why: why.to_string() };
    let mut roots = RootCertStore::empty();
    for certificate in files.ca.into_iter().flat_map(|ca| ca.certificates) {
        roots.add(certificate).map_err(unusable)?;
    }
    let provider = Arc::new(certificates::crypto_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(unusable)?.with_root_certificates(roots);
    let mut config = match files.pair {
        Some(pair) => builder.with_client_auth_cert(pair.chain, pair.key).map_err(unusable)?,
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}
