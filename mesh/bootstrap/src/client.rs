//! `causeway join`: the side of the joining host.

mod pin;
mod staged;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use certificates::{Authorities, authority};
use clustermesh::Own;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use model::NodeName;
use netlink::Netlink;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};

use self::staged::Staged;
use crate::config_files::Overrides;
use crate::first_host::host_of;
use crate::member::write_membership;
use crate::protocol::{
    Answer, FORMER_MEMBERS, FORMER_MEMBERS_PATH, MAX_ANSWER, NODE_ADDRESS, PATH, Refusal, Request, SERVER_PATH,
    TAKE_OVER,
};
use crate::server::PORT;
use crate::{Layout, ServerKit, Token};

/// Timeout for the connection, and again for the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for the response. After wrong tokens from this address the server delays it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(40);

/// Address of a join server: a name or an IP, with the default port unless another is given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    pub(crate) host: String,
    port: u16,
}

/// The host that joins.
pub struct Newcomer {
    /// The name of its node.
    pub node: NodeName,
    /// The address at which other nodes reach it; by default that from which it reaches the first host.
    pub address: Option<Ipv4Addr>,
    /// Whether its agent replaces a machine that has the name.
    pub take_over: bool,
}

/// Why a host could not join. No files were written.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// No connection.
    #[error(
        "cannot reach {0}: is that the address that `causeway up` printed, does causeway-join run there, and does a \
         firewall let TCP through?"
    )]
    Unreachable(Address, #[source] std::io::Error),
    /// The server's authority is not that of the token.
    #[error(
        "{0} does not belong to the cluster of the token: run `causeway token` on the cluster's first host, and \
         compare the address"
    )]
    WrongAuthority(Address),
    /// The certificate is expired or not valid yet.
    #[error("the certificate of {0} {1}: compare the clocks of both hosts (`date -u`)")]
    Clock(Address, &'static str),
    /// The certificate is for other host names.
    #[error("{0} belongs to the right cluster, but its certificate is for other names: {1}; use one of them")]
    WrongName(Address, String),
    /// Any other failure before the secret was sent.
    #[error("{0} does not respond like a join server: is the port right?")]
    Handshake(Address, #[source] std::io::Error),
    /// The secret is not the current one.
    #[error("{0} does not accept the token: it was renewed or mistyped; `causeway token` there prints the current one")]
    WrongToken(Address),
    /// The secret is not the one for servers.
    #[error(
        "{0} does not accept the token for a server: `causeway token --server` there prints the one that is needed"
    )]
    WrongServerToken(Address),
    /// The server has sent an empty file in the place of a key.
    #[error("nothing is changed: {address} has lost pki/{name}, so ask another server")]
    LostKey {
        /// The server.
        address: Address,
        /// The file.
        name: &'static str,
    },
    /// The server returned another error.
    #[error("{0} refuses: {1}")]
    Refused(Address, String),
    /// The response, or this host's files, cannot be used.
    #[error("cannot join this cluster")]
    Unusable(#[source] anyhow::Error),
}

/// Makes this host a member of the cluster. Its certificates and configuration files exist when this returns.
///
/// # Errors
///
/// [`JoinError`]; then nothing is written.
pub async fn join(layout: &Layout, address: &Address, token: &Token, host: &Newcomer) -> Result<Own, JoinError> {
    let unusable = |error: anyhow::Error| JoinError::Unusable(error);
    check_no_other_cluster(layout, token).map_err(unusable)?;
    let (key, certificate_request) = authority::request().map_err(|error| unusable(error.into()))?;
    let (answer, local) = ask_for_admission(address, token, host, certificate_request).await?;
    let own = answer.check(&token.pin).map_err(unusable)?;
    check_ipsec_key(layout, &answer).map_err(unusable)?;
    let staged = Staged::new(layout, &answer, &key).map_err(unusable)?;
    staged.reach_store(&answer).await.map_err(unusable)?;
    let address = host.address.or_else(|| other_than_default(local));
    let overrides = Overrides { address, pool: None, features: answer.features };
    staged.install(|| write_membership(layout, &own, &answer, overrides)).map_err(unusable)?;
    Ok(own)
}

