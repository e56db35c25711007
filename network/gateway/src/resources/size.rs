//! How large the resources of a listener would be, and because of whom. It takes no longer than the listener is large, also where
//! its resources would repeat routes for thousands of hosts.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use serde_json::Value;
use xds::Kind;

use super::clusters::Used;
use super::{chain, routes, tls};
use crate::listener::{Group, Listener, Route, Termination};

/// The bytes of a virtual host beside its routes, and of `spec.backendServices` for a cluster, both without names.
const OVERHEAD: usize = 50;
/// An instruction of an expression counts as so many bytes, because all requests of a node wait while Envoy compiles it.
const INSTRUCTION: usize = 5;

#[derive(Debug, Default)]
pub(crate) struct Size {
    pub(crate) total: usize,
    /// The part of it that belongs to no route.
    pub(crate) unowned: usize,
    /// Routes that one object has and a younger one repeats for its host count for both.
    pub(crate) by_owner: BTreeMap<usize, usize>,
    /// What routes, clusters and TLS take of Envoy's memory beyond their text, for each owner or for none.
    pub(crate) beyond_text: BTreeMap<Option<usize>, usize>,
}

/// Routes that stand in several hosts.
struct Repeated<'a> {
    group: &'a Group,
    uses: usize,
    /// The owner of each, with the bytes of one copy of it and of all older ones.
    by_age: Vec<(usize, usize)>,
}

pub(crate) fn size(listener: &Listener) -> Size {
    let (mut size, mut used) = (Size::default(), Used::default());
    for one in &listener.chains {
        let made = chain(one, &listener.settings, &mut used);
        size.add(one.owner, bytes(&made));
        *size.beyond_text.entry(one.owner).or_default() +=
            xds::memory_of_tls(&made, &|name| used.secret(name)) + xds::memory_of_parts(&made);
        size.add_resources(one.owner, &mut used);
    }
    let mut of_route: HashMap<*const Route, usize> = HashMap::new();
    let mut groups: HashMap<*const Rc<Route>, Repeated<'_>> = HashMap::new();
    let copies_of_host = if listener.settings.ignores_host_dot { 3 } else { 2 };
    for table in &listener.tables {
        size.add(None, table.misdirected.iter().flatten().map(|host| host.len() + 3).sum::<usize>() + 5 * OVERHEAD);
        for (host, all) in &table.hosts {
            let owner = all.first().and_then(|group| group.first()).map(|route| route.owner);
            size.add(owner, OVERHEAD + copies_of_host * host.as_ref().map_or(0, String::len));
            *size.beyond_text.entry(owner).or_default() += xds::PER_HOST;
            for (index, group) in all.iter().enumerate() {
                let repeated = groups.entry(group.as_ptr()).or_insert_with(|| {
                    let measure = |route: &Rc<Route>| {
                        *of_route.entry(Rc::as_ptr(route)).or_insert_with(|| {
                            let own: usize = routes::route(route, &mut used).iter().map(bytes).sum();
                            size.add_resources(Some(route.owner), &mut used);
                            own + INSTRUCTION * route.matches.instructions()
                        })
                    };
                    let mut by_age: Vec<_> =
                        group.iter().map(|route| route.owner).zip(group.iter().map(measure)).collect();
                    by_age.sort_unstable();
                    (1..by_age.len()).for_each(|at| by_age[at].1 += by_age[at - 1].1);
                    Repeated { group, uses: 0, by_age }
                });
                repeated.uses += 1;
                if let Some(owner) = owner.filter(|_| index > 0) {
                    let older = &repeated.by_age[..repeated.by_age.partition_point(|(of, _)| *of < owner)];
                    *size.by_owner.entry(owner).or_default() += older.last().map_or(0, |(_, bytes)| *bytes);
                }
            }
        }
    }
    for Repeated { group, uses, .. } in groups.into_values() {
        for route in group.iter() {
            size.add(Some(route.owner), uses * of_route[&Rc::as_ptr(route)]);
            *size.beyond_text.entry(Some(route.owner)).or_default() += uses * xds::PER_ROUTE;
        }
    }
    size
}

/// What one chain takes of Envoy's memory to end TLS.
pub(crate) fn memory_of_termination(termination: &Termination) -> usize {
    let mut used = Used::default();
    let socket = tls::terminating(termination, &mut used);
    xds::memory_of_tls(&socket, &|name| used.secret(name))
}

impl Size {
    fn add(&mut self, owner: Option<usize>, bytes: usize) {
        self.total += bytes;
        match owner {
            Some(owner) => *self.by_owner.entry(owner).or_default() += bytes,
            None => self.unowned += bytes,
        }
    }

    /// Those that have come since the last call.
    fn add_resources(&mut self, owner: Option<usize>, used: &mut Used) {
        for key in std::mem::take(&mut used.added) {
            let resource = &used.resources[&key];
            self.add(owner, bytes(resource) + OVERHEAD + key.1.len());
            if key.0 == Kind::Cluster {
                *self.beyond_text.entry(owner).or_default() +=
                    xds::memory_of_cluster(resource, &|name| used.secret(name));
            }
        }
    }

    /// About how many bytes of Envoy's memory it takes.
    pub(crate) fn memory(&self) -> usize {
        self.total * xds::PER_BYTE_OF_JSON + self.beyond_text.values().sum::<usize>()
    }

    /// The same for each owner.
    pub(crate) fn memory_by_owner(&self) -> impl Iterator<Item = (usize, usize)> + '_ {
        let beyond_text = |owner| self.beyond_text.get(&Some(owner)).copied().unwrap_or_default();
        self.by_owner.iter().map(move |(owner, bytes)| (*owner, bytes * xds::PER_BYTE_OF_JSON + beyond_text(*owner)))
    }
}

fn bytes(value: &Value) -> usize {
    stored_bytes(value) + 1
}

/// As JSON of Go, which writes six bytes for each letter that means something in HTML or in a script.
pub(crate) fn stored_bytes(value: &Value) -> usize {
    let text = value.to_string();
    let escaped = text.matches(['&', '<', '>', '\u{2028}', '\u{2029}']);
    text.len() + escaped.map(|letter| r"\u0026".len() - letter.len()).sum::<usize>()
}
