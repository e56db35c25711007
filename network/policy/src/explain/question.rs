//! The packet for which a verdict is requested.

use std::fmt;

use model::{Direction, HttpRequest, Labels, NamedPort, NumericIdentity, PortProto};

/// One end of a connection.
#[derive(Debug, Clone, PartialEq)]
pub struct Party {
    /// Its identity; [`NumericIdentity::UNKNOWN`] if its labels have no identity yet.
    pub identity: NumericIdentity,
    /// Its labels.
    pub labels: Labels,
    /// The named ports of its pods.
    pub named_ports: Vec<NamedPort>,
}

/// A packet, seen from the endpoint whose policy is checked.
#[derive(Debug, Clone, PartialEq)]
pub struct Question {
    /// The endpoint whose policy is checked.
    pub subject: Party,
    /// The direction of the packet, seen from the endpoint.
    pub direction: Direction,
    /// The other end.
    pub remote: Party,
    /// Protocol and destination port of the packet.
    pub port: PortProto,
    /// What is sent; `None` asks about the connection alone.
    pub request: Option<Request>,
}

/// A request at layer 7.
#[derive(Debug, Clone, PartialEq)]
pub enum Request {
    /// A query for this name.
    Dns(String),
    /// An HTTP request.
    Http(HttpRequest),
}

impl Party {
    /// A party with the named ports that its labels tell.
    pub fn new(identity: NumericIdentity, labels: Labels) -> Self {
        Self { identity, named_ports: NamedPort::of_labels(&labels), labels }
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dns(name) => write!(f, "DNS {name}"),
            Self::Http(request) => request.fmt(f),
        }
    }
}
