//! `causeway connectivity serve-outside`, which shows what the mesh looks like from outside.

use std::net::SocketAddr;

use anyhow::Result;
use tokio::net::{TcpListener, TcpStream};

use super::echo;
use super::external_echo::{Request, receive, send};
use super::probe::{Batch, Probe};
use super::scenario::REQUESTS;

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
            Request::CallBack { port, http, name, connect_timeout, request_timeout } => {
                let to = SocketAddr::new(peer, port);
                let probes = vec![match http.filter(|request| REQUESTS.contains(&request.as_str())) {
                    Some(request) => Probe::Http(to, request, name),
                    None => Probe::Echo(to, name),
                }];
                let batch = Batch { probes, connect_timeout, request_timeout, external: Vec::new() };
                send(&mut stream, &batch.run().await[0]).await
            }
        }
    };
    echo::accept(listener, answer).await;
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::time::Duration;

    use super::*;
    use crate::probe::Outcome;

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
