//! Finds the routes for which Envoy has refused a table that namespaces share, by asking it about halves of them.
//!
//! Each probe ends with a mistake of our own, so Envoy refuses them all and no request meets one. A probe whose other routes are good
//! gets the same answer as the first, which has none.

use std::collections::BTreeMap;
use std::ops::Range;

use serde_json::{Value, json};

use crate::resource::{Key, Kind, Resource, digest};

pub(crate) struct RouteSearch {
    /// Of the table.
    pub(crate) version: String,
    name: String,
    /// Each once, however many hosts have it.
    routes: Vec<Value>,
    /// The parts of `routes` that are still to be tried; the last one first.
    untried: Vec<Range<usize>>,
    /// Envoy's answer to a probe without routes.
    good_answer: Option<String>,
    found: Vec<RefusedRoute>,
}

pub(crate) struct RefusedRoute {
    pub(crate) key: Key,
    pub(crate) why: String,
}

/// Stands for a route, in whichever table.
pub(crate) fn key_of(route: &Value) -> Key {
    Key(Kind::Routes, digest(route.to_string()))
}

impl RouteSearch {
    /// `None` unless the resource is such a table.
    pub(crate) fn new(table: &Resource) -> Option<Self> {
        let fields: Value = serde_json::from_str(table.shared_table.as_deref()?).ok()?;
        let hosts = fields["virtual_hosts"].as_array()?;
        let all = hosts.iter().filter_map(|host| host["routes"].as_array()).flatten();
        let distinct: BTreeMap<Key, &Value> = all.map(|route| (key_of(route), route)).collect();
        let routes: Vec<Value> = distinct.into_values().cloned().collect();
        Some(Self {
            version: table.version.clone(),
            name: table.key.1.clone(),
            untried: vec![0..routes.len(), 0..0],
            routes,
            good_answer: None,
            found: Vec::new(),
        })
    }

    /// What to send next; `None` at the end.
    pub(crate) fn probe(&self) -> Option<Resource> {
        let routes = &self.routes[self.untried.last()?.clone()];
        let suspects = json!({"name": "probe", "domains": ["*"], "routes": routes});
        let mistake = json!({"name": "end", "domains": ["end-of-probe", "end-of-probe"]});
        let fields = json!({"validate_clusters": false, "virtual_hosts": [suspects, mistake]});
        Resource::try_new(Kind::Routes, &self.name, fields).ok()
    }

    /// Takes Envoy's reason for refusing the last probe. At the end it returns all that it has found.
    pub(crate) fn handle_answer(&mut self, why: String) -> Option<Vec<RefusedRoute>> {
        let tried = self.untried.pop()?;
        let is_good = *self.good_answer.get_or_insert_with(|| why.clone()) == why;
        match &self.routes[tried.clone()] {
            _ if is_good => {}
            [] => {}
            [route] => self.found.push(RefusedRoute { key: key_of(route), why }),
            _ => {
                let middle = tried.start.midpoint(tried.end);
                self.untried.extend([tried.start..middle, middle..tried.end]);
            }
        }
        self.untried.is_empty().then(|| std::mem::take(&mut self.found))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_bad_routes_of_a_thousand_cost_few_probes() {
        let route = |number: usize| {
            let name = if number % 500 == 7 { "faulty" } else { "sound" };
            json!({"name": name, "match": {"path": format!("/{number}")}, "direct_response": {"status": 200}})
        };
        let routes: Vec<_> = (0..1000).map(route).collect();
        let hosts = ["a", "b"].map(|name| json!({"name": name, "domains": [name], "routes": routes}));
        let table = Resource::try_shared_table("table", json!({"virtual_hosts": hosts})).unwrap();
        let mut search = RouteSearch::new(&table).unwrap();
        let mut probes = 0;
        let mut found = None;
        while let Some(probe) = search.probe() {
            let is_faulty = String::from_utf8_lossy(&probe.body).contains("faulty");
            found = search.handle_answer(if is_faulty { "a fault" } else { "a duplicate" }.to_owned());
            probes += 1;
        }
        let mut wanted = [7, 507].map(|number| key_of(&route(number)));
        wanted.sort_by(|one, other| other.cmp(one));
        assert_eq!(Vec::from_iter(found.unwrap().into_iter().map(|it| it.key)), wanted);
        assert!(probes <= 42, "{probes}");
    }
}
