//! What the Ingresses of one address ask for, by host, and the listener for that.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use model::{PathMatch, SecretName, ServiceRef};

use super::spellings;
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
    pub(super) default_hosts: Vec<DefaultHosts>,
    /// The same for the rules without a host of each namespace.
    pub(super) of_namespaces: BTreeMap<Arc<str>, DefaultHosts>,
    /// By server name; `None` for all others.
    pub(super) tls: BTreeMap<Option<String>, Tls>,
    /// The namespace of the oldest Ingress that serves a host with a certificate, also with one for a wider name.
    pub(super) owners: BTreeMap<Option<String>, Arc<str>>,
    /// The port on the host's network.
    pub(super) host_port: Option<u16>,
    pub(super) settings: Settings,
}

/// The hosts that an Ingress owns without a path for them. No other namespace's wider rule gets their requests.
#[derive(Debug)]
pub(super) struct DefaultHosts {
    pub(super) namespace: Arc<str>,
    pub(super) names: Vec<String>,
    pub(super) paths: Vec<Path>,
}

#[derive(Debug, Clone)]
pub(super) struct Path {
    /// `None` for what no other matches.
    pub(super) path: Option<PathMatch>,
    pub(super) backend: ServiceRef,
    pub(super) is_closed: bool,
    /// Whether its namespace may have an open rule for the host, which would get other spellings of a closed path.
    pub(super) has_open_neighbours: bool,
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
        self.tls_entry(host).map(|(_, tls)| tls)
    }

    /// Whether another host is served by what `tls` has for this name.
    pub(super) fn has_host_that_needs(&self, name: &str) -> bool {
        let needs =
            |host: &String| host != name && self.tls_entry(host).is_some_and(|(its, _)| its.as_deref() == Some(name));
        let by_default = self.all_default_hosts().flat_map(|hosts| &hosts.names);
        name.starts_with('*') && self.paths.keys().flatten().chain(by_default).any(needs)
    }

    /// For Envoy the star is any number of labels.
    fn tls_entry(&self, host: &str) -> Option<(&Option<String>, &Tls)> {
        let wildcards = host.match_indices('.').map(|(dot, _)| Some(format!("*{}", &host[dot..])));
        [Some(host.to_owned())]
            .into_iter()
            .chain(wildcards)
            .chain([None])
            .find_map(|name| self.tls.get_key_value(&name))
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
        Listener { chains, tables, host_port: self.host_port, settings: self.settings.clone(), ..Listener::default() }
    }

    fn table(&self, name: &str) -> RouteTable {
        let routes = |paths: &[Path], condition: Option<Condition>| -> Group {
            in_order(paths).into_iter().flat_map(|path| path.routes(name == SECURE, condition.as_ref())).collect()
        };
        let group =
            |host: &Option<String>, condition| routes(self.paths.get(host).map_or(&[], Vec::as_slice), condition);
        let mut hosts: BTreeMap<Option<String>, Vec<Group>> = BTreeMap::new();
        for host in self.paths.keys().filter(|host| host.is_some()) {
            // A browser tries the connection that it has for another host of the certificate.
            let is_passed = matches!(self.tls.get(host), Some(Tls::Passed(Some(_))));
            let is_misdirected = name == SECURE && is_passed && self.paths[host].is_empty();
            let Some(condition) = host.as_deref().and_then(with_one_label) else {
                hosts.insert(host.clone(), vec![if is_misdirected { respond(421, None) } else { group(host, None) }]);
                continue;
            };
            // Names with more labels need the rules without a host, of which each wildcard must not get a copy.
            let place = if self.paths.contains_key(&None) { None } else { host.clone() };
            let otherwise = respond(if is_misdirected { 421 } else { 404 }, Some(condition.clone()));
            hosts.entry(place).or_default().extend([group(host, Some(condition)), otherwise]);
        }
        if self.paths.contains_key(&None) {
            hosts.entry(None).or_default().push(group(&None, None));
        }
        let mut table = RouteTable { name: name.to_owned(), hosts, ..RouteTable::default() };
        let mut seen = BTreeSet::new();
        for hosts in self.all_default_hosts() {
            let without_rule = hosts.names.iter().filter(|host| !self.has_rule_for(host, &hosts.namespace));
            let mut names = without_rule.filter(|host| seen.insert(*host)).cloned();
            if let Some(first) = names.next() {
                table.aliases.insert(first.clone(), names.collect());
                table.hosts.insert(Some(first), vec![routes(&hosts.paths, None)]);
            }
        }
        table
    }

    fn all_default_hosts(&self) -> impl Iterator<Item = &DefaultHosts> {
        self.default_hosts.iter().chain(self.of_namespaces.values())
    }

    /// Whether a rule names the host, or one of this namespace its wildcard.
    fn has_rule_for(&self, host: &str, namespace: &str) -> bool {
        let of_wildcard = wildcard_of(host).and_then(|wildcard| self.paths.get(&Some(wildcard)));
        let is_own = |path: &Path| path.backend.service.namespace() == namespace;
        self.paths.contains_key(&Some(host.to_owned())) || of_wildcard.is_some_and(|paths| paths.iter().any(is_own))
    }
}

