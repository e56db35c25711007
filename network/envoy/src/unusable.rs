//! The certificates that have passed our checks, and that Envoy has refused.
//!
//! It refuses every listener that names such a one, too, and a listener may serve many namespaces. So it is left out like a missing one.

use std::collections::BTreeMap;

use crate::delta::Delta;
use crate::resource::{Key, Kind, Resource};

/// The refused version of each, and Envoy's reason.
#[derive(Default)]
pub(crate) struct Unusable(BTreeMap<Key, (String, String)>);

impl Unusable {
    /// Notes Envoy's refusals, and returns the keys that are new.
    pub(crate) fn learn(&mut self, delta: &Delta) -> Vec<Key> {
        let mut new = Vec::new();
        for (key, why) in delta.refusals().iter().filter(|(key, _)| key.0 == Kind::Secret) {
            let Some(resource) = delta.wanted(key).filter(|resource| self.reason(resource).is_none()) else { continue };
            self.0.insert(key.clone(), (resource.version.clone(), why.trim().to_owned()));
            new.push(key.clone());
        }
        new
    }

    pub(crate) fn reason(&self, resource: &Resource) -> Option<&str> {
        let (version, why) = self.0.get(&resource.key)?;
        (*version == resource.version).then_some(why)
    }

    pub(crate) fn retain(&mut self, is_named: impl Fn(&Key) -> bool) {
        self.0.retain(|key, _| is_named(key));
    }
}
