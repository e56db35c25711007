//! A new connection between two ends.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use model::{IpFamily, NamePattern, PortProto, Protocol, ReservedIdentity};
use policy::explain::Request;

#[derive(Debug, Clone, PartialEq)]
pub struct Flow {
    pub from: End,
    pub to: End,
    /// For ICMP the port is the type.
    pub port: PortProto,
    pub request: Option<Request>,
}

/// The sender or the receiver.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
    Pod {
        cluster: Option<String>,
        namespace: String,
        name: String,
    },
    /// `node:NAME`.
    Node(String),
    /// `host` is the node of the pod at the other end.
    Reserved(ReservedIdentity),
    /// Of a Pod, of a Node, or outside.
    Address(IpAddr),
    /// A host outside, whose name was resolved.
    Name(String),
    /// An address outside, with the names under which the sender has resolved it.
    Resolved(Vec<String>, IpAddr),
}

const RESERVED: [ReservedIdentity; 8] = {
    use ReservedIdentity::{Health, Host, Ingress, Init, KubeApiserver, RemoteNode, Unmanaged, World};
    [Host, RemoteNode, KubeApiserver, World, Health, Ingress, Init, Unmanaged]
};

// === impl Flow ===

impl Flow {
    /// Whether it uses IPv4, as it does unless an address or the protocol says otherwise.
    pub(crate) fn family(&self) -> Result<IpFamily, String> {
        let of_end = |end: &End| {
            if let End::Address(address) | End::Resolved(_, address) = end { Some(address.is_ipv4()) } else { None }
        };
        let proto = self.port.proto;
        let of_protocol = [Protocol::Icmp, Protocol::Icmpv6].contains(&proto).then_some(proto == Protocol::Icmp);
        let said = [of_end(&self.from), of_end(&self.to), of_protocol];
        match (said.contains(&Some(true)), said.contains(&Some(false))) {
            (true, true) => Err("the flow mixes IPv4 and IPv6: icmp goes with IPv4, icmpv6 with IPv6".to_owned()),
            (_, true) => Ok(IpFamily::Ipv6),
            (_, false) => Ok(IpFamily::Ipv4),
        }
    }
}

impl fmt::Display for Flow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} -> {} {}", self.from, self.to, self.port)?;
        self.request.iter().try_for_each(|request| write!(f, " {request}"))
    }
}

// === impl End ===

impl FromStr for End {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(address) = text.parse::<IpAddr>() {
            return Ok(Self::Address(address.to_canonical()));
        }
        if let Some(reserved) = RESERVED.into_iter().find(|reserved| reserved.name() == text) {
            return Ok(Self::Reserved(reserved));
        }
        if let Some(node) = text.strip_prefix("node:") {
            return Ok(Self::Node(node.to_owned()));
        }
        let pod = |cluster: Option<&str>, namespace: &str, name: &str| Self::Pod {
            cluster: cluster.map(str::to_owned),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        };
        // A mistyped pod or address must not pass as a host outside, to which most flows are denied anyway.
        let is_name = text.contains('.') && text.contains(char::is_alphabetic) && !text.contains('*');
        match text.split('/').collect::<Vec<_>>()[..] {
            [namespace, name] => Ok(pod(None, namespace, name)),
            [cluster, namespace, name] => Ok(pod(Some(cluster), namespace, name)),
            _ if is_name && text.parse::<NamePattern>().is_ok() => Ok(Self::Name(text.to_owned())),
            _ => Err(format!(
                "{text:?} is none of NAMESPACE/POD, CLUSTER/NAMESPACE/POD, node:NAME, an address, a host name with a dot, {}",
                RESERVED.map(ReservedIdentity::name).join(", ")
            )),
        }
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pod { cluster: None, namespace, name } => write!(f, "{namespace}/{name}"),
            Self::Pod { cluster: Some(cluster), namespace, name } => write!(f, "{cluster}/{namespace}/{name}"),
            Self::Node(name) => write!(f, "node:{name}"),
            Self::Reserved(reserved) => reserved.fmt(f),
            Self::Address(address) => address.fmt(f),
            Self::Name(name) => name.fmt(f),
            Self::Resolved(names, address) => write!(f, "{} ({address})", names.join(",")),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_mistyped_end_is_not_taken_for_a_host_name() {
        for text in ["web", "hosts", "10.0.0", "10.0.0.256", "*.example.com", "a/b/c/d", ""] {
            assert!(text.parse::<End>().is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn an_end_is_read_back_from_its_text(text in "(node:)?[a1.:/*ä]{0,8}") {
            if let Ok(end) = text.parse::<End>() {
                prop_assert_eq!(end.to_string().parse(), Ok(end));
            }
        }
    }
}