/// Has a host that has joined admitted again, if the store does not know it. It keeps its certificates. Returns whether that was needed.
///
/// # Errors
///
/// [`JoinError`]; nothing is written.
pub async fn join_again(layout: &Layout, address: &Address, token: &Token, host: &Newcomer) -> Result<bool, JoinError> {
    if !crate::address_change::is_unknown_at(layout, address).await.map_err(JoinError::Unusable)? {
        return Ok(false);
    }
    let (_, certificate_request) = authority::request().map_err(|error| JoinError::Unusable(error.into()))?;
    ask_for_admission(address, token, host, certificate_request).await.map(|_| true)
}

/// Tells a server the members that this host has known, so that it can stop them if its store has replaced theirs.
///
/// # Errors
///
/// [`JoinError`], also with a server of 0.3.0.
pub async fn name_former_members(
    layout: &Layout,
    address: &Address,
    token: &Token,
    node: &NodeName,
) -> Result<(), JoinError> {
    let config = kvstore::load_config(&layout.store_client()).map_err(|error| JoinError::Unusable(error.into()))?;
    let known = kvstore::known_endpoints(&config);
    let hosts: Vec<&str> = known.iter().map(|url| host_of(url)).filter(|host| *host != address.host).collect();
    let (stream, _) = connect(address, token).await?;
    let request = Request {
        secret: token.secret.text().to_owned(),
        node_name: node.to_string(),
        certificate_request: String::new(),
    };
    ask(address, stream, FORMER_MEMBERS_PATH, &request, &[(FORMER_MEMBERS, hosts.join(","))]).await
}

/// Also returns this host's address on the way to the server.
async fn ask_for_admission(
    address: &Address,
    token: &Token,
    host: &Newcomer,
    certificate_request: String,
) -> Result<(Answer, IpAddr), JoinError> {
    let (stream, local) = connect(address, token).await?;
    let request =
        Request { secret: token.secret.text().to_owned(), node_name: host.node.to_string(), certificate_request };
    let mut headers = vec![(NODE_ADDRESS, host.address.map_or(local, IpAddr::V4).to_string())];
    headers.extend(host.take_over.then(|| (TAKE_OVER, "true".to_owned())));
    Ok((ask(address, stream, PATH, &request, &headers).await?, local))
}

/// The secret of IPsec is the administrator's to hand out.
fn check_ipsec_key(layout: &Layout, answer: &Answer) -> anyhow::Result<()> {
    anyhow::ensure!(
        !answer.options()?.has_ipsec() || crate::options_of(layout, "agent")?.contains_key("ipsec-key-file"),
        "the cluster encrypts by IPsec: copy its key here, and name the file by ipsec-key-file in {}",
        layout.process("agent").display()
    );
    Ok(())
}

/// Fetches what a further server needs. Also returns this host's address on the way there.
///
/// # Errors
///
/// [`JoinError`]; nothing is written.
pub async fn fetch_server_kit(
    address: &Address,
    token: &Token,
    node: &NodeName,
) -> Result<(ServerKit, IpAddr), JoinError> {
    let (stream, local) = connect(address, token).await?;
    let request = Request {
        secret: token.secret.text().to_owned(),
        node_name: node.to_string(),
        certificate_request: String::new(),
    };
    let kit = ask(address, stream, SERVER_PATH, &request, &[]).await.map_err(|error| match error {
        JoinError::WrongToken(address) => JoinError::WrongServerToken(address),
        other => other,
    });
    let kit: ServerKit = kit?;
    match kit.lost_key() {
        Some(name) => Err(JoinError::LostKey { address: address.clone(), name }),
        None => Ok((kit, local)),
    }
}

/// Refuses to replace certificates of another cluster, which something on this host may use.
fn check_no_other_cluster(layout: &Layout, token: &Token) -> anyhow::Result<()> {
    let (authority, key) = layout.pair("ca");
    let held =
        if authority.exists() { Authorities::read(&authority, runtime::wall())?.certificates } else { Vec::new() };
    let is_other = held.iter().any(|held| authority::fingerprint(held) != token.pin);
    anyhow::ensure!(
        !is_other && !key.exists(),
        "{} belongs to another cluster: remove it if nothing needs it, and join again",
        layout.pki().display()
    );
    Ok(())
}

/// The address from which this host reaches the cluster, if it differs from that of the default route. The agent must
/// be configured with it.
fn other_than_default(local: IpAddr) -> Option<Ipv4Addr> {
    let IpAddr::V4(local) = local else { return None };
    let default = Netlink::open().and_then(|mut netlink| netlink.underlay(None)).ok().flatten();
    let is_default = default.and_then(|found| found.ipv4) == Some(local);
    (!local.is_loopback() && !is_default).then_some(local)
}

