//! Incremental xDS with one Envoy, without I/O: what it is to have, what it has, and what it has refused.
//!
//! Each resource is sent in a response of its own, so a refusal names it and harms no other. Envoy would go on with the version
//! before a refused one, which may allow more. So a refused resource of a policy counts as deleted, and deleted routes deny
//! everything. One of a CiliumEnvoyConfig stays as Envoy has it, and a table that namespaces share is searched for its bad routes.
//!
//! Some refused clusters stay warming, and while any cluster warms Envoy answers no response with clusters, not even by a refusal.
//! So refused clusters are removed, and a fence finds those whose refusal cannot arrive: Envoy reads responses in order, and
//! asks for the endpoints of each cluster that it takes before it answers a later response of another kind.

use std::collections::{BTreeMap, BTreeSet};

use crate::pb::{self, DeltaRequest, DeltaResponse};
use crate::resource::{Key, Kind, Resource};
use crate::route_search::{RefusedRoute, RouteSearch};
use crate::translate::closed_routes;

const NOT_TAKEN: &str = "its log says why";

#[derive(Default)]
pub(crate) struct Delta {
    wanted: BTreeMap<Key, Resource>,
    /// Whether what is not wanted may be taken from Envoy.
    is_complete: bool,
    /// Whether a cluster's endpoints are not known yet.
    pub(crate) lacks_endpoints: bool,
    session: Session,
}

/// What is known of the Envoy at the other end of one stream.
#[derive(Default)]
struct Session {
    /// The kinds that it has asked for, and whether it has had an answer. It does not start without one.
    asked: BTreeMap<Kind, bool>,
    subscribed: BTreeSet<Key>,
    /// The versions that it has, or that are on their way.
    has: BTreeMap<Key, String>,
    /// Keys whose version may differ from the wanted one.
    unsent: BTreeSet<Key>,
    /// By nonce.
    unanswered: BTreeMap<String, (Key, String)>,
    responses: u64,
    /// Why it has refused the wanted version.
    refused: BTreeMap<Key, String>,
    /// Whether the listeners that it has refused for their ports are to be sent again.
    retries: bool,
    /// The searches whose next probe is due, by table.
    searches: BTreeMap<Key, RouteSearch>,
    /// Those that wait for Envoy's answer, by nonce.
    probing: BTreeMap<String, (Key, RouteSearch)>,
    /// What finished ones have found, by table.
    refused_routes: Vec<(Key, Vec<RefusedRoute>)>,
    /// The secrets that it has refused, wanted or not.
    refused_secrets: Vec<RefusedSecret>,
    fence: Option<Fence>,
}

pub(crate) struct RefusedSecret {
    pub(crate) key: Key,
    pub(crate) version: String,
    pub(crate) why: String,
}

/// An empty response that waits for its answer.
struct Fence {
    nonce: String,
    /// The endpoints that Envoy has not asked for, though their clusters were sent before.
    awaited: Vec<Key>,
}

impl Delta {
    pub(crate) fn upsert(&mut self, resource: Resource) {
        let key = resource.key.clone();
        if self.wanted.get(&key).is_none_or(|known| known.version != resource.version) {
            self.delete(&key);
            self.wanted.insert(key, resource);
        }
    }

    pub(crate) fn delete(&mut self, key: &Key) {
        self.wanted.remove(key);
        self.session.refused.remove(key);
        self.session.unsent.insert(key.clone());
    }

    /// All resources are known.
    pub(crate) fn complete(&mut self) {
        if !std::mem::replace(&mut self.is_complete, true) {
            self.session.unsent.extend(self.session.has.keys().chain(&self.session.subscribed).cloned());
        }
    }

    /// The stream has ended, or another has begun.
    pub(crate) fn reset(&mut self) {
        self.session = Session { unsent: self.wanted.keys().cloned().collect(), ..Session::default() };
    }

