//! Takes the routes that Envoy has refused out of a table that namespaces share, so that it accepts the others.

use serde_json::{Value, json};

use super::Translation;
use crate::route_search::key_of;

/// How many routes of a table a notice names.
const NAMED: usize = 3;

impl Translation<'_> {
    /// Such a route answers 500, as a rule with a mistake does. If Envoy has refused that too, its match is wrong, and it goes.
    pub(super) fn close_refused_routes(&mut self, table: &mut Value) {
        if !self.unusable.has_routes() {
            return;
        }
        let mut problems = Vec::new();
        for host in table.get_mut("virtual_hosts").and_then(Value::as_array_mut).into_iter().flatten() {
            let name = host["name"].as_str().unwrap_or_default().to_owned();
            let Some(routes) = host.get_mut("routes").and_then(Value::as_array_mut) else { continue };
            routes.retain_mut(|route| {
                let Some(why) = self.refusal_of(route) else { return true };
                *route = json!({"match": route["match"], "direct_response": {"status": 500}});
                let stays = self.refusal_of(route).is_none();
                let result = if stays { "answers 500" } else { "is left out" };
                if problems.len() < NAMED {
                    let matches = &route["match"];
                    problems.push(format!(
                        "Envoy refuses the route of the host {name} for {matches}, which {result}: {why}"
                    ));
                }
                stays
            });
        }
        self.problems.append(&mut problems);
    }

    fn refusal_of(&mut self, route: &Value) -> Option<String> {
        let key = key_of(route);
        let why = self.unusable.reason_of_route(&key)?.to_owned();
        self.refused.insert(key);
        Some(why)
    }
}
