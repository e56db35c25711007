//! Opens a connection to another member.

use std::{io, path::PathBuf, sync::Arc, time::SystemTime};

use certificates::{Authorities, Pair};
use nix::sys::socket::{setsockopt, sockopt::TcpUserTimeout};
use rustls::{ClientConfig, RootCertStore, pki_types::ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{
    PATIENCE,
    frames::{Connection, Hello, Welcome},
};
use crate::config::{PeerTls, peer_address};

#[derive(Clone)]
pub(crate) struct Dialer(Option<Files>);

/// They are read for each connection, so that renewed ones count.
#[derive(Clone)]
struct Files {
    cert: PathBuf,
    key: PathBuf,
    authorities: PathBuf,
    server_name: Option<String>,
}

// === impl Dialer ===

impl Dialer {
    /// # Errors
    /// When the files cannot be used.
    pub(crate) fn new(tls: Option<&PeerTls>) -> io::Result<Self> {
        let files = tls.map(|tls| {
            let (cert, key) = tls.client.clone().unwrap_or_else(|| (tls.cert_file.clone(), tls.key_file.clone()));
            Files { cert, key, authorities: tls.trusted_ca_file.clone(), server_name: tls.server_name.clone() }
        });
        files.as_ref().map(Files::read).transpose()?;
        Ok(Self(files))
    }

    pub(super) async fn connect(&self, url: &str, hello: &Hello) -> io::Result<(Connection, Welcome)> {
        let mut connection = tokio::time::timeout(PATIENCE, self.open(url)).await??;
        connection.send(hello, PATIENCE).await?;
        let welcome = connection.welcome(PATIENCE).await?;
        Ok((connection, welcome))
    }

    async fn open(&self, url: &str) -> io::Result<Connection> {
        let (is_secure, host, port) = peer_address(url).ok_or_else(|| io::Error::other("it is no peer URL"))?;
        let config = match (&self.0, is_secure) {
            (Some(files), true) => Some(files.read()?),
            (None, false) => None,
            (None, true) => return Err(io::Error::other("https:// needs --peer-cert-file and --peer-key-file")),
            (Some(_), false) => return Err(io::Error::other("with --peer-cert-file, members must use https://")),
        };
        let stream = TcpStream::connect((host, port)).await?;
        stream.set_nodelay(true)?;
        // After a long partition TCP would wait for minutes before it tries again.
        setsockopt(&stream, TcpUserTimeout, &(PATIENCE.as_millis() as u32))?;
        let Some(config) = config else { return Ok(Connection::new(Box::pin(stream))) };
        let name = self.0.as_ref().and_then(|files| files.server_name.as_deref()).unwrap_or(host);
        let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
        Ok(Connection::new(Box::pin(TlsConnector::from(Arc::new(config)).connect(name, stream).await?)))
    }
}

// === impl Files ===

impl Files {
    fn read(&self) -> io::Result<ClientConfig> {
        let now = SystemTime::now();
        let pair = Pair::read(&self.cert, &self.key, certificates::Purpose::Client, now).map_err(io::Error::other)?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(
            Authorities::read(&self.authorities, now).map_err(io::Error::other)?.certificates,
        );
        ClientConfig::builder_with_provider(Arc::new(certificates::crypto_provider()))
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_root_certificates(roots).with_client_auth_cert(pair.chain, pair.key))
            .map_err(io::Error::other)
    }
}
