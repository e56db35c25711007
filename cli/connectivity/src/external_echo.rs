//! The server of `causeway connectivity serve-outside`, and its client. It shows what the mesh looks like from outside.
//!
//! A connection carries one request and one answer, as JSON. A request cannot name a host, so the server never
//! connects to anybody but the one who asks.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::Result;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::echo;
use super::probe::{Batch, Outcome, Probe};

/// Size limit of a request and of an answer, in bytes.
const LARGEST: u64 = 1024;

#[derive(Serialize, Deserialize)]
enum Request {
    /// Answered with the address that the connection comes from.
    Source,
    /// Answered with the outcome of an echo probe to this port of that address.
    CallBack { port: u16, name: String, connect_timeout: Duration, request_timeout: Duration },
}

pub(super) fn bind(port: u16) -> Result<TcpListener> {
    let listener = echo::bind(std::net::TcpListener::bind, port)?;
    listener.set_nonblocking(true)?;
    Ok(TcpListener::from_std(listener)?)
}

/// Serves until the future is dropped.
pub(super) async fn serve(listener: &TcpListener) {
    let answer = |mut stream: TcpStream| async move {
        let peer = stream.peer_addr()?.ip().to_canonical();
        match receive(&mut stream).await? {
            Request::Source => send(&mut stream, &peer).await,
            Request::CallBack { port, name, connect_timeout, request_timeout } => {
                let probes = vec![Probe::Echo(SocketAddr::new(peer, port), name)];
                let batch = Batch { probes, connect_timeout, request_timeout, external: Vec::new() };
                send(&mut stream, &batch.run().await[0]).await
            }
        }
    };
    echo::accept(listener, answer).await;
}

/// Asks the server from which address it sees this connection.
pub(super) async fn source(stream: TcpStream, batch: &Batch) -> io::Result<IpAddr> {
    ask(stream, &Request::Source, batch.request_timeout).await
}

/// Asks the server to probe a port of this machine, behind which the echo server of this name must be.
pub(super) async fn call_back(stream: TcpStream, port: u16, name: &str, batch: &Batch) -> io::Result<Outcome> {
    let Batch { connect_timeout, request_timeout, .. } = *batch;
    let request = Request::CallBack { port, name: name.to_owned(), connect_timeout, request_timeout };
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

async fn send(stream: &mut TcpStream, message: &impl Serialize) -> io::Result<()> {
    let bytes = serde_json::to_vec(message)?;
    stream.write_all(&bytes).await?;
    stream.shutdown().await
}

async fn receive<T: DeserializeOwned>(stream: &mut TcpStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream.take(LARGEST).read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[tokio::test]
    async fn the_server_names_the_source_and_probes_it() {
        let listen = async || {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
            (listener.local_addr().unwrap(), listener)
        };
        let ((outside, server), (node_port, backend)) = (listen().await, listen().await);
        let probes = vec![
            Probe::Source(outside, outside.ip()),
            Probe::CallBack(outside, node_port.port(), "echo".into()),
            Probe::CallBack(outside, node_port.port(), "another".into()),
            Probe::Source(node_port, outside.ip()),
        ];
        let limit = Duration::from_secs(10);
        let batch = Batch { probes, connect_timeout: limit, request_timeout: limit, external: Vec::new() };
        let servers = async { tokio::join!(serve(&server), echo::answer(&backend, "echo")) };
        let outcomes = tokio::select! { outcomes = batch.run() => outcomes, _ = servers => unreachable!() };
        let expected = [
            Outcome::Seen(outside.ip()),
            Outcome::Passed,
            Outcome::Failed("the answer begins with \"echo\"".into()),
            Outcome::Failed("what listens there is not `causeway connectivity serve-outside`".into()),
        ];
        assert_eq!(outcomes, expected);
    }
}
