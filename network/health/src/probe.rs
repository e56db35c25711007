//! One probe: a ping and `GET /hello` to the agent, as Cilium's agents send them.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use tables::Answer;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::node::{Exchange, ProbeResult, Target};
use crate::ping::ping;

/// Time limit of a ping or a request. TCP repeats a lost first packet after 1 s, so one loss is tolerated.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Probes all addresses of a node at the same time.
pub(crate) async fn probe(target: Target, port: u16, pings: u16) -> ProbeResult {
    let endpoint = async {
        match target.endpoint {
            Some(ip) => Some(exchange(ip, port, pings).await),
            None => None,
        }
    };
    let (host, endpoint) = tokio::join!(exchange(target.host, port, pings), endpoint);
    ProbeResult { host, endpoint }
}

pub(crate) async fn exchange(ip: IpAddr, port: u16, pings: u16) -> Exchange {
    let (icmp, http) = tokio::join!(timed(ping(ip, pings)), timed(connect_and_greet((ip, port).into())));
    Exchange { icmp, http }
}

pub(crate) async fn timed(request: impl Future<Output = io::Result<()>>) -> Answer {
    let begun = Instant::now();
    match tokio::time::timeout(TIMEOUT, request).await {
        Ok(Ok(())) => Answer::Good(begun.elapsed()),
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => Answer::Refused,
        Ok(Err(error)) => Answer::Failed(error.to_string().into()),
        Err(_) => Answer::Failed("Connection timed out".into()),
    }
}

async fn connect_and_greet(address: SocketAddr) -> io::Result<()> {
    greet(TcpStream::connect(address).await?).await
}

/// Asks the agent at the other end for `/hello`.
///
/// # Errors
/// If the connection fails, or something else answers.
pub async fn greet(mut stream: TcpStream) -> io::Result<()> {
    let address = stream.peer_addr()?;
    let request =
        format!("GET /hello HTTP/1.1\r\nHost: {address}\r\nUser-Agent: causeway\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    // The status line is enough; the rest of the answer is not read.
    let mut line = [0; "HTTP/1.1 200".len()];
    stream.read_exact(&mut line).await?;
    match line.starts_with(b"HTTP/1.") && line.ends_with(b" 200") {
        true => Ok(()),
        false => Err(io::Error::other("it does not answer as an agent does: another program has the port")),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn an_agent_another_program_and_nobody_are_told_apart() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::select! {
            () = crate::answer(listener) => {}
            answer = timed(connect_and_greet(address)) => assert!(matches!(answer, Answer::Good(_)), "{answer:?}"),
        }
        assert_eq!(timed(connect_and_greet(address)).await, Answer::Refused, "the agent is gone");
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let other = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(b"SSH-2.0-OpenSSH_9.2p1 Debian\r\n").await.unwrap();
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = other => {}
            answer = timed(connect_and_greet(address)) => {
                assert!(matches!(&answer, Answer::Failed(why) if why.contains("another program")), "{answer:?}");
            }
        }
    }
}
