//! A port of a node that leads to one of its pods.

use std::net::{IpAddr, SocketAddr};
use std::{fmt, str::FromStr};

use crate::{PortProto, Protocol};

/// Written as `[ADDRESS:]HOST_PORT:POD_PORT/PROTOCOL`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HostPort {
    /// `None`: the node's addresses. An unspecified address: those of its family.
    pub ip: Option<IpAddr>,
    pub port: u16,
    pub target: PortProto,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is no host port like 8080:80/TCP: ports are 1 to 65535, protocols TCP, UDP and SCTP")]
pub struct InvalidHostPort(String);

impl FromStr for HostPort {
    type Err = InvalidHostPort;

    fn from_str(text: &str) -> Result<Self, InvalidHostPort> {
        let parse = || {
            let (ports, proto) = text.split_once('/')?;
            let (host, target) = ports.rsplit_once(':')?;
            let (ip, port) = match host.parse::<SocketAddr>() {
                Ok(addr) => (Some(addr.ip()), addr.port()),
                Err(_) => (None, host.parse().ok()?),
            };
            let target = PortProto::new(target.parse().ok()?, proto.to_uppercase().parse().ok()?);
            let has_ports = matches!(target.proto, Protocol::Tcp | Protocol::Udp | Protocol::Sctp);
            (has_ports && port != 0 && target.port != 0).then_some(Self { ip, port, target })
        };
        parse().ok_or_else(|| InvalidHostPort(text.to_owned()))
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.ip {
            Some(ip) => write!(f, "{}:{}", SocketAddr::new(ip, self.port), self.target),
            None => write!(f, "{}:{}", self.port, self.target),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn what_is_written_is_read(ip: Option<IpAddr>, port: u16, target in 1u16..) {
            let written = HostPort { ip, port, target: PortProto::new(target, Protocol::Udp) };
            prop_assert_eq!(written.to_string().parse().ok(), (port != 0).then_some(written));
        }
    }
}
