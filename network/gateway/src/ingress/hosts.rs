//! What the Ingresses of one address ask for, by host, and the listener for that.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use model::{PathMatch, SecretName, ServiceRef};

use crate::listener::{
    Accepts, Action, Chain, Comparison, Condition, Group, Handling, Listener, Match, Protocol, Route, RouteTable,
    Serves, Settings, Termination, Weighted,
};

const INSECURE: &str = "listener-insecure";
const SECURE: &str = "listener-secure";

/// HTTP and TLS are told apart by their first bytes.
#[derive(Debug, Default)]
pub(super) struct Hosts {
    /// By host; `None` for all others.
    pub(super) paths: BTreeMap<Option<String>, Vec<Path>>,
    /// By server name; `None` for all others.
    pub(super) tls: BTreeMap<Option<String>, Tls>,
    /// The namespace of the oldest Ingress that serves a host with a certificate, also with one for a wider name.
    pub(super) owners: BTreeMap<Option<String>, Arc<str>>,
    /// The port on the host's network.
    pub(super) host_port: Option<u16>,
    pub(super) settings: Settings,
}

#[derive(Debug, Clone)]
pub(super) struct Path {
    /// `None` for what no other matches.
    pub(super) path: Option<PathMatch>,
    pub(super) backend: ServiceRef,
    pub(super) is_closed: bool,
    /// Zero for none.
    pub(super) timeout: Duration,
    /// Whether a request without TLS is redirected.
    pub(super) needs_tls: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Tls {
    Terminated(SecretName),
    /// Without a backend, connections are closed.
    Passed(Option<ServiceRef>),
}

impl Hosts {
    /// What a client gets that asks for this name.
    pub(super) fn tls_for(&self, host: &str) -> Option<&Tls> {
        let wildcard = host.split_once('.').map(|(_, domain)| format!("*.{domain}"));
        [Some(host.to_owned()), wildcard, None].iter().find_map(|name| self.tls.get(name))
    }

    pub(super) fn listener(&self) -> Listener {
        let plain =
            Chain { accepts: Accepts::Plain, tls: None, serves: Serves::Requests(INSECURE.to_owned()), owner: None };
        let secure = self.tls.iter().map(|(host, tls)| {
            let (tls, serves) = match tls {
                Tls::Terminated(secret) => {
                    let tls = Termination { certificates: vec![secret.clone()], offers_http2: true, clients: None };
                    (Some(tls), Serves::Requests(SECURE.to_owned()))
                }
                Tls::Passed(None) => (None, Serves::Nothing),
                Tls::Passed(Some(backend)) => (None, Serves::Connections(Weighted::only(backend, Protocol::OfClient))),
            };
            Chain { accepts: Accepts::Tls(host.clone()), tls, serves, owner: None }
        });
        let chains: Vec<_> = [plain].into_iter().chain(secure).collect();
        let names = [INSECURE].into_iter().chain(chains.iter().any(|it| it.tls.is_some()).then_some(SECURE));
        let tables = names.map(|name| self.table(name)).collect();
        Listener { chains, tables, host_port: self.host_port, settings: self.settings.clone() }
    }

    fn table(&self, name: &str) -> RouteTable {
        let group = |host: &Option<String>, condition: Option<Condition>| -> Group {
            let mut sorted: Vec<&Path> = self.paths.get(host).into_iter().flatten().collect();
            sorted.sort_by_key(|path| path.precedence());
            sorted.into_iter().flat_map(|path| path.routes(name == SECURE, condition.as_ref())).collect()
        };
        let of_host = |host: &Option<String>| {
            let domain = host.as_ref().and_then(|host| host.strip_prefix("*."));
            let pattern = domain.map(|domain| format!("(?i)[^.]+[.]{}(:[0-9]+)?", domain.replace('.', "[.]")));
            let Some(pattern) = pattern.and_then(|it| it.parse().ok()) else { return vec![group(host, None)] };
            // For Envoy the star is any number of labels. Hosts with more than one get the routes of all others.
            let one =
                Condition { name: ":authority".into(), value: Comparison::Expression(pattern), is_inverted: false };
            vec![group(host, Some(one.clone())), group(&None, Some(Condition { is_inverted: true, ..one }))]
        };
        let hosts = self.paths.keys().map(|host| (host.clone(), of_host(host))).collect();
        RouteTable { name: name.to_owned(), hosts, misdirected: Vec::new() }
    }
}

impl Path {
    /// Exact paths come first, then expressions, then prefixes; and of each the longer ones.
    fn precedence(&self) -> (u8, std::cmp::Reverse<usize>) {
        let (kind, text) = match &self.path {
            Some(PathMatch::Exact(path)) => (0, path.as_str()),
            Some(PathMatch::Expression(pattern)) => (1, pattern.as_str()),
            Some(PathMatch::Prefix(path)) => (2, path.as_str()),
            None => (3, ""),
        };
        (kind, std::cmp::Reverse(text.len()))
    }

    fn routes(&self, is_secure: bool, host: Option<&Condition>) -> Vec<Rc<Route>> {
        let route = |only_grpc, action| {
            let headers = Vec::from_iter(host.cloned());
            let matches = Match { headers, only_grpc, ..self.path.clone().map_or_else(Match::all, Match::path) };
            let handling = Arc::new(Handling { timeout: self.timeout, ..Handling::default() });
            Rc::new(Route { matches, action, handling, owner: 0 })
        };
        let to = |protocol| Action::Forward {
            backends: Weighted::only(&self.backend, protocol),
            mirrors: Vec::new(),
            failure: 500,
        };
        match (is_secure, self.needs_tls) {
            _ if self.is_closed => {
                let literal = route(false, Action::Respond(403));
                let others = self.path.as_ref().and_then(other_spellings).map(|path| {
                    let matches = Match { headers: literal.matches.headers.clone(), ..Match::path(path) };
                    Rc::new(Route { matches, action: Action::Respond(403), handling: Arc::default(), owner: 0 })
                });
                [literal].into_iter().chain(others).collect()
            }
            (false, true) => vec![route(false, Action::ToHttps)],
            (false, false) => vec![route(false, to(Protocol::OfClient))],
            (true, _) => vec![route(true, to(Protocol::OfClient)), route(false, to(Protocol::Http1))],
        }
    }
}

/// What ingress-nginx would guard, too. An open rule for a shorter path may lead to the same backend, which may merge and decode slashes.
fn other_spellings(path: &PathMatch) -> Option<PathMatch> {
    const SLASHES: &str = "(/|%2[fF]|%5[cC])+";
    let loosely = |text: &str| -> String {
        let spelling = |byte: u8| if byte == b'/' { SLASHES.to_owned() } else { format!(r"\x{byte:02x}") };
        text.bytes().map(spelling).collect()
    };
    let is_literal = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-_.".contains(&byte));
    let pattern = match path {
        PathMatch::Prefix(text) if text.is_empty() => return None,
        PathMatch::Exact(text) => format!("{}(;.*)?", loosely(text)),
        PathMatch::Prefix(text) => format!("{}(({SLASHES}|;).*)?", loosely(text)),
        // To ingress-nginx these are prefixes.
        PathMatch::Expression(pattern) if is_literal(pattern.as_str()) => format!("{}.*", loosely(pattern.as_str())),
        PathMatch::Expression(pattern) => format!("/*(?:{}).*", pattern.as_str()),
    };
    pattern.parse().ok().map(PathMatch::Expression)
}
