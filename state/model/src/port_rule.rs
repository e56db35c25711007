//! The ports of a rule, and what may be said on them.

use std::{fmt, sync::Arc};

use crate::{Action, NamePattern, NamedPort, PortPrefix, PortProto, Protocol, ProxyRules};

/// One port of `toPorts`, or one type of `icmps`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortRule {
    /// `Any` means the protocols that have ports: TCP, UDP and SCTP.
    pub proto: Protocol,
    pub ports: Ports,
    /// `None`: anything may be sent.
    pub requests: Option<Requests>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ports {
    /// The first and the last port; for ICMP, type.
    Range(u16, u16),
    /// The port that has this name in the pod that receives the packet.
    Named(Arc<str>),
}

/// Rules for layer 7. A request passes if it matches one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Requests {
    Dns(Arc<[NamePattern]>),
    /// Whatever needs Envoy.
    Http(Arc<ProxyRules>),
}

// === impl PortRule ===

impl PortRule {
    /// The blocks of ports, given the named ports of the receiving pods. A name that they give to different ports
    /// denies all of these, and allows none.
    pub fn prefixes(&self, named: &[NamedPort], action: Action) -> Vec<PortPrefix> {
        let protocols = match &self.proto {
            Protocol::Any => &[Protocol::Tcp, Protocol::Udp, Protocol::Sctp],
            one => std::slice::from_ref(one),
        };
        match &self.ports {
            Ports::Range(first, last) => {
                protocols.iter().flat_map(|proto| PortPrefix::of_range(*proto, *first, *last)).collect()
            }
            Ports::Named(name) => {
                let meant = named.iter().filter(|port| port.name == *name && protocols.contains(&port.proto));
                let is_clear =
                    |port: &&NamedPort| meant.clone().all(|other| other.proto != port.proto || other.port == port.port);
                let meant = meant.clone().filter(|port| action == Action::Deny || is_clear(port));
                meant.map(|port| PortPrefix::exact(PortProto::new(port.port, port.proto))).collect()
            }
        }
    }

    pub fn is_named(&self) -> bool {
        matches!(self.ports, Ports::Named(_))
    }
}

/// As policies write ports: 0 means every port.
impl From<PortProto> for PortRule {
    fn from(PortProto { port, proto }: PortProto) -> Self {
        Self { proto, ports: Ports::Range(port, if port == 0 { u16::MAX } else { port }), requests: None }
    }
}

impl fmt::Display for PortRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.ports {
            Ports::Range(0, u16::MAX) => write!(f, "0"),
            Ports::Range(first, last) if first == last => write!(f, "{first}"),
            Ports::Range(first, last) => write!(f, "{first}-{last}"),
            Ports::Named(name) => write!(f, "{name}"),
        }?;
        write!(f, "/{}", self.proto)?;
        match &self.requests {
            None => Ok(()),
            Some(Requests::Http(_)) => write!(f, " (through Envoy)"),
            Some(Requests::Dns(names)) => {
                write!(f, " (DNS for {})", names.iter().map(NamePattern::as_str).collect::<Vec<_>>().join(" "))
            }
        }
    }
}
