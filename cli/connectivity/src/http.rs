//! The little of HTTP/1.1 that the tests' clients and servers speak: one request without a body on each connection.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The header with the server's name.
const SERVER: &str = "x-echo";
/// Limits of a request's or an answer's head.
const BYTES: u64 = 8192;
const HEADERS: usize = 32;

/// Returns the status, and the name of the echo server if one has answered.
pub(super) async fn ask(mut stream: TcpStream, request: &str) -> io::Result<(u16, Option<String>)> {
    let head = format!("{request} HTTP/1.1\r\nhost: echo\r\ncontent-length: 0\r\n\r\n");
    stream.write_all(head.as_bytes()).await?;
    let (head, mut headers) = (read_head(&mut stream).await?, [httparse::EMPTY_HEADER; HEADERS]);
    let mut answer = httparse::Response::new(&mut headers);
    answer.parse(&head).map_err(|error| io::Error::other(format!("the answer is not HTTP: {error}")))?;
    let name = answer.headers.iter().find(|header| header.name.eq_ignore_ascii_case(SERVER));
    Ok((answer.code.unwrap_or_default(), name.map(|header| String::from_utf8_lossy(header.value).into_owned())))
}

/// Answers any request with 200.
pub(super) async fn answer(mut stream: TcpStream, name: &str) -> io::Result<()> {
    read_head(&mut stream).await?;
    let head = format!("HTTP/1.1 200 OK\r\n{SERVER}: {name}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
    stream.write_all(head.as_bytes()).await
}

async fn read_head(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let (mut stream, mut head) = (stream.take(BYTES), Vec::with_capacity(512));
    while !head.windows(4).any(|bytes| bytes == b"\r\n\r\n") {
        if stream.read_buf(&mut head).await? == 0 {
            return Err(io::Error::other("the connection ends without an answer of HTTP"));
        }
    }
    Ok(head)
}
