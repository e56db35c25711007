//! Tracks which object each exported key comes from.
//!
//! Two objects may claim the same address for a while, when a new pod gets the address of an old one. The first claim
//! wins until its object is deleted or no longer claims the key.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{NodeName, ServiceName};
use statedb::Row;
use tables::MeshObject;

/// An object that is exported as one or more keys.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Node(NodeName),
    Service(ServiceName),
    Object(<MeshObject as Row>::Key),
}

type Key = Arc<str>;
type Value = Arc<[u8]>;

/// A key and its value.
pub(super) type Pair = (Key, Value);

/// The keys that every object wants to export.
#[derive(Default)]
pub(super) struct Claims {
    /// The claims on each key, oldest first. The value of the oldest claim is exported.
    keys: BTreeMap<Key, Vec<(Subject, Value)>>,
    subjects: BTreeMap<Subject, Vec<Key>>,
}

// === impl Claims ===

impl Claims {
    /// Replaces the keys that an object claims. Returns every key that it claimed before or claims now, with the value
    /// to export; `None` if no object claims the key any more.
    pub(super) fn set(&mut self, subject: &Subject, wanted: Vec<Pair>) -> Vec<(Key, Option<Value>)> {
        let mut touched = self.subjects.remove(subject).unwrap_or_default();
        for key in touched.iter().filter(|key| wanted.iter().all(|(new, _)| new != *key)) {
            if let Some(claims) = self.keys.get_mut(key) {
                claims.retain(|(other, _)| other != subject);
            }
        }
        let keys: Vec<Key> = wanted.iter().map(|(key, _)| Arc::clone(key)).collect();
        for (key, value) in wanted {
            let claims = self.keys.entry(key).or_default();
            match claims.iter_mut().find(|(other, _)| other == subject) {
                Some(claim) => claim.1 = value,
                None => claims.push((subject.clone(), value)),
            }
        }
        touched.extend(keys.iter().filter(|key| !touched.contains(key)).cloned().collect::<Vec<_>>());
        if !keys.is_empty() {
            self.subjects.insert(subject.clone(), keys);
        }
        let now = |key: Key| {
            let first = self.keys.get(&key).and_then(|claims| claims.first()).map(|(_, value)| Arc::clone(value));
            if first.is_none() {
                self.keys.remove(&key);
            }
            (key, first)
        };
        touched.into_iter().map(now).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_stays_with_the_first_pod_until_it_goes() {
        let mut claims = Claims::default();
        let mut set = |pod: &str, wanted: &[(&str, &str)]| {
            let wanted = wanted.iter().map(|(key, value)| ((*key).into(), value.as_bytes().into())).collect();
            let subject = Subject::Object(("CiliumEndpoint", "shop".into(), pod.into()));
            let shown = |(key, value): (Key, Option<Value>)| match value {
                Some(value) => format!("{key}={}", String::from_utf8_lossy(&value)),
                None => format!("{key} gone"),
            };
            claims.set(&subject, wanted).into_iter().map(shown).collect::<Vec<_>>().join(", ")
        };
        assert_eq!(set("old", &[("ip1", "old"), ("ip2", "old")]), "ip1=old, ip2=old");
        assert_eq!(set("new", &[("ip1", "new")]), "ip1=old");
        assert_eq!(set("old", &[("ip2", "old")]), "ip1=new, ip2=old");
        assert_eq!(set("old", &[("ip1", "late")]), "ip2 gone, ip1=new");
        assert_eq!(set("new", &[]), "ip1=late");
        assert_eq!(set("old", &[]), "ip1 gone");
    }
}
