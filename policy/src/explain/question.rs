//! The packet for which a verdict is requested.

use model::{Direction, Labels, NumericIdentity, PortProto};

/// One end of a connection.
#[derive(Debug, Clone, PartialEq)]
pub struct Party {
    /// Its identity; [`NumericIdentity::UNKNOWN`] if its labels have no identity yet.
    pub identity: NumericIdentity,
    /// Its labels.
    pub labels: Labels,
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
}
