//! The core of the UDP proxy: which queries wait for an answer at which socket.
//!
//! Queries of one pod to one server share a socket. They keep their IDs, so a query whose ID is taken gets another socket.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use super::Query;
use crate::message::Head;
use crate::metrics::Loss;

/// How long a query waits for its answer. Resolvers have asked again or given up by then.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a socket takes new queries. Whoever forges an answer must guess its port within this time.
const SOCKET_LIFE: Duration = Duration::from_secs(1);
/// Open queries of a socket. Their answers fit into its default buffer.
const MAX_PER_SOCKET: usize = 64;
/// Sockets of one pod: up to 8,192 open queries, of which 128 may have the same ID.
const MAX_PER_POD: usize = 128;
/// Sockets of all pods.
const MAX_SOCKETS: usize = 4096;

/// Names a socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Key {
    pub(super) pod: IpAddr,
    pub(super) server: SocketAddr,
    number: u64,
}

/// `S` is the socket, which is dropped when no query needs it any more.
pub(super) struct Exchanges<S> {
    by_pod: HashMap<IpAddr, Vec<Upstream<S>>>,
    sockets: usize,
    opened: u64,
}

struct Upstream<S> {
    key: Key,
    socket: S,
    opened: Instant,
    /// By ID, with the port from which the pod asked.
    open: HashMap<u16, (u16, Query)>,
}

impl<S> Exchanges<S> {
    pub(super) fn new() -> Self {
        Self { by_pod: HashMap::new(), sockets: 0, opened: 0 }
    }

    /// Notes a query, and returns the socket to send it from. A repeated query uses that of the first.
    pub(super) fn insert(
        &mut self,
        client: SocketAddr,
        server: SocketAddr,
        query: Query,
        open: impl FnOnce(Key) -> Option<S>,
    ) -> Result<(Key, &S), Loss> {
        let of_pod = self.by_pod.entry(client.ip()).or_default();
        let repeats = |it: &Upstream<S>| {
            it.open.get(&query.id).is_some_and(|(port, first)| *port == client.port() && first.name == query.name)
        };
        let has_room = |it: &Upstream<S>| {
            query.asked < it.opened + SOCKET_LIFE && it.open.len() < MAX_PER_SOCKET && !it.open.contains_key(&query.id)
        };
        let at = match of_pod.iter().position(|it| it.key.server == server && (repeats(it) || has_room(it))) {
            Some(at) => at,
            None if of_pod.len() >= MAX_PER_POD || self.sockets >= MAX_SOCKETS => return Err(Loss::Limit),
            None => {
                let key = Key { pod: client.ip(), server, number: self.opened };
                let socket = open(key).ok_or(Loss::Unreachable)?;
                (self.sockets, self.opened) = (self.sockets + 1, self.opened + 1);
                of_pod.push(Upstream { key, socket, opened: query.asked, open: HashMap::new() });
                of_pod.len() - 1
            }
        };
        let upstream = &mut of_pod[at];
        upstream.open.insert(query.id, (client.port(), query));
        Ok((upstream.key, &upstream.socket))
    }

    /// Ends the query that this message answers. Returns it, and who asked.
    pub(super) fn answer(&mut self, key: Key, head: &Head) -> Option<(SocketAddr, Query)> {
        let open = &mut self.find(key)?.open;
        open.get(&head.id).filter(|(_, query)| query.is_answered_by(head))?;
        open.remove(&head.id).map(|(port, query)| (SocketAddr::new(key.pod, port), query))
    }

    /// Ends the queries of a socket whose server is unreachable. Returns how many there were.
    pub(super) fn fail(&mut self, key: Key) -> usize {
        self.find(key).map_or(0, |upstream| upstream.open.drain().count())
    }

    /// Ends the queries that have waited too long, and drops idle sockets. Returns the number of those queries.
    pub(super) fn expire(&mut self, now: Instant) -> usize {
        let mut expired = 0;
        self.by_pod.retain(|_, of_pod| {
            of_pod.retain_mut(|upstream| {
                expired += upstream.open.extract_if(|_, (_, query)| now >= query.asked + TIMEOUT).count();
                now < upstream.opened + SOCKET_LIFE || !upstream.open.is_empty()
            });
            !of_pod.is_empty()
        });
        self.sockets = self.by_pod.values().map(Vec::len).sum();
        expired
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_pod.is_empty()
    }

    fn find(&mut self, key: Key) -> Option<&mut Upstream<S>> {
        self.by_pod.get_mut(&key.pod)?.iter_mut().find(|upstream| upstream.key == key)
    }
}

#[cfg(test)]
mod tests {
    use model::EndpointId;

    use super::*;

    fn ask(it: &mut Exchanges<()>, asked: Instant, client: &str, id: u16, name: &str) -> Result<Key, Loss> {
        let query = Query { id, name: Some(name.to_owned()), endpoint: EndpointId(1), asked };
        it.insert(client.parse().unwrap(), "10.0.0.53:53".parse().unwrap(), query, |_| Some(())).map(|(key, ())| key)
    }

    fn answer(it: &mut Exchanges<()>, key: Key, id: u16, name: Option<&str>) -> Option<u16> {
        it.answer(key, &Head { id, is_answer: true, name: name.map(str::to_owned) }).map(|(client, _)| client.port())
    }

    #[test]
    fn an_answer_goes_once_to_the_port_that_asked_for_its_id_and_name() {
        let (it, now) = (&mut Exchanges::new(), runtime::now());
        let first = ask(it, now, "10.0.0.1:1", 7, "a.").unwrap();
        assert_eq!(ask(it, now, "10.0.0.1:2", 8, "a."), Ok(first));
        assert_eq!(ask(it, now + SOCKET_LIFE, "10.0.0.1:1", 7, "a."), Ok(first), "a retry");
        let second = ask(it, now, "10.0.0.1:3", 7, "a.").unwrap();
        assert_ne!(ask(it, now + SOCKET_LIFE, "10.0.0.1:4", 9, "a."), Ok(first), "the port has changed");
        assert_eq!(answer(it, first, 7, Some("b.")), None);
        assert_eq!(answer(it, second, 7, Some("a.")), Some(3));
        assert_eq!(answer(it, first, 7, Some("a.")), Some(1));
        assert_eq!(answer(it, first, 7, Some("a.")), None);
        assert_eq!(answer(it, first, 8, None), Some(2), "an error without the question");
    }

    #[test]
    fn a_pod_at_its_limit_hinders_no_other_and_recovers() {
        let (it, now) = (&mut Exchanges::new(), runtime::now());
        let taken = (0..=u16::MAX).take_while(|id| ask(it, now, "10.0.0.1:1", *id, "a.").is_ok()).count();
        assert_eq!(taken, MAX_PER_POD * MAX_PER_SOCKET);
        assert!(ask(it, now, "10.0.0.2:1", 0, "a.").is_ok());
        assert_eq!((it.expire(now + TIMEOUT / 2), it.expire(now + TIMEOUT)), (0, taken + 1));
        assert!(it.is_empty() && it.sockets == 0);
    }
}
