//! Puts the listeners of a Gateway that share a port into one listener of Envoy.

use std::collections::{BTreeMap, BTreeSet};

use model::NewDefault;

use super::attach::Attached;
use super::listeners::{Entry, Mode};
use super::routes::Context;
use super::{Options, hostname, kind};
use crate::listener::{Accepts, Chain, Listener, Protocol, RouteTable, Serves, Termination};

/// With more host names at a port, each table does not list all the others: a request for an unknown host gets 421 in place of 404.
const MAX_LISTED: usize = 64;
const MAX_LISTED_BYTES: usize = 4096;

pub(super) struct Port<'a> {
    /// The accepted ones, by host name.
    pub(super) entries: &'a BTreeMap<Option<String>, &'a Entry<'a>>,
    pub(super) context: Context<'a>,
    pub(super) options: &'a Options,
    pub(super) routes: &'a [Attached<'a>],
    pub(super) left_out: &'a BTreeSet<usize>,
}

impl Port<'_> {
    pub(super) fn listener(&self) -> Listener {
        let (mut listener, mut plain) =
            (Listener::default(), RouteTable { name: "http".to_owned(), ..RouteTable::default() });
        let chain = |accepts, tls, serves| Chain { accepts, tls, serves, owner: None };
        for (host, entry) in self.entries {
            match (&entry.mode, entry.tls.clone().transpose()) {
                (Ok(Mode::Http), _) => plain.hosts.extend(self.table(entry, self.context).hosts),
                (Ok(Mode::Https), Ok(Some(tls))) => {
                    let offers_http2 = self.offers_http2(entry);
                    let protocol = if offers_http2 { Protocol::Http1 } else { self.context.protocol };
                    let table = self.table(entry, Context { is_secure: true, protocol, ..self.context });
                    let (tls, serves) = (Termination { offers_http2, ..tls }, Serves::Requests(table.name.clone()));
                    listener.chains.push(chain(Accepts::Tls(host.clone()), Some(tls), serves));
                    listener.tables.push(RouteTable { misdirected: self.misdirected(host), ..table });
                }
                (Ok(_), Ok(tls)) => listener.chains.extend(self.connections(entry, tls.as_ref())),
                // Otherwise its clients would get a wider listener, which may ask less of them.
                _ => listener.chains.push(chain(Accepts::Tls(host.clone()), None, Serves::Nothing)),
            }
        }
        if !plain.hosts.is_empty() {
            listener.chains.push(chain(Accepts::All, None, Serves::Requests(plain.name.clone())));
            listener.tables.push(plain);
        }
        listener
    }

    /// A change of this ends the listener's connections, so it must not be up to the namespaces of the routes.
    fn offers_http2(&self, entry: &Entry<'_>) -> bool {
        let is_for_grpc = match self.options.defaults.have(NewDefault::Http2BeforeRoutes) {
            true => entry.kinds.contains(&kind::GRPC),
            false => self.attached(entry).any(|(at, _)| self.routes[at].meta.kind == kind::GRPC),
        };
        is_for_grpc || self.options.enable_gateway_api_alpn
    }

    /// A route does not get the hosts for which the port has a more specific listener.
    fn attached(&self, entry: &Entry<'_>) -> impl Iterator<Item = (usize, Vec<Option<String>>)> {
        let is_own = |host: &&Option<String>| {
            hostname::covering(host.as_deref()).find(|it| self.entries.contains_key(it)).flatten().as_deref()
                == entry.hostname()
        };
        let served = entry.routes.iter().filter(|(position, _)| !self.left_out.contains(position));
        served.map(move |(position, hosts)| (*position, hosts.iter().filter(is_own).cloned().collect()))
    }

    fn table(&self, entry: &Entry<'_>, context: Context<'_>) -> RouteTable {
        let mut hosts = context.hosts(self.attached(entry), self.routes);
        hosts.entry(entry.hostname().map(str::to_owned)).or_default();
        RouteTable { name: format!("https:{}", entry.hostname().unwrap_or("*")), hosts, ..RouteTable::default() }
    }

    /// Browsers send requests for other hosts over a connection whose certificate has them, too.
    fn misdirected(&self, own: &Option<String>) -> Vec<Option<String>> {
        let bytes = || self.entries.keys().flatten().map(String::len).sum::<usize>();
        let is_short = self.entries.len() <= MAX_LISTED && bytes() <= MAX_LISTED_BYTES;
        // A wildcard that is listed stands for those below it.
        let next_wider = |other: &Option<String>| {
            hostname::covering(other.as_deref()).find(|wider| wider != other && self.entries.contains_key(wider))
        };
        let is_listed =
            |other: &&Option<String>| *other != own && (is_short || next_wider(other).as_ref() == Some(own));
        self.entries.keys().filter(is_listed).cloned().chain((!is_short && own.is_some()).then_some(None)).collect()
    }

    /// The oldest route of a host gets its connections.
    fn connections(&self, entry: &Entry<'_>, tls: Option<&Termination>) -> impl Iterator<Item = Chain> {
        let (context, mut by_host) = (Context { begins_tls: entry.decrypts(), ..self.context }, BTreeMap::new());
        for (position, hosts) in self.attached(entry) {
            let Attached { meta, spec, .. } = &self.routes[position];
            let backends: Vec<_> = spec.rules.iter().flat_map(|rule| context.backends(meta, rule)).collect();
            hosts
                .into_iter()
                .for_each(|host| _ = by_host.entry(host).or_insert_with(|| (Some(position), backends.clone())));
        }
        by_host.entry(entry.hostname().map(str::to_owned)).or_default();
        let is_tls = entry.mode.as_ref().is_ok_and(|mode| mode.is_tls());
        by_host.into_iter().map(move |(host, (owner, backends))| {
            let (accepts, is_served) = (
                if is_tls { Accepts::Tls(host) } else { Accepts::All },
                backends.iter().any(|it| it.cluster.is_some()),
            );
            let serves = if is_served { Serves::Connections(backends) } else { Serves::Nothing };
            Chain { accepts, tls: tls.filter(|_| is_served).cloned(), serves, owner }
        })
    }
}