    pub(crate) fn handle(&mut self, request: DeltaRequest) {
        let (Some(kind), session) = (Kind::of_url(&request.type_url), &mut self.session) else { return };
        session.asked.entry(kind).or_default();
        // It asks for clusters first, unless one was warming when it connected.
        if kind == Kind::Listener {
            session.asked.entry(Kind::Cluster).or_insert(true);
        }
        let refusal = request.refusal.map(|refusal| String::from_utf8_lossy(&refusal.message).into_owned());
        if let Some(fence) = session.fence.take_if(|fence| fence.nonce == request.nonce) {
            for endpoints in fence.awaited.iter().filter(|key| self.wanted.contains_key(key)) {
                if !session.subscribed.contains(endpoints) {
                    session.refused.entry(cluster_of(endpoints)).or_insert_with(|| NOT_TAKEN.to_owned());
                    session.unsent.insert(cluster_of(endpoints));
                }
            }
        } else if let Some((key, mut search)) = session.probing.remove(&request.nonce) {
            // Envoy accepts a probe only if it no longer uses the table.
            if let Some(why) = refusal {
                if let Some(found) = search.handle_answer(why) {
                    session.refused_routes.push((key.clone(), found));
                }
                session.searches.insert(key, search);
            }
        } else if let Some((key, version)) = session.unanswered.remove(&request.nonce) {
            let wanted = self.wanted.get(&key).filter(|wanted| wanted.version == version);
            if let Some(why) = refusal.clone().filter(|_| key.0 == Kind::Secret) {
                session.refused_secrets.push(RefusedSecret { key: key.clone(), version, why });
            }
            match (wanted, refusal) {
                (Some(wanted), Some(why)) => {
                    session.refused.insert(key.clone(), why);
                    session.begin_search(wanted);
                    session.unsent.insert(key);
                }
                // A cluster may have been removed before this answer came.
                (Some(_), None) => session.unsent.extend(session.refused.remove(&key).map(|_| key)),
                (None, _) => {}
            }
        }
        for key in request.unsubscribe.into_iter().map(|name| Key(kind, name)) {
            session.subscribed.remove(&key);
            session.has.remove(&key);
        }
        for key in request.subscribe.into_iter().filter(|_| !kind.is_pushed()).map(|name| Key(kind, name)) {
            session.has.remove(&key);
            session.subscribed.insert(key.clone());
            session.unsent.insert(key);
        }
        for (name, version) in request.initial_versions {
            session.has.insert(Key(kind, name.clone()), version);
            session.unsent.insert(Key(kind, name));
        }
    }

    /// What to send now.
    pub(crate) fn responses(&mut self) -> Vec<DeltaResponse> {
        // A listener that goes may have the port of one that comes.
        let (mut first, mut responses, mut last) = (Vec::new(), Vec::new(), Vec::new());
        // No route leads to a cluster before it has its backends, and no cluster goes before the routes to it.
        let has_cold_cluster = self.lacks_endpoints || self.awaited_endpoints().next().is_some();
        for key in std::mem::take(&mut self.session.unsent) {
            let session = &self.session;
            let goes = matches!(key.0, Kind::Cluster | Kind::Endpoints) && !self.wanted.contains_key(&key);
            if key.is_of_config() && session.refused.get(&key).is_some_and(|why| !self.must_go(&key, why)) {
                continue;
            }
            if key.is_of_config() && has_cold_cluster && (goes || matches!(key.0, Kind::Listener | Kind::Routes)) {
                self.session.unsent.insert(key);
                continue;
            }
            let wanted = self.wanted.get(&key).filter(|_| !session.refused.contains_key(&key));
            let is_asked =
                if key.0.is_pushed() { session.asked.contains_key(&key.0) } else { session.subscribed.contains(&key) };
            let may_go = self.is_complete || session.refused.contains_key(&key);
            let resource = match wanted {
                _ if !is_asked => {
                    self.session.unsent.extend(wanted.map(|_| key.clone()));
                    continue;
                }
                Some(resource) => Some(resource.clone()),
                None if !may_go || key.0 == Kind::Secret => continue,
                None => (key.0 == Kind::Routes).then(|| closed_routes(&key.1)),
            };
            if session.has.get(&key) != resource.as_ref().map(|resource| &resource.version) {
                let frees_port = key.0 == Kind::Listener && !self.wanted.contains_key(&key);
                self.session.retries |= frees_port;
                let queue = if frees_port {
                    &mut first
                } else if goes {
                    &mut last
                } else {
                    &mut responses
                };
                queue.push(self.session.send(key, resource));
            }
        }
        responses.splice(..0, first);
        if std::mem::take(&mut self.session.retries) {
            let again: Vec<_> = self.session.without_port().filter_map(|key| self.wanted.get(key)).cloned().collect();
            responses.extend(again.into_iter().map(|listener| self.session.send(listener.key.clone(), Some(listener))));
        }
        responses.append(&mut last);
        responses.extend(self.probes());
        for (kind, is_answered) in &mut self.session.asked {
            if !std::mem::replace(is_answered, true) && kind.is_pushed() {
                responses.push(DeltaResponse {
                    type_url: kind.url(),
                    nonce: "first".to_owned(),
                    ..DeltaResponse::default()
                });
            }
        }
        responses.extend(self.fence());
        responses
    }

    fn awaited_endpoints(&self) -> impl Iterator<Item = &Key> {
        self.session.unsent.iter().filter(|key| {
            key.0 == Kind::Endpoints
                && self.wanted.contains_key(key)
                && self.wanted.contains_key(&cluster_of(key))
                && !self.session.subscribed.contains(key)
                && !self.session.is_orphan(key)
        })
    }

    /// Whether a refused resource is a cluster that may stay warming, or whose earlier version would get no more backends.
    fn must_go(&self, key: &Key, why: &str) -> bool {
        let prefix = format!("{}/", key.1);
        let later = self.wanted.range(Key(Kind::Endpoints, prefix.clone())..).map(|(key, _)| key);
        let mut within = later.take_while(|it| it.0 == Kind::Endpoints && it.1.starts_with(&prefix));
        let is_for_balancing = why.contains("maglev") || why.contains("ring hash");
        key.0 == Kind::Cluster && (is_for_balancing || within.any(|endpoints| cluster_of(endpoints) == *key))
    }

