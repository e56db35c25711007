//! The protocol of `causeway connectivity serve-outside`, and its client.
//!
//! A connection carries one request and one answer, as JSON. A request cannot name a host, so the server never
//! connects to anybody but the one who asks.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Size limit of a request and of an answer, in bytes.
const LARGEST: u64 = 1024;

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// Answered with the address that the connection comes from.
    Source,
    /// Answered with the outcome of an echo probe, or of a request of HTTP, to this port of that address.
    CallBack { port: u16, http: Option<String>, name: String, connect_timeout: Duration, request_timeout: Duration },
}

/// Asks the server from which address it sees this connection.
pub(super) async fn source(stream: TcpStream, limit: Duration) -> io::Result<IpAddr> {
    ask(stream, &Request::Source, limit).await
}

/// Asks the server to probe a port of this machine, behind which the echo server of this name must be.
pub(super) async fn call_back<Outcome: DeserializeOwned>(
    stream: TcpStream,
    port: u16,
    http: Option<&str>,
    name: &str,
    connect_timeout: Duration,
    request_timeout: Duration,
) -> io::Result<Outcome> {
    let request = Request::CallBack {
        port,
        http: http.map(str::to_owned),
        name: name.to_owned(),
        connect_timeout,
        request_timeout,
    };
    ask(stream, &request, 2 * connect_timeout + request_timeout).await
}

async fn ask<T: DeserializeOwned>(mut stream: TcpStream, request: &Request, limit: Duration) -> io::Result<T> {
    let exchange = async {
        send(&mut stream, request).await?;
        receive(&mut stream).await
    };
    let answer = tokio::time::timeout(limit, exchange).await.ok().and_then(Result::ok);
    answer.ok_or_else(|| io::Error::other("what listens there is not `causeway connectivity serve-outside`"))
}

pub(super) async fn send(stream: &mut TcpStream, message: &impl Serialize) -> io::Result<()> {
    let bytes = serde_json::to_vec(message)?;
    stream.write_all(&bytes).await?;
    stream.shutdown().await
}

pub(super) async fn receive<T: DeserializeOwned>(stream: &mut TcpStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream.take(LARGEST).read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}
