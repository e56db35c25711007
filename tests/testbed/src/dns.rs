//! A DNS client and a server. They write and read messages byte by byte, and share no code with the proxy under test.

mod server;

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result};
use netlink::Namespace;
use serde_json::{Value, json};

pub use self::server::{Exchange, Server};

/// The response code of a name that does not exist.
pub const NXDOMAIN: u8 = 3;
/// That of a query that the server does not want to answer.
pub const REFUSED: u8 = 5;

const HEADER: usize = 12;

/// How a message travels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    Udp,
    Tcp,
}

/// A query for the A or AAAA records of a name. It offers 4,096 bytes by EDNS.
pub fn query(id: u16, name: &str, ipv6: bool) -> Vec<u8> {
    let mut bytes = [&id.to_be_bytes()[..], b"\x01\0\0\x01\0\0\0\0\0\x01"].concat();
    bytes.extend(name.split('.').flat_map(|label| [&[label.len() as u8], label.as_bytes()].concat()));
    bytes.extend([0, 0, if ipv6 { 28 } else { 1 }, 0, 1]);
    bytes.extend(b"\0\0\x29\x10\0\0\0\0\0\0\0");
    bytes
}

/// The response code and the addresses of an answer whose records point to its question.
///
/// # Errors
///
/// When it has another form.
pub fn read_answer(bytes: &[u8]) -> Result<(u8, Vec<IpAddr>)> {
    let read = || {
        let header = bytes.get(..HEADER)?;
        let (mut rest, mut addresses) = (&bytes[question(bytes).map_or(HEADER, |(_, end)| end)..], Vec::new());
        for _ in 0..u16::from_be_bytes([header[6], header[7]]) {
            let data;
            // The name is a pointer, or is written out.
            let name = if *rest.first()? >= 0xc0 { 2 } else { rest.iter().position(|byte| *byte == 0)? + 1 };
            (data, rest) = rest.get(name + 10..)?.split_at_checked(rest[name + 9].into())?;
            let ipv4 = <[u8; 4]>::try_from(data).map(IpAddr::from);
            addresses.push(ipv4.or(<[u8; 16]>::try_from(data).map(IpAddr::from)).ok()?);
        }
        Some((header[3] & 0xf, addresses))
    };
    read().with_context(|| format!("this is no answer with addresses: {bytes:02x?}"))
}

/// Sends a message from a namespace, and returns what comes back from that very address and port.
///
/// # Errors
///
/// When nothing comes in time.
pub fn ask(netns: &str, server: SocketAddr, transport: Transport, message: &[u8], within: Duration) -> Result<Vec<u8>> {
    let answer = Namespace::open(netns)?.enter(|| -> io::Result<_> {
        if transport == Transport::Tcp {
            let mut stream = TcpStream::connect_timeout(&server, within)?;
            stream.set_read_timeout(Some(within))?;
            write_framed(&mut stream, message)?;
            return read_framed(&mut stream);
        }
        let (socket, mut buffer) = (udp_socket(server, within)?, vec![0; 1 << 16]);
        socket.send(message)?;
        let len = socket.recv(&mut buffer)?;
        Ok(buffer[..len].to_vec())
    });
    answer?.with_context(|| format!("ask {server} over {transport:?} from {netns}"))
}

/// A socket of the calling thread's namespace that takes datagrams of the server alone.
///
/// # Errors
///
/// When there is no route.
pub fn udp_socket(server: SocketAddr, within: Duration) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind(if server.is_ipv6() { "[::]:0" } else { "0.0.0.0:0" })?;
    socket.set_read_timeout(Some(within))?;
    socket.connect(server)?;
    Ok(socket)
}

/// Writes a message after its length, as on TCP.
///
/// # Errors
///
/// Those of the stream.
pub fn write_framed(stream: &mut impl Write, message: &[u8]) -> io::Result<()> {
    stream.write_all(&[&(message.len() as u16).to_be_bytes(), message].concat())
}

/// Reads such a message.
///
/// # Errors
///
/// Those of the stream.
pub fn read_framed(stream: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut len = [0; 2];
    stream.read_exact(&mut len)?;
    let mut message = vec![0; u16::from_be_bytes(len).into()];
    stream.read_exact(&mut message).map(|()| message)
}

/// The `toPorts` of a rule that sends port 53 through the proxy and allows names that match.
pub fn ports_with_rule(pattern: &str) -> Value {
    json!([{"ports": [{"port": "53", "protocol": "ANY"}], "rules": {"dns": [{"matchPattern": pattern}]}}])
}

/// The name of a message's question, and the offset at which the question ends.
fn question(bytes: &[u8]) -> Option<(String, usize)> {
    let (mut at, mut labels) = (HEADER, Vec::new());
    while let len @ 1.. = usize::from(*bytes.get(at)?) {
        labels.push(String::from_utf8_lossy(bytes.get(at + 1..=at + len)?).to_lowercase());
        at += len + 1;
    }
    (at + 5 <= bytes.len()).then(|| (labels.join("."), at + 5))
}
