//! Answers the probes of other nodes: `GET /hello` with 200, any other request with 404 or not at all.
//!
//! Anybody who reaches the node can connect to this port. So a request has at most 1 KiB, a connection serves one
//! request and lives for at most 2 s, and at the limit of 128 connections a new one closes the oldest.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};

/// Maximum number of connections. 5,000 nodes send about 120 requests per second, which take a few milliseconds each.
const CONNECTIONS: usize = 128;

/// Time limit of a connection.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Size limit of a request in bytes. Cilium's agents send about 100.
const REQUEST: usize = 1024;

/// Answers probes until the future is dropped.
pub async fn answer(listener: TcpListener) {
    let mut connections = JoinSet::new();
    let mut ages: VecDeque<AbortHandle> = VecDeque::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => {
                    ages.retain(|connection| !connection.is_finished());
                    if ages.len() == CONNECTIONS && let Some(oldest) = ages.pop_front() {
                        oldest.abort();
                    }
                    ages.push_back(connections.spawn(tokio::time::timeout(TIMEOUT, serve(stream))));
                }
                // Probably out of file descriptors. Accepting again at once would fail again.
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn serve(mut stream: TcpStream) -> io::Result<()> {
    let mut request = [0; REQUEST];
    let mut length = 0;
    // Read the whole request: closing a socket with unread data resets the connection, and the answer may be lost.
    while !request[..length].ends_with(b"\r\n\r\n") {
        match stream.read(&mut request[length..]).await? {
            0 => return Ok(()),
            read => length += read,
        }
    }
    let hello = [&b"GET /hello HTTP/1."[..], b"GET /hello?"].iter().any(|start| request.starts_with(start));
    let status = if hello { "200 OK" } else { "404 Not Found" };
    let answer = format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
    stream.write_all(answer.as_bytes()).await?;
    stream.shutdown().await
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    async fn start() -> (SocketAddr, impl Future<Output = ()>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        (listener.local_addr().unwrap(), answer(listener))
    }

    async fn ask(address: SocketAddr, request: &[u8]) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(request).await.ok();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.ok();
        answer
    }

    /// Sends the request of Go's HTTP client, in one piece and in several.
    #[tokio::test]
    async fn a_greeting_is_answered_and_nothing_else() {
        let (address, serving) = start().await;
        let story = async {
            let greeting = b"GET /hello HTTP/1.1\r\nHost: 10.0.0.1:4240\r\nUser-Agent: Go-http-client/1.1\r\nAccept-Encoding: gzip\r\n\r\n";
            let ok = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
            assert_eq!(ask(address, greeting).await, ok);
            let mut slow = TcpStream::connect(address).await.unwrap();
            for piece in greeting.chunks(40) {
                slow.write_all(piece).await.unwrap();
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            let mut answer = String::new();
            slow.read_to_string(&mut answer).await.unwrap();
            assert_eq!(answer, ok);
            for other in ["GET / HTTP/1.1", "GET /metrics HTTP/1.1", "POST /hello HTTP/1.1", "GET /hello/x HTTP/1.1"] {
                let answer = ask(address, format!("{other}\r\n\r\n").as_bytes()).await;
                assert!(answer.starts_with("HTTP/1.1 404 "), "{other}: {answer}");
            }
            assert_eq!(ask(address, &[b'x'; 5000]).await, "", "too long");
        };
        tokio::select! { () = serving => {}, () = story => {} }
    }

    #[tokio::test]
    async fn whoever_holds_connections_open_keeps_nobody_out() {
        let (address, serving) = start().await;
        let story = async {
            let mut idle = Vec::new();
            for _ in 0..3 * CONNECTIONS {
                idle.push(TcpStream::connect(address).await.unwrap());
            }
            let begun = std::time::Instant::now();
            assert!(ask(address, b"GET /hello HTTP/1.1\r\n\r\n").await.contains("200 OK"));
            assert!(begun.elapsed() < TIMEOUT, "it waited for them");
            // The time limit closes the last connection.
            let mut last = idle.pop().unwrap();
            let end = tokio::time::timeout(2 * TIMEOUT, last.read(&mut [0; 8])).await;
            assert!(matches!(end, Ok(Ok(0) | Err(_))), "{end:?}");
        };
        tokio::select! { () = serving => {}, () = story => {} }
    }
}
