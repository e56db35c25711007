//! A CiliumLocalRedirectPolicy: what clients send to an address or a Service goes to pods of their own node.

use std::net::IpAddr;

use crate::{PortProto, Selector, ServiceName};

#[derive(Debug, Clone, PartialEq)]
pub struct RedirectPolicy {
    /// The policy's own namespace and name.
    pub name: ServiceName,
    pub frontend: RedirectFrontend,
    /// With a Service, none means all.
    pub ports: Vec<RedirectPort>,
    /// Selects pods of the policy's namespace.
    pub backends: Selector,
    pub backend_ports: Vec<RedirectPort>,
    /// Whether what these pods send themselves is left alone.
    pub skips_backends: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub enum RedirectFrontend {
    Address(IpAddr),
    Service(ServiceName),
}

#[derive(Debug, Clone, PartialEq)]
pub struct RedirectPort {
    /// May be empty.
    pub name: String,
    pub port: PortProto,
}

impl RedirectPolicy {
    pub const KIND: &'static str = "CiliumLocalRedirectPolicy";

    /// The pods' port for a frontend's: the one with its name, or else the only one of its protocol.
    pub fn backend_port(&self, frontend: &RedirectPort) -> Option<PortProto> {
        let fitting: Vec<_> = self.backend_ports.iter().filter(|it| it.port.proto == frontend.port.proto).collect();
        let named = fitting.iter().find(|it| it.name.eq_ignore_ascii_case(&frontend.name));
        let is_unnamed = |it: &&&RedirectPort| it.name.is_empty() || frontend.name.is_empty() || self.ports.len() == 1;
        named.or(fitting.first().filter(|_| fitting.len() == 1).filter(is_unnamed)).map(|it| it.port)
    }
}