/// For a wildcard. To Envoy the star is any number of labels.
fn with_one_label(host: &str) -> Option<Condition> {
    let domain = host.strip_prefix("*.")?.replace('.', "[.]");
    let pattern = format!("(?i)[^.]+[.]{domain}[.]?(:[0-9]*)?").parse().ok()?;
    Some(Condition { name: ":authority".into(), value: Comparison::Expression(pattern) })
}

fn respond(status: u16, host: Option<Condition>) -> Group {
    let matches = Match { headers: Vec::from_iter(host), ..Match::all() };
    [Rc::new(Route { matches, action: Action::Respond(status), handling: Arc::default(), owner: 0 })].into()
}

pub(super) fn wildcard_of(host: &str) -> Option<String> {
    host.split_once('.').map(|(_, domain)| format!("*.{domain}"))
}

/// By [`Path::precedence`], except that a closed prefix gives way only to paths within it: `/.*` does not open `/admin`.
fn in_order(paths: &[Path]) -> Vec<&Path> {
    let closed: BTreeSet<&str> = paths.iter().filter_map(Path::closed_prefix).collect();
    let depth = |path: &Path| {
        if let Some(prefix) = path.closed_prefix() {
            return prefix.len();
        }
        let text = match &path.path {
            Some(PathMatch::Exact(_)) => return usize::MAX,
            Some(PathMatch::Prefix(prefix)) => format!("{prefix}/"),
            // A repetition may make the slash before it optional.
            Some(PathMatch::Expression(pattern))
                if !["|", "/?", "/*", "/{"].iter().any(|wide| pattern.as_str().contains(wide)) =>
            {
                pattern.as_str().to_owned()
            }
            Some(PathMatch::Expression(_)) | None => return 0,
        };
        text.rmatch_indices('/').map(|(slash, _)| slash).find(|slash| closed.contains(&text[..*slash])).unwrap_or(0)
    };
    let mut sorted: Vec<&Path> = paths.iter().collect();
    sorted.sort_by_cached_key(|path| (Reverse(depth(path)), path.precedence()));
    sorted
}

impl Path {
    fn closed_prefix(&self) -> Option<&str> {
        match self.path.as_ref().filter(|_| self.is_closed)? {
            PathMatch::Prefix(prefix) => Some(prefix),
            PathMatch::Expression(pattern) if spellings::is_literal(pattern) => {
                Some(pattern.as_str().trim_end_matches('/'))
            }
            PathMatch::Expression(_) | PathMatch::Exact(_) => None,
        }
    }

    /// Exact paths come first, then expressions, then prefixes; and of each the longer ones.
    fn precedence(&self) -> (u8, Reverse<usize>) {
        let (kind, text) = match &self.path {
            Some(PathMatch::Exact(path)) => (0, path.as_str()),
            Some(PathMatch::Expression(pattern)) => (1, pattern.as_str()),
            Some(PathMatch::Prefix(path)) => (2, path.as_str()),
            None => (3, ""),
        };
        (kind, Reverse(text.len()))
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
                let others =
                    self.path.as_ref().filter(|_| self.has_open_neighbours).and_then(spellings::others).map(|path| {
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
