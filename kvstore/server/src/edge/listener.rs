//! Listens at a TCP address or a Unix socket.

use std::{
    io,
    net::{IpAddr, SocketAddr, TcpListener, TcpStream},
    os::unix::{
        fs::PermissionsExt,
        net::{UnixListener, UnixStream},
    },
    path::{Path, PathBuf},
    sync::Arc,
};

use nix::sys::socket::{Backlog, listen};
use tokio::sync::watch;

use super::{Tls, socket::BoxedSocket};

/// Linux's error for an address family that it lacks.
const EAFNOSUPPORT: i32 = 97;

/// What a listener serves, and how.
#[derive(Clone, Default)]
pub(super) struct ListenerOptions {
    pub(super) tls: Option<Arc<Tls>>,
    /// Serve only health and metrics, never keys.
    pub(super) only_pages: bool,
    /// The user that clients without TLS act as.
    pub(super) user: Option<Arc<str>>,
}

/// A bound socket, not yet registered with a tokio runtime.
pub(crate) struct Listener {
    bound: Bound,
    options: ListenerOptions,
    /// No client is served before this becomes true.
    opened: Option<watch::Receiver<bool>>,
}

enum Bound {
    Tcp(TcpListener),
    Unix(UnixListener, PathBuf),
}

/// A listener that is registered with a runtime.
pub(crate) struct ActiveListener {
    listening: Listening,
    options: ListenerOptions,
}

enum Listening {
    Tcp(tokio::net::TcpListener),
    Unix(tokio::net::UnixListener),
}

/// An accepted connection, not yet registered with a runtime.
pub(crate) struct Accepted {
    socket: StdSocket,
    /// The client's address; `None` at a Unix socket.
    pub(crate) address: Option<IpAddr>,
    options: ListenerOptions,
}

enum StdSocket {
    Tcp(TcpStream),
    Unix(UnixStream),
}

/// A connection from which nothing was read yet.
pub(crate) struct IncomingConnection {
    pub(super) socket: BoxedSocket,
    pub(super) options: ListenerOptions,
}

/// A URL that cannot be listened on.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    #[error("cannot listen on {url:?}: {rule}")]
    Url { url: String, rule: &'static str },
    #[error("cannot listen on {url}: {source}; choose another with --listen-client-urls")]
    Bind { url: String, source: io::Error },
    #[error("cannot listen on {url}: another server answers there")]
    Taken { url: String },
}

// === impl ListenError ===

impl ListenError {
    /// The reason alone, without the URL and the flag for clients.
    pub(crate) fn cause(&self) -> String {
        match self {
            Self::Url { rule, .. } => (*rule).to_owned(),
            Self::Bind { source, .. } => source.to_string(),
            Self::Taken { .. } => "another server answers there".to_owned(),
        }
    }
}

// === impl Listener ===

impl Listener {
    /// Listens on `http://ADDRESS:PORT`, `https://ADDRESS:PORT` or `unix://PATH`.
    ///
    /// # Errors
    /// When the URL has another form, or the address is in use.
    pub(crate) fn bind(url: &str, tls: Option<&Arc<Tls>>) -> Result<Self, ListenError> {
        let refuse = |rule| ListenError::Url { url: url.to_owned(), rule };
        let failed = |source| ListenError::Bind { url: url.to_owned(), source };
        if let Some(path) = url.strip_prefix("unix://") {
            let path = PathBuf::from(path);
            if path.as_os_str().is_empty() {
                return Err(refuse("a Unix socket is given as unix:///path/to/socket"));
            }
            if UnixStream::connect(&path).is_ok() {
                return Err(ListenError::Taken { url: url.to_owned() });
            }
            // Nobody answers: the socket file was left by a process that died.
            std::fs::remove_file(&path).or_else(|error| match error.kind() {
                io::ErrorKind::NotFound => Ok(()),
                _ => Err(failed(error)),
            })?;
            let listener = UnixListener::bind(&path).map_err(failed)?;
            listener.set_nonblocking(true).map_err(failed)?;
            return Ok(Self { bound: Bound::Unix(listener, path), options: ListenerOptions::default(), opened: None });
        }
        let (address, tls) = match (url.strip_prefix("http://"), url.strip_prefix("https://"), tls) {
            (Some(address), ..) => (address, None),
            (_, Some(address), Some(tls)) => (address, Some(tls.clone())),
            (_, Some(_), None) => return Err(refuse("https:// needs --cert-file and --key-file, or --auto-tls")),
            _ => return Err(refuse("it must begin with http://, https:// or unix://")),
        };
        let address = address.trim_end_matches('/').replace("localhost", "127.0.0.1");
        let address: SocketAddr = address
            .parse()
            .map_err(|_| refuse("it must name an IP address and a port, as in http://127.0.0.1:2379"))?;
        let listener = match TcpListener::bind(address) {
            // `[::]` means all addresses, also on a kernel that was started without IPv6.
            Err(error) if address.ip().is_unspecified() && error.raw_os_error() == Some(EAFNOSUPPORT) => {
                TcpListener::bind(("0.0.0.0", address.port()))
            }
            bound => bound,
        };
        let listener = listener.map_err(failed)?;
        // The standard library lets 128 connections wait. After an outage all agents connect at once, and each one that is
        // dropped waits for seconds.
        listen(&listener, Backlog::MAXALLOWABLE).map_err(|error| failed(error.into()))?;
        listener.set_nonblocking(true).map_err(failed)?;
        Ok(Self {
            bound: Bound::Tcp(listener),
            options: ListenerOptions { tls, ..ListenerOptions::default() },
            opened: None,
        })
    }

