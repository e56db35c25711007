//! Describes refused policies in messages.

use tables::RefusedPolicy;

use super::{Effect, Open};

/// A message names at most this many pods. `causeway policy refused -o json` lists all.
const NAMED: usize = 10;

/// Returns the kind and the name of the policy's object, such as `NetworkPolicy shop/web`.
pub(crate) fn title(policy: &RefusedPolicy) -> String {
    format!("{} {}", policy.kind, full_name(policy))
}

/// Returns namespace and name. A clusterwide policy has no namespace.
pub(crate) fn full_name(policy: &RefusedPolicy) -> String {
    let resource = &policy.resource;
    match &*resource.namespace {
        "" => resource.name.to_string(),
        namespace => format!("{namespace}/{}", resource.name),
    }
}

/// Returns the file and the line that the policy was read from.
pub(crate) fn place(policy: &RefusedPolicy) -> Option<String> {
    let file = policy.resource.file.as_ref()?;
    Some(format!("{file}:{}", policy.resource.line.unwrap_or(1)))
}

/// Describes the effect on this node while the policy is refused.
pub(crate) fn sentence(policy: &RefusedPolicy, effect: &Effect) -> String {
    let here = match (effect, policy.is_held) {
        (Effect::NotEnforced, _) => "this agent enforces no policy (--enable-policy=never)".to_owned(),
        (Effect::Unknown | Effect::Covered, true) => String::new(),
        (Effect::Unknown, false) => match &*policy.resource.namespace {
            "" => "the pods that it selects are unknown: any pod may be open".to_owned(),
            namespace => format!("the pods that it selects are unknown: any pod of namespace {namespace} may be open"),
        },
        (Effect::Elsewhere, _) => "it selects no pod of this node".to_owned(),
        (Effect::Covered, false) => {
            "other policies restrict its pods on this node, so traffic that only this one allows is dropped".to_owned()
        }
        (Effect::Open(open), _) => format!("open without it on this node: {}", pods(open)),
    };
    match (policy.is_held, here.is_empty()) {
        (true, true) => "its last valid version stays in force".to_owned(),
        (true, false) => format!("its last valid version stays in force; {here}"),
        (false, _) => here,
    }
}

fn pods(open: &Open) -> String {
    let parts = match open.ingress == open.egress {
        true => vec![(&open.ingress, "ingress and egress")],
        false => vec![(&open.ingress, "ingress"), (&open.egress, "egress")],
    };
    let parts = parts.into_iter().filter(|(pods, _)| !pods.is_empty());
    parts.map(|(pods, direction)| format!("{direction} of {}", names(pods))).collect::<Vec<_>>().join("; ")
}

/// Lists pods, the first ten by name.
pub(crate) fn names(pods: &[String]) -> String {
    let named = &pods[..pods.len().min(NAMED)];
    match pods.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}
