//! The nodes of a cluster that run an older release than this program or have older defaults than others, and what does not hold there.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Node, NodeName, Release};

/// The nodes that a sentence names.
const NAMED: usize = 5;

#[derive(Debug, Default)]
pub struct NodesBehind {
    /// `None` stands for those that publish no release.
    by_release: BTreeMap<Option<Release>, BTreeSet<NodeName>>,
    /// All that publish their defaults.
    by_defaults: BTreeMap<Release, BTreeSet<NodeName>>,
}

impl NodesBehind {
    /// Takes note of a node's present record.
    pub fn update(&mut self, node: &Node) {
        self.remove(&node.name);
        if node.release() < Some(Release::CURRENT) {
            self.by_release.entry(node.release()).or_default().insert(node.name.clone());
        }
        if let Some(defaults) = node.defaults_of() {
            self.by_defaults.entry(defaults).or_default().insert(node.name.clone());
        }
    }

    pub fn remove(&mut self, name: &NodeName) {
        remove_from(&mut self.by_release, name);
        remove_from(&mut self.by_defaults, name);
    }

    /// Says which they are; `None` if there are none.
    pub fn summary(&self) -> Option<String> {
        let group = |(release, names): (&Option<Release>, &BTreeSet<NodeName>)| match release {
            Some(release) => format!("{release} on {}", list(names)),
            None => format!("{} or older on {}", Release::V0_3, list(names)),
        };
        let groups: Vec<String> = self.by_release.iter().map(group).collect();
        (!groups.is_empty()).then(|| format!("not all nodes run {} yet: {}", Release::CURRENT, groups.join("; ")))
    }

    /// Says which nodes have which defaults; `None` if all have the same.
    pub fn mixed_defaults(&self) -> Option<String> {
        let groups: Vec<String> =
            self.by_defaults.iter().map(|(defaults, names)| format!("{defaults} on {}", list(names))).collect();
        (groups.len() > 1).then(|| {
            format!(
                "nodes have the defaults of different releases: {}; give all the same defaults-of",
                groups.join("; ")
            )
        })
    }

    /// Says where applied objects may not hold. The records of 0.2.0 and 0.3.0 look alike.
    pub fn without_applied_objects(&self) -> Option<String> {
        let names = list(self.by_release.get(&None)?);
        Some(format!(
            "applied objects may not hold on {names}: before {} an agent ignores them, so their policies leave its pods open",
            Release::V0_3
        ))
    }
}

fn remove_from<K: Ord>(groups: &mut BTreeMap<K, BTreeSet<NodeName>>, name: &NodeName) {
    groups.retain(|_, names| {
        names.remove(name);
        !names.is_empty()
    });
}

fn list(names: &BTreeSet<NodeName>) -> String {
    let named = names.iter().take(NAMED).map(NodeName::as_str).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(NAMED) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterId, Defaults};

    fn node(name: &str, release: Option<&str>) -> Node {
        let mut node = Node::new(name.parse().unwrap(), "east".parse().unwrap(), ClusterId::NONE);
        node.annotations.extend(release.map(|release| ("causeway/release".to_owned(), release.to_owned())));
        node
    }

    #[test]
    fn nodes_are_named_until_they_are_upgraded_or_gone() {
        let mut behind = NodesBehind::default();
        (1..=7).for_each(|number| behind.update(&node(&format!("a{number}"), None)));
        behind.update(&node("b", Some("0.3.5")));
        behind.update(&node("ahead", Some("7.0.0")));
        let expected = "yet: 0.3.0 or older on a1, a2, a3, a4, a5 and 2 more; 0.3.5 on b";
        assert!(behind.summary().unwrap().ends_with(expected), "{:?}", behind.summary());
        assert!(behind.without_applied_objects().unwrap().contains("on a1, a2,"));
        for number in 1..=7 {
            let mut upgraded = node(&format!("a{number}"), None);
            upgraded.publish_release(Defaults::V0_2);
            behind.update(&upgraded);
        }
        assert_eq!(behind.without_applied_objects(), None);
        behind.remove(&"b".parse().unwrap());
        assert_eq!(behind.summary(), None);
    }

    #[test]
    fn defaults_are_named_while_they_differ() {
        let mut behind = NodesBehind::default();
        let mut publish = |name, defaults| {
            let mut node = node(name, None);
            node.publish_release(defaults);
            behind.update(&node);
            behind.mixed_defaults()
        };
        assert_eq!(publish("a", Defaults::V0_2), None);
        assert!(publish("b", Defaults::V0_3).unwrap().contains("0.2.0 on a; 0.3.0 on b"));
        assert_eq!(publish("a", Defaults::V0_3), None);
    }
}
