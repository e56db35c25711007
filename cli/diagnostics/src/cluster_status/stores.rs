//! Whether all agents use the same store. Each alone is healthy with either of two.

use std::collections::BTreeMap;

use api::KvstoreDetail;

use super::workload::Workload;

/// The agents by the ID of their store, if that works.
#[derive(Default)]
pub(super) struct Stores(BTreeMap<String, Vec<String>>);

// === impl Stores ===

impl Stores {
    pub(super) fn add(&mut self, agent: &str, store: &KvstoreDetail) {
        if let Some(id) = store.cluster_id.clone().filter(|_| store.quorum) {
            self.0.entry(id).or_default().push(agent.to_owned());
        }
    }

    /// Gives an error to the agents that differ from most.
    pub(super) fn compare(self, agents: &mut Workload) {
        let Some((usual, _)) = self.0.iter().max_by_key(|(_, users)| users.len()) else { return };
        for (id, users) in self.0.iter().filter(|(id, _)| *id != usual) {
            let problem =
                format!("uses store {id}, and other agents use {usual}: stop the members that a restore has replaced");
            users.iter().for_each(|agent| agents.errors.add(agent, problem.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn agents_on_a_second_store_are_named() {
        let named = |seen: &[(&str, &str, bool)]| {
            let (mut stores, mut agents) = (Stores::default(), Workload::new("DaemonSet", &json!({}), &[], 1));
            agents.errors.0.clear();
            for (agent, id, quorum) in seen {
                let cluster_id = Some((*id).to_owned());
                stores.add(agent, &KvstoreDetail { cluster_id, quorum: *quorum, ..KvstoreDetail::default() });
            }
            stores.compare(&mut agents);
            agents.errors.0.into_values().flatten().collect::<Vec<_>>()
        };
        assert!(named(&[("a", "1", true), ("b", "2", false)]).is_empty());
        assert_eq!(named(&[("a", "1", true), ("b", "2", true), ("c", "1", true)]), ["b"]);
    }
}