/// Connects to the join server and verifies that it belongs to the token's cluster. Also returns our own address of
/// that connection.
async fn connect(address: &Address, token: &Token) -> Result<(TlsStream<TcpStream>, IpAddr), JoinError> {
    let late = |_| std::io::Error::from(std::io::ErrorKind::TimedOut);
    let name = ServerName::try_from(address.host.clone());
    let name = name.map_err(|error| JoinError::Unreachable(address.clone(), std::io::Error::other(error)))?;
    let stream = tokio::time::timeout(CONNECT_TIMEOUT, kvstore::dial((address.host.as_str(), address.port))).await;
    let stream = stream.map_err(late).and_then(|connected| connected);
    let stream = stream.map_err(|error| JoinError::Unreachable(address.clone(), error))?;
    let local = stream.local_addr().map_err(|error| JoinError::Unreachable(address.clone(), error))?.ip();
    let config = pin::config(&token.pin).map_err(|error| JoinError::Unusable(error.into()))?;
    let shaken =
        tokio::time::timeout(CONNECT_TIMEOUT, TlsConnector::from(Arc::new(config)).connect(name, stream)).await;
    let shaken = shaken.map_err(late).and_then(|shaken| shaken);
    Ok((shaken.map_err(|error| pin::explain(address, error))?, local))
}

async fn ask<T: serde::de::DeserializeOwned>(
    address: &Address,
    stream: TlsStream<TcpStream>,
    path: &str,
    request: &Request,
    headers: &[(&str, String)],
) -> Result<T, JoinError> {
    let exchange = async {
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        let body = Full::new(Bytes::from(serde_json::to_vec(request)?));
        let request = hyper::Request::post(path).header("host", address.host.as_str());
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, value));
        let request = request.header("content-type", "application/json").body(body)?;
        // `connection` does the I/O of the single request.
        let call = async {
            let response = sender.send_request(request).await?;
            let status = response.status();
            let body = Limited::new(response.into_body(), MAX_ANSWER).collect().await;
            let body = body.map_err(|error| anyhow::anyhow!(error)).context("read the answer")?;
            anyhow::Ok((status, body.to_bytes()))
        };
        tokio::select! {
            done = call => done,
            Err(error) = connection => Err(error.into()),
        }
    };
    let refused = |why: String| JoinError::Refused(address.clone(), why);
    let done = tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await;
    let (status, body) = match done {
        Ok(Ok(answered)) => answered,
        Ok(Err(error)) => return Err(refused(format!("{error:#}"))),
        Err(_) => return Err(refused(format!("no answer within {} s", RESPONSE_TIMEOUT.as_secs()))),
    };
    match status {
        hyper::StatusCode::OK => {
            serde_json::from_slice(&body).map_err(|error| refused(format!("its answer cannot be read: {error}")))
        }
        hyper::StatusCode::FORBIDDEN => Err(JoinError::WrongToken(address.clone())),
        status => {
            let said = serde_json::from_slice::<Refusal>(&body).map(|refusal| refusal.error);
            // Control characters must not reach the terminal.
            Err(refused(said.unwrap_or_else(|_| status.to_string()).chars().filter(|c| !c.is_control()).collect()))
        }
    }
}

// === impl Address ===

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong =
            || format!("{text:?} is no address of a host: give a name or an IP, with :PORT if it is not {PORT}");
        let address = if let Ok(ip) = text.parse::<IpAddr>() {
            Self { host: ip.to_string(), port: PORT }
        } else {
            let (host, port) = match text.rsplit_once(':') {
                Some((host, port)) => (host, port.parse().ok().filter(|port| *port > 0).ok_or_else(wrong)?),
                None => (text, PORT),
            };
            let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
            Self { host: host.to_owned(), port }
        };
        ServerName::try_from(address.host.as_str()).map_err(|_| wrong())?;
        Ok(address)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_what_people_type() {
        for (text, shown) in [
            ("192.0.2.1", "192.0.2.1:2381"),
            ("192.0.2.1:99", "192.0.2.1:99"),
            ("a1.example", "a1.example:2381"),
            ("fd00::1", "[fd00::1]:2381"),
            ("[fd00::1]:99", "[fd00::1]:99"),
        ] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), shown);
        }
        for bad in ["", "https://a1", "a b", "a1:0", "a1:x", "a1/x"] {
            assert!(bad.parse::<Address>().is_err(), "{bad}");
        }
    }
}
