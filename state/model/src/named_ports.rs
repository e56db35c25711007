//! The named ports of an address.

use std::{fmt, ops::Deref, str::FromStr, sync::Arc};

use crate::Protocol;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NamedPort {
    pub name: Arc<str>,
    pub port: u16,
    pub proto: Protocol,
}

/// A list that is usually empty, and then has the size of one pointer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NamedPorts(Option<Box<Listed>>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Listed {
    ports: Box<[NamedPort]>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a named port: NAME:PORT or NAME:PORT/PROTOCOL, where the name has up to 15 of a-z, 0-9 and '-', a letter \
     among them, and the protocol is TCP, UDP or SCTP"
)]
pub struct InvalidNamedPort(String);

// === impl NamedPort ===

/// Parses `http:8080` or `dns:53/UDP`. The name follows the rules of Kubernetes.
impl FromStr for NamedPort {
    type Err = InvalidNamedPort;

    fn from_str(text: &str) -> Result<Self, InvalidNamedPort> {
        let invalid = || InvalidNamedPort(text.to_owned());
        let (name, port) = text.split_once(':').ok_or_else(invalid)?;
        let (port, proto) = port.split_once('/').unwrap_or((port, "TCP"));
        let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        let dashes = name.starts_with('-') || name.ends_with('-') || name.contains("--");
        if name.len() > 15 || dashes || !name.bytes().all(allowed) || !name.contains(|c: char| c.is_ascii_lowercase()) {
            return Err(invalid());
        }
        let port = port.parse().ok().filter(|port| *port > 0).ok_or_else(invalid)?;
        let proto = proto.parse().ok().filter(|proto| [Protocol::Tcp, Protocol::Udp, Protocol::Sctp].contains(proto));
        let proto = proto.ok_or_else(invalid)?;
        Ok(Self { name: name.into(), port, proto })
    }
}

/// Formats a port as it is parsed.
impl fmt::Display for NamedPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}/{}", self.name, self.port, self.proto)
    }
}

// === impl NamedPorts ===

impl From<Vec<NamedPort>> for NamedPorts {
    fn from(ports: Vec<NamedPort>) -> Self {
        Self((!ports.is_empty()).then(|| Box::new(Listed { ports: ports.into() })))
    }
}

impl Deref for NamedPorts {
    type Target = [NamedPort];

    fn deref(&self) -> &[NamedPort] {
        self.0.as_ref().map_or(&[], |listed| &listed.ports)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_port_is_read_or_refused_whole() {
        let port = |text: &str| text.parse::<NamedPort>().map(|port| (port.name.to_string(), port.port, port.proto));
        assert_eq!(port("http:80"), Ok(("http".to_owned(), 80, Protocol::Tcp)));
        assert_eq!(port("dns:53/UDP"), Ok(("dns".to_owned(), 53, Protocol::Udp)));
        assert_eq!("http:80".parse::<NamedPort>().unwrap().to_string(), "http:80/TCP");
        for bad in
            ["http", "http:0", "http:65536", "80:80", "-a:1", "HTTP:1", "a:1/ICMPX", "a:1/ANY", "a-much-too-long-n:1"]
        {
            assert!(port(bad).unwrap_err().to_string().contains(bad), "{bad}");
        }
    }

    #[test]
    fn ports_come_back_in_their_order_and_none_weigh_a_pointer() {
        let port = |port| NamedPort { name: "http".into(), port, proto: Protocol::Tcp };
        let ports = vec![port(2), port(1)];
        assert_eq!(*NamedPorts::from(ports.clone()), *ports);
        assert_eq!(NamedPorts::from(Vec::new()), NamedPorts::default());
        assert_eq!(size_of::<NamedPorts>(), 8);
    }
}
