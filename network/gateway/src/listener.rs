//! What is served at one address, whichever kind of object has asked for it.

mod route;

use std::collections::{BTreeMap, HashMap};
use std::hash::{Hash, Hasher};
use std::rc::Rc;
use std::sync::Arc;

use model::{SecretName, ServiceRef};
use serde_json::Value;

pub(crate) use self::route::{
    Action, Changes, Comparison, Condition, Cors, Handling, Headers, Match, NewPath, Redirect, Retry, Route,
};

#[derive(Debug, Default, Hash)]
pub(crate) struct Listener {
    /// No two accept the same.
    pub(crate) chains: Vec<Chain>,
    pub(crate) tables: Vec<RouteTable>,
    /// Its port on the host's network.
    pub(crate) host_port: Option<u16>,
    pub(crate) settings: Settings,
    pub(crate) of_guests: OfGuests,
    /// In what proportion the namespaces pay for the bytes that belong to no route.
    pub(crate) weights: BTreeMap<Arc<str>, usize>,
}

/// The part of a listener that the ListenerSets of other namespaces have asked for.
#[derive(Debug, Clone, Copy, Default, Hash)]
pub(crate) enum OfGuests {
    #[default]
    Nothing,
    /// Of Envoy's memory.
    Bytes(usize),
    All,
}

#[derive(Debug, Clone, Default, Hash)]
pub(crate) struct Settings {
    pub(crate) expects_proxy_protocol: bool,
    pub(crate) trusted_hops: u32,
    /// Whether only X-Forwarded-For says who the client is.
    pub(crate) ignores_peer: bool,
    /// Between pods, requests pass as they are.
    pub(crate) is_transparent: bool,
    pub(crate) translates_grpc_web: bool,
    pub(crate) has_cors: bool,
    /// Whether `shop.example.` is the host `shop.example`. Otherwise whoever has a rule without a host gets it.
    pub(crate) ignores_host_dot: bool,
    pub(crate) server_header: Option<String>,
    /// Envoy's formats of access logs.
    pub(crate) request_logs: Vec<Value>,
    pub(crate) connection_logs: Vec<Value>,
}

/// What happens to some connections.
#[derive(Debug)]
pub(crate) struct Chain {
    pub(crate) accepts: Accepts,
    pub(crate) tls: Option<Termination>,
    pub(crate) serves: Serves,
    /// As in [`Route`], if a route has asked for it.
    pub(crate) owner: Option<usize>,
}

#[derive(Debug, Hash)]
pub(crate) enum Accepts {
    All,
    Plain,
    /// By server name; `None` for all others.
    Tls(Option<String>),
}

#[derive(Debug, Hash)]
pub(crate) enum Serves {
    /// By the table of this name.
    Requests(String),
    Connections(Vec<Weighted>),
    Nothing,
}

#[derive(Debug, Clone, Hash)]
pub(crate) struct Termination {
    pub(crate) certificates: Vec<SecretName>,
    pub(crate) offers_http2: bool,
    /// Who issues the certificates of clients, and whether those without one are refused.
    pub(crate) clients: Option<(Rc<Authorities>, bool)>,
}

#[derive(Debug, Hash)]
pub(crate) struct Authorities {
    pub(crate) name: String,
    pub(crate) pem: String,
}

#[derive(Debug, Default)]
pub(crate) struct RouteTable {
    pub(crate) name: String,
    /// By host; `None` for all others. Hosts share groups of routes. The first route that matches counts.
    pub(crate) hosts: BTreeMap<Option<String>, Vec<Group>>,
    /// For one of those hosts, others with the same routes.
    pub(crate) aliases: BTreeMap<String, Vec<String>>,
    /// Hosts for which the client must open another connection.
    pub(crate) misdirected: Vec<Option<String>>,
}

pub(crate) type Group = Rc<[Rc<Route>]>;

#[derive(Debug, Clone, Hash)]
pub(crate) struct Weighted {
    /// `None` for a share that fails.
    pub(crate) cluster: Option<Cluster>,
    pub(crate) weight: u32,
    pub(crate) changes: Changes,
}

#[derive(Debug, Clone, Hash)]
pub(crate) struct Cluster {
    pub(crate) backend: ServiceRef,
    pub(crate) protocol: Protocol,
    pub(crate) tls: Option<Origination>,
}

/// What a cluster speaks to its backends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Protocol {
    OfClient,
    /// Browsers choose HTTP/2 wherever TLS offers it, and few backends know it.
    Http1,
    Http2,
}

#[derive(Debug, Clone, Hash)]
pub(crate) struct Origination {
    pub(crate) server_name: String,
    /// The certificate needs one of them: `DNS` or `URI`, and the name.
    pub(crate) names: Vec<(&'static str, String)>,
    /// `None` for those of Envoy's system.
    pub(crate) authorities: Option<Rc<Authorities>>,
    pub(crate) certificate: Option<SecretName>,
}

impl Weighted {
    pub(crate) fn only(backend: &ServiceRef, protocol: Protocol) -> Vec<Self> {
        let cluster = Some(Cluster { backend: backend.clone(), protocol, tls: None });
        vec![Self { cluster, weight: 1, changes: Changes::default() }]
    }
}

// Equal hashes mean equal resources, so owners do not count.

impl Hash for Chain {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Self { accepts, tls, serves, owner: _ } = self;
        (accepts, tls, serves).hash(state);
    }
}

impl Hash for RouteTable {
    /// A group is read once, however many hosts share it.
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Self { name, hosts, aliases, misdirected } = self;
        let mut numbers = HashMap::new();
        (name, aliases, misdirected, hosts.len()).hash(state);
        for (host, groups) in hosts {
            (host, groups.len()).hash(state);
            for group in groups {
                let next = numbers.len();
                let number = *numbers.entry(group.as_ptr()).or_insert(next);
                (number, (number == next).then_some(group)).hash(state);
            }
        }
    }
}
