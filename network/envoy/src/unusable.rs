//! The certificates and shared routes that have passed our checks, and that Envoy has refused.
//!
//! It refuses every listener or table that has such a one, too, and those may serve many namespaces. So they are left out.

use std::collections::BTreeMap;

use crate::delta::{Delta, RefusedSecret};
use crate::resource::{Key, Resource};

#[derive(Default)]
pub(crate) struct Unusable {
    /// The last two of each, because its stand-in may be refused too.
    secrets: BTreeMap<Key, Vec<Refusal>>,
    /// Envoy's reason, by [`crate::route_search::key_of`].
    routes: BTreeMap<Key, String>,
}

struct Refusal {
    version: String,
    why: String,
}

impl Unusable {
    /// Notes Envoy's refusals, and returns the keys of the resources that have new ones.
    pub(crate) fn learn(&mut self, delta: &mut Delta) -> Vec<Key> {
        let mut new = Vec::new();
        for RefusedSecret { key, version, why } in delta.take_refused_secrets() {
            let refusals = self.secrets.entry(key.clone()).or_default();
            refusals.retain(|known| known.version != version);
            refusals.insert(0, Refusal { version, why: why.trim().to_owned() });
            refusals.truncate(2);
            new.push(key);
        }
        for (table, routes) in delta.take_refused_routes() {
            self.routes.extend(routes.into_iter().map(|route| (route.key, route.why.trim().to_owned())));
            new.push(table);
        }
        new
    }

    pub(crate) fn reason(&self, secret: &Resource) -> Option<&str> {
        let refusals = self.secrets.get(&secret.key)?;
        refusals.iter().find(|refusal| refusal.version == secret.version).map(|refusal| refusal.why.as_str())
    }

    pub(crate) fn has_routes(&self) -> bool {
        !self.routes.is_empty()
    }

    pub(crate) fn reason_of_route(&self, key: &Key) -> Option<&str> {
        self.routes.get(key).map(String::as_str)
    }

    pub(crate) fn retain(&mut self, is_named: impl Fn(&Key) -> bool) {
        self.secrets.retain(|key, _| is_named(key));
        self.routes.retain(|key, _| is_named(key));
    }
}