    /// An Envoy that starts asks for listeners once it has begun with all clusters.
    fn fence(&mut self) -> Option<DeltaResponse> {
        if self.session.fence.is_some() || !self.session.asked.contains_key(&Kind::Listener) {
            return None;
        }
        let awaited: Vec<Key> = self.awaited_endpoints().cloned().collect();
        if awaited.is_empty() {
            return None;
        }
        let response = self.session.empty_response(Kind::Listener);
        self.session.fence = Some(Fence { nonce: response.nonce.clone(), awaited });
        Some(response)
    }

    /// The next one of each search.
    fn probes(&mut self) -> Vec<DeltaResponse> {
        let session = &mut self.session;
        let mut responses = Vec::new();
        while let Some((key, search)) = session.searches.pop_first() {
            if let Some(probe) = search.probe() {
                let response = session.response(&key, Some(probe));
                session.probing.insert(response.nonce.clone(), (key, search));
                responses.push(response);
                continue;
            }
            // A later version may have been refused meanwhile, for other routes.
            let refused = self.wanted.get(&key).filter(|_| session.refused.contains_key(&key));
            if let Some(later) = refused.filter(|wanted| wanted.version != search.version) {
                session.begin_search(later);
            }
        }
        responses
    }

    pub(crate) fn take_refused_routes(&mut self) -> Vec<(Key, Vec<RefusedRoute>)> {
        std::mem::take(&mut self.session.refused_routes)
    }

    pub(crate) fn take_refused_secrets(&mut self) -> Vec<RefusedSecret> {
        std::mem::take(&mut self.session.refused_secrets)
    }

    pub(crate) fn is_subscribed(&self, key: &Key) -> bool {
        self.session.subscribed.contains(key)
    }

    /// Whether Envoy has accepted or refused all that it will ask for. Call it after [`Self::responses`].
    pub(crate) fn is_settled(&self) -> bool {
        let session = &self.session;
        session.unanswered.is_empty()
            && session.unsent.iter().all(|key| key.0 == Kind::Secret || session.is_orphan(key))
    }

    /// Whether Envoy has refused a listener because its port was in use.
    pub(crate) fn lacks_ports(&self) -> bool {
        self.session.without_port().next().is_some()
    }

    /// They count as refused until Envoy has taken them.
    pub(crate) fn retry_listeners(&mut self) {
        self.session.retries = true;
    }

    pub(crate) fn refusals(&self) -> &BTreeMap<Key, String> {
        &self.session.refused
    }
}

impl Session {
    fn without_port(&self) -> impl Iterator<Item = &Key> {
        let is_in_use = |why: &str| why.contains("duplicate address") || why.contains("Address already in use");
        self.refused.iter().filter(move |(key, why)| key.0 == Kind::Listener && is_in_use(why)).map(|(key, _)| key)
    }

    /// The names of routes begin with that of their listener.
    fn is_orphan(&self, key: &Key) -> bool {
        if key.0 == Kind::Endpoints {
            return self.refused.contains_key(&cluster_of(key));
        }
        self.refused
            .keys()
            .any(|of| of.0 == Kind::Listener && key.1.strip_prefix(&of.1).is_some_and(|rest| rest.starts_with('/')))
    }

    /// One search of a table runs at a time, and to its end, or a namespace that keeps changing would keep it from finding anything.
    fn begin_search(&mut self, table: &Resource) {
        let is_running =
            self.searches.contains_key(&table.key) || self.probing.values().any(|(key, _)| *key == table.key);
        if !is_running && let Some(search) = RouteSearch::new(table) {
            self.searches.insert(table.key.clone(), search);
        }
    }

    /// `None` removes the resource.
    fn send(&mut self, key: Key, resource: Option<Resource>) -> DeltaResponse {
        let version = resource.as_ref().map(|resource| resource.version.clone());
        let response = self.response(&key, resource);
        match version {
            Some(version) => {
                self.has.insert(key.clone(), version.clone());
                self.unanswered.insert(response.nonce.clone(), (key, version));
            }
            None => drop(self.has.remove(&key)),
        }
        response
    }

    fn response(&mut self, Key(kind, name): &Key, resource: Option<Resource>) -> DeltaResponse {
        let mut response = self.empty_response(*kind);
        match resource {
            Some(Resource { version, body, .. }) => {
                let body = Some(pb::Typed { type_url: kind.url(), value: body });
                response.resources.push(pb::Resource { version, body, name: name.clone() });
            }
            None => response.removed.push(name.clone()),
        }
        response
    }

    fn empty_response(&mut self, kind: Kind) -> DeltaResponse {
        self.responses += 1;
        DeltaResponse { type_url: kind.url(), nonce: self.responses.to_string(), ..DeltaResponse::default() }
    }
}

/// The name of endpoints is that of their cluster and one more part.
fn cluster_of(endpoints: &Key) -> Key {
    let (cluster, _) = endpoints.1.rsplit_once('/').unwrap_or_default();
    Key(Kind::Cluster, cluster.to_owned())
}

#[cfg(test)]
mod tests;
