//! A way that packets take, or must not take, and the flows on it.

use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testbed::http;

use crate::traffic::peer::{Connection, Peer};

pub(crate) struct Path {
    pub(super) name: String,
    from: Arc<Peer>,
    to: SocketAddr,
    pub(super) kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    /// Its flows need no entry in a node's table of translations.
    Plain,
    Translated,
    /// Through an Envoy that passes `/public` on, and answers `/admin` with this status.
    Http(u16),
    /// To a server on a node, which would answer datagrams from another of its addresses.
    OnlyTcp,
    Forbidden,
}

/// An open connection.
pub(super) enum Stream {
    Echo(Connection),
    Http { client: http::Client, denial: u16 },
}

// === impl Path ===

impl Path {
    pub(crate) fn new(name: &str, from: &Arc<Peer>, to: SocketAddr, kind: Kind) -> Self {
        Self { name: name.to_owned(), from: Arc::clone(from), to, kind }
    }

    /// Fails soon, so a loop can wait with it.
    pub(super) fn answers(&self) -> Result<()> {
        self.from.gets_an_answer(self.to)
    }

    pub(super) fn is_closed(&self) -> Result<()> {
        let failure = self.from.failure(self.to, Duration::from_millis(200))?;
        ensure!(matches!(failure, Some(ErrorKind::TimedOut | ErrorKind::ConnectionRefused)), "it gives {failure:?}");
        Ok(())
    }

    /// Also returns the address that the server sees.
    pub(super) fn connect(&self) -> Result<(Stream, IpAddr)> {
        let Kind::Http(denial) = self.kind else {
            let connection = self.from.connect(self.to)?;
            let seen_as = connection.seen_as;
            return Ok((Stream::Echo(connection), seen_as));
        };
        let mut client = http::Client::connect(&self.from.netns, self.to)?;
        let answer = client.ask("GET /public")?;
        let (_, seen_as) = answer.ends().with_context(|| format!("{answer:?}"))?;
        Ok((Stream::Http { client, denial }, seen_as))
    }

    /// `None` if the path carries no datagrams.
    pub(super) fn udp(&self) -> Result<Option<UdpSocket>> {
        matches!(self.kind, Kind::Plain | Kind::Translated).then(|| self.from.udp(self.to)).transpose()
    }
}

// === impl Stream ===

impl Stream {
    pub(super) fn ping(&mut self) -> Result<()> {
        match self {
            Self::Echo(connection) => {
                connection.stream.write_all(b"x")?;
                connection.stream.read_exact(&mut [0])?;
            }
            Self::Http { client, denial } => {
                let answers = [client.ask("GET /public")?, client.ask("GET /admin")?];
                ensure!([answers[0].status, answers[1].status] == [200, *denial], "{answers:?}");
            }
        }
        Ok(())
    }
}

/// A late answer to an earlier datagram is skipped.
pub(super) fn ping_by_udp(socket: &UdpSocket, number: usize) -> Result<()> {
    let sent = number.to_be_bytes();
    socket.send(&sent)?;
    let mut back = [0; size_of::<usize>()];
    loop {
        socket.recv(&mut back)?;
        if back == sent {
            return Ok(());
        }
    }
}
