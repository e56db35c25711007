//! Puts the policy of a test in force.

use std::collections::BTreeSet;

use anyhow::Result;
use api::{PolicyEntry, paths};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::super::catalog::EGRESS_GATEWAY_POLICY;
use super::super::site::Site;
use super::{POLL, Runner};

impl<S: Site> Runner<'_, S> {
    /// Sets the policies, and waits until the agents have these and no others of ours. Returns why they do not.
    pub(super) async fn enforce(&mut self, objects: Vec<Value>) -> Result<Option<String>> {
        let prefix = format!("{}.", self.options.test_namespace);
        let ours = |names: &mut dyn Iterator<Item = &str>| {
            names.filter(|name| name.starts_with(&prefix)).map(str::to_owned).collect::<BTreeSet<_>>()
        };
        // Agents list only network policies. For an egress gateway the test's repetitions do the waiting.
        let listed = objects.iter().filter(|object| object["kind"] != EGRESS_GATEWAY_POLICY);
        let wanted = ours(&mut listed.filter_map(|object| object["metadata"]["name"].as_str()));
        self.site.set_policies(objects).await?;
        let (limit, began) = (self.options.ready_timeout, Instant::now());
        for node in self.topology.agents() {
            loop {
                let rules: Vec<PolicyEntry> = self.site.ask(node, paths::POLICY).await?;
                if ours(&mut rules.iter().filter_map(|rule| rule.policy.rsplit('/').next())) == wanted {
                    break;
                }
                if began.elapsed() > limit {
                    return Ok(Some(format!(
                        "it is not in force on {} after {limit:?}; see `causeway status` there",
                        node.name
                    )));
                }
                sleep(POLL).await;
            }
        }
        sleep(POLL).await;
        Ok(None)
    }
}
