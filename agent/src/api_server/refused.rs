//! Serves `/policy/refused`, and describes refused policies in explanations.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use tables::RefusedPolicy;

use super::Shared;
use crate::refused_policies::{Effect, Node, full_name, place, sentence, title};

pub(super) async fn list(State(shared): State<Arc<Shared>>) -> Json<Vec<api::RefusedPolicy>> {
    let tables = &shared.tables;
    let mut node = Node::new(tables.endpoints.snapshot(), &tables.rules.snapshot(), &shared.policy);
    let mut show = |policy: &RefusedPolicy| {
        let effect = node.effect(policy);
        let meanwhile = sentence(policy, &effect);
        let open = if let Effect::Open(open) = effect { open } else { Default::default() };
        api::RefusedPolicy {
            kind: policy.kind.to_string(),
            policy: full_name(policy),
            place: place(policy),
            subject: policy.subject.as_ref().map(ToString::to_string),
            reason: policy.reason.to_string(),
            is_held: policy.is_held,
            meanwhile,
            open_ingress: open.ingress,
            open_egress: open.egress,
        }
    };
    Json(tables.refused_policies.snapshot().iter().map(|policy| show(policy)).collect())
}

/// Describes a refused policy in one line of an explanation.
pub(super) fn line(policy: &RefusedPolicy) -> String {
    let place = place(policy).map(|place| format!(" ({place})")).unwrap_or_default();
    let subject = if policy.subject.is_none() { "; the pods that it selects are unknown" } else { "" };
    let held = if policy.is_held { "; its last valid version stays in force" } else { "" };
    format!("{}{place}: {}{subject}{held}", title(policy), policy.reason)
}