    /// Listens on a Unix socket that only its owner can open, and whose clients act as `root`.
    ///
    /// # Errors
    /// When the socket cannot be created.
    pub(crate) fn of_root(path: &Path) -> Result<Self, ListenError> {
        let url = format!("unix://{}", path.display());
        let listener = Self::bind(&url, None)?.with_user(crate::core::auth::ROOT);
        // A client that connected before this line stays in the backlog. That is safe: only the owner can reach the
        // directory.
        let closed = std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600));
        closed.map_err(|source| ListenError::Bind { url, source })?;
        Ok(listener)
    }

    /// Makes clients without TLS act as this user.
    pub(crate) fn with_user(mut self, name: &str) -> Self {
        self.options.user = Some(name.into());
        self
    }

    /// Serves no client before `opened` becomes true.
    pub(crate) fn closed_until(mut self, opened: watch::Receiver<bool>) -> Self {
        self.opened = Some(opened);
        self
    }

    /// Waits until clients may be served. Returns false if the server stops before.
    pub(super) async fn is_open(&mut self) -> bool {
        match &mut self.opened {
            Some(opened) => opened.wait_for(|opened| *opened).await.is_ok(),
            None => true,
        }
    }

    /// Serves nothing but health and metrics.
    pub(crate) fn only_pages(mut self) -> Self {
        self.options.only_pages = true;
        self
    }

    pub(super) fn tls(&self) -> Option<&Arc<Tls>> {
        self.options.tls.as_ref()
    }

    /// The URL at which clients reach it.
    pub(crate) fn url(&self) -> String {
        match &self.bound {
            Bound::Tcp(listener) => {
                let scheme = if self.options.tls.is_some() { "https" } else { "http" };
                listener.local_addr().map(|address| format!("{scheme}://{address}")).unwrap_or_default()
            }
            Bound::Unix(_, path) => format!("unix://{}", path.display()),
        }
    }

    /// Registers the listener with the current runtime.
    ///
    /// # Errors
    /// When the process has too many open files.
    pub(crate) fn open(self) -> io::Result<ActiveListener> {
        let listening = match self.bound {
            Bound::Tcp(listener) => Listening::Tcp(tokio::net::TcpListener::from_std(listener)?),
            Bound::Unix(listener, _) => Listening::Unix(tokio::net::UnixListener::from_std(listener)?),
        };
        Ok(ActiveListener { listening, options: self.options })
    }
}

// === impl ActiveListener ===

impl ActiveListener {
    pub(crate) async fn accept(&self) -> io::Result<Accepted> {
        let (socket, address) = match &self.listening {
            Listening::Tcp(listener) => {
                let (stream, client) = listener.accept().await?;
                stream.set_nodelay(true)?;
                (StdSocket::Tcp(stream.into_std()?), Some(client.ip().to_canonical()))
            }
            Listening::Unix(listener) => (StdSocket::Unix(listener.accept().await?.0.into_std()?), None),
        };
        Ok(Accepted { socket, address, options: self.options.clone() })
    }
}

// === impl Accepted ===

impl Accepted {
    /// Registers the connection with the current runtime.
    ///
    /// # Errors
    /// When the process has too many open files.
    pub(crate) fn open(self) -> io::Result<IncomingConnection> {
        let socket: BoxedSocket = match self.socket {
            StdSocket::Tcp(stream) => Box::pin(tokio::net::TcpStream::from_std(stream)?),
            StdSocket::Unix(stream) => Box::pin(tokio::net::UnixStream::from_std(stream)?),
        };
        Ok(IncomingConnection { socket, options: self.options })
    }
}

// === impl IncomingConnection ===

impl IncomingConnection {
    /// Performs the TLS handshake, if the listener has TLS. Also returns the common name of the other side's certificate.
    pub(crate) async fn authenticate(self) -> io::Result<(BoxedSocket, Option<Arc<str>>)> {
        let Some(tls) = &self.options.tls else { return Ok((self.socket, None)) };
        let accepted = tls.accept(self.socket).await.map_err(|error| io::Error::other(error.text))?;
        let (stream, peer) = accepted.ok_or(io::ErrorKind::InvalidData)?;
        Ok((Box::pin(stream), peer.common_name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thousand_clients_can_connect_before_one_is_accepted() {
        let Bound::Tcp(listener) = Listener::bind("http://127.0.0.1:0", None).unwrap().bound else { unreachable!() };
        for _ in 0..1_000 {
            TcpStream::connect_timeout(&listener.local_addr().unwrap(), std::time::Duration::from_secs(5)).unwrap();
        }
    }
}
