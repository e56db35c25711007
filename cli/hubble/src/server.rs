//! Which server a command asks, and how.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use hubble_flows::transport::{self, ClientTls, Target, Trust};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::port_forward;

const RELAY: &str = "localhost:4245";
/// The authorities of the system, where the usual distributions have them.
const SYSTEM_AUTHORITIES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

#[derive(clap::Args)]
#[command(next_help_heading = "Server")]
pub(crate) struct Options {
    /// A relay or an agent: HOST:PORT, tls://HOST:PORT or unix://PATH [default: localhost:4245, else the agent of this host]
    #[arg(long, env = "HUBBLE_SERVER", value_name = "ADDRESS")]
    server: Option<String>,
    #[command(flatten)]
    kubernetes: port_forward::Options,
    /// Time limit for the connection
    #[arg(long, default_value = "5s", value_parser = cli_support::timeout)]
    timeout: Duration,
    /// Time limit for the beginning of an answer
    #[arg(long, default_value = "12s", value_parser = cli_support::timeout)]
    request_timeout: Duration,
    /// Connect with TLS; each of the following options implies it
    #[arg(long, env = "HUBBLE_TLS")]
    tls: bool,
    /// Authorities of the server's certificate [default: those of the system]
    #[arg(long, env = "HUBBLE_TLS_CA_CERT_FILES", value_name = "FILE,...", value_delimiter = ',')]
    tls_ca_cert_files: Vec<PathBuf>,
    /// Name in the server's certificate [default: its host]
    #[arg(long, env = "HUBBLE_TLS_SERVER_NAME", value_name = "NAME")]
    tls_server_name: Option<String>,
    /// Certificate to show to the server
    #[arg(long, env = "HUBBLE_TLS_CLIENT_CERT_FILE", value_name = "FILE", requires = "tls_client_key_file")]
    tls_client_cert_file: Option<PathBuf>,
    /// Its key
    #[arg(long, env = "HUBBLE_TLS_CLIENT_KEY_FILE", value_name = "FILE", requires = "tls_client_cert_file")]
    tls_client_key_file: Option<PathBuf>,
    /// Do not check the server's certificate
    #[arg(long, env = "HUBBLE_TLS_ALLOW_INSECURE")]
    tls_allow_insecure: bool,
}

pub(crate) struct Server {
    pub(crate) target: Target,
    pub(crate) channel: Channel,
    request_timeout: Duration,
    is_forwarded: bool,
}

impl Options {
    pub(crate) async fn server(&self) -> Result<Server> {
        let socket = Path::new(api::paths::SOCKET).with_file_name(hubble_flows::SOCKET_NAME);
        let (tls, request_timeout) = (self.tls(), self.request_timeout);
        if self.kubernetes.is_given() {
            ensure!(self.server.is_none(), "give a Kubernetes cluster or --server (HUBBLE_SERVER), not both");
            let (target, channel) = self.kubernetes.connect(tls, self.timeout).await?;
            return Ok(Server { target, channel, request_timeout, is_forwarded: true });
        }
        let target = match &self.server {
            Some(server) => Target::parse(server, tls.clone()),
            None if tls.is_none() && socket.exists() && tokio::net::TcpStream::connect(RELAY).await.is_err() => {
                Target::Unix(socket)
            }
            None => Target::parse(RELAY, tls.clone()),
        };
        ensure!(
            tls.is_none() || matches!(target, Target::Tls { .. }),
            "{target} has no TLS: leave the options for it out"
        );
        let channel = transport::channel(target.clone(), self.timeout, false);
        Ok(Server { target, channel, request_timeout, is_forwarded: false })
    }

    fn tls(&self) -> Option<(ClientTls, Option<String>)> {
        let own = self.tls_client_cert_file.clone().zip(self.tls_client_key_file.clone());
        let is_implied = own.is_some() || self.tls_server_name.is_some() || !self.tls_ca_cert_files.is_empty();
        let has_scheme = self.server.as_ref().is_some_and(|server| server.starts_with("tls://"));
        let of_system = || SYSTEM_AUTHORITIES.iter().map(PathBuf::from).filter(|path| path.exists()).take(1).collect();
        (self.tls || self.tls_allow_insecure || is_implied || has_scheme).then(|| {
            let trust = match (self.tls_allow_insecure, self.tls_ca_cert_files.is_empty()) {
                (true, _) => Trust::Anybody,
                (false, true) => Trust::Authorities(of_system()),
                (false, false) => Trust::Authorities(self.tls_ca_cert_files.clone()),
            };
            (ClientTls { own, trust }, self.tls_server_name.clone())
        })
    }
}

impl Server {
    pub(crate) async fn answer<T>(&self, request: impl Future<Output = Result<Response<T>, Status>>) -> Result<T> {
        let (target, limit) = (&self.target, self.request_timeout);
        let answer =
            tokio::time::timeout(limit, request).await.map_err(|_| anyhow!("{target}: no answer within {limit:?}"))?;
        answer.map(Response::into_inner).map_err(|status| self.error(&status))
    }

    pub(crate) fn error(&self, status: &Status) -> anyhow::Error {
        let is_of_connection = std::error::Error::source(status).is_some();
        let hint = match (&self.target, status.code()) {
            _ if !is_of_connection => "",
            (Target::Unix(_), _) => "; an agent needs --enable-hubble, and only root may ask it",
            (_, Code::Unavailable) if self.is_forwarded => "",
            (_, Code::Unavailable) => "; start `causeway hubble relay`, or give --server or --context",
            (Target::Tcp(_), _) => "; if it has TLS, give --tls",
            _ => "",
        };
        anyhow!("{}: {}{hint}", self.target, transport::reason(status))
    }
}
