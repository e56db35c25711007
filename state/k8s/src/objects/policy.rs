//! Parses CiliumNetworkPolicies and CiliumClusterwideNetworkPolicies.
//!
//! What Cilium 1.20 refuses is refused. What it accepts and we cannot enforce allows nothing, and is noted as
//! [`Missing`] in its rule.

use std::sync::Arc;

use model::{Action, DefaultDeny, Direction, Label, Missing, NewDefault, PolicyKind, Rule, RuleResource, Selector};
use serde_json::Value;

use super::{ObjectKey, ParseOptions};
use crate::strict::{Fields, PathValue};
use crate::{Document, OnUnsupported, Refused, Remark};

pub(super) mod cidr;
mod element;
mod http;
mod icmp;
mod peers;
pub(super) mod ports;
mod requests;
pub(super) mod selector;
mod target;

pub(super) use target::policy_target;

/// What the parts of a rule need to know of it, and what they note.
struct Context<'a> {
    /// Empty for a clusterwide policy.
    namespace: &'a str,
    options: &'a ParseOptions,
    subject: Selector,
    is_for_nodes: bool,
    direction: Direction,
    action: Action,
    missing: Vec<Missing>,
    remarks: &'a mut Vec<Remark>,
}

/// Parses the rules of an object: one for `spec`, one for each of `specs`.
pub(super) fn parse(
    document: &Document,
    key: &ObjectKey,
    options: &ParseOptions,
) -> Result<(Vec<Arc<Rule>>, Vec<Remark>), Refused> {
    let (root, mut remarks) = (PathValue { path: String::new(), value: &document.value }, Vec::new());
    let mut fields = root.fields()?;
    // Old examples have the policy's description outside of `spec`.
    for known in ["apiVersion", "kind", "metadata", "status", "description"] {
        fields.take(known);
    }
    let mut specs = Vec::new();
    specs.extend(fields.take("spec"));
    if let Some(list) = fields.take("specs") {
        specs.extend(list.items()?);
    }
    fields.finish()?;
    if specs.is_empty() {
        return Err(Refused::at("spec", "spec or specs is required"));
    }
    let resource = resource(document, key);
    let rule = |spec| rule(spec, &resource, options, &mut remarks).map(Arc::new);
    let rules: Vec<Arc<Rule>> = specs.iter().map(rule).collect::<Result<_, _>>()?;
    match rules.iter().flat_map(|rule| &rule.missing).next() {
        Some(missing) if options.policy.policy_on_unsupported == OnUnsupported::Open => {
            Err(Refused::at(&missing.path, missing.what))
        }
        _ => Ok((rules, remarks)),
    }
}

pub(super) fn resource(document: &Document, key: &ObjectKey) -> RuleResource {
    let (file, line) = document.place().unzip();
    let kind = PolicyKind::from_name(key.kind).unwrap_or(PolicyKind::Cilium);
    RuleResource { namespace: Arc::clone(&key.namespace), name: Arc::clone(&key.name), kind, file, line }
}

fn rule(
    spec: &PathValue<'_>,
    resource: &RuleResource,
    options: &ParseOptions,
    remarks: &mut Vec<Remark>,
) -> Result<Rule, Refused> {
    let mut fields = spec.fields()?;
    fields.take("description");
    let namespace = &*resource.namespace;
    let (subject, is_for_nodes) = match (fields.take("endpointSelector"), fields.take("nodeSelector")) {
        (_, Some(nodes)) if !namespace.is_empty() => {
            return nodes.refuse("only a CiliumClusterwideNetworkPolicy can select nodes");
        }
        (Some(_), Some(_)) => return spec.refuse("a rule has either an endpointSelector or a nodeSelector"),
        (None, Some(nodes)) => (selector::nodes(&nodes)?, true),
        (Some(pods), None) => (selector::subject(&pods, namespace, remarks)?, false),
        (None, None) => return spec.refuse("endpointSelector is required; {} selects every pod of the namespace"),
    };
    let (direction, action, missing) = (Direction::Ingress, Action::Allow, Vec::new());
    let mut context = Context { namespace, options, subject, is_for_nodes, direction, action, missing, remarks };
    let (mut ingress, mut egress) = (Vec::new(), Vec::new());
    for (name, direction, action) in [
        ("ingress", Direction::Ingress, Action::Allow),
        ("egress", Direction::Egress, Action::Allow),
        ("ingressDeny", Direction::Ingress, Action::Deny),
        ("egressDeny", Direction::Egress, Action::Deny),
    ] {
        (context.direction, context.action) = (direction, action);
        let entries = if direction == Direction::Ingress { &mut ingress } else { &mut egress };
        entries.extend(fields.list(name, |at| element::parse(at, &mut context))?);
        if action == Action::Allow && spec.value.get(name).is_some_and(Value::is_null) {
            let rule = format!("nothing stands below it, so it closes nothing: `{name}: [{{}}]` lets nobody through");
            context.remarks.push(Remark { path: format!("{}.{name}", spec.path), rule, degrades: true });
        }
    }
    let default_deny =
        default_deny(&mut fields, DefaultDeny { ingress: !ingress.is_empty(), egress: !egress.is_empty() })?;
    // They only label flows in Hubble.
    for without_effect in ["labels", "log"] {
        fields.take(without_effect);
    }
    fields.finish()?;
    if ingress.is_empty() && egress.is_empty() {
        return spec.refuse(
            "at least one rule is required below ingress or egress; `ingress: [{}]` closes the pods for everybody",
        );
    }
    let Context { subject, missing, .. } = context;
    Ok(Rule { resource: resource.clone(), subject, ingress, egress, default_deny, missing })
}

fn default_deny(fields: &mut Fields<'_>, default: DefaultDeny) -> Result<DefaultDeny, Refused> {
    let Some(asked) = fields.take("enableDefaultDeny") else { return Ok(default) };
    let mut asked = asked.fields()?;
    let mut switch = |name, default| asked.take(name).map_or(Ok(default), |at| at.boolean());
    let (ingress, egress) = (switch("ingress", default.ingress)?, switch("egress", default.egress)?);
    asked.finish().map(|()| DefaultDeny { ingress, egress })
}

// === impl Context ===

impl Context<'_> {
    /// Notes that a field cannot be enforced.
    fn miss(&mut self, at: &PathValue<'_>, what: &'static str, instead: &'static str) {
        self.missing.push(Missing { direction: self.direction, path: at.path.clone(), what, instead });
    }

    /// For a field that release 0.2.0 did not look into. With its defaults an error there only closes the ports, because a
    /// refusal would open pods that the policy has kept closed.
    fn tolerate<T>(&mut self, parsed: Result<T, Refused>) -> Result<Option<T>, Refused> {
        match parsed {
            Err(Refused { path, rule }) if !self.options.defaults.have(NewDefault::StrictProxyFields) => {
                let (direction, instead) = (self.direction, requests::NOTHING);
                self.missing.push(Missing { direction, path: path.clone(), what: "this is invalid", instead });
                self.remarks.push(Remark { path, rule, degrades: true });
                Ok(None)
            }
            parsed => parsed.map(Some),
        }
    }

    /// Whether the rule is for endpoints that have no labels yet. Their peers may be such endpoints, too.
    fn is_for_init(&self) -> bool {
        let mut keys = self.subject.requirements().iter().map(|requirement| &requirement.key);
        keys.any(|key| key.source.as_deref() == Some(Label::RESERVED) && &*key.key == "init")
    }
}

#[cfg(test)]
mod tests;
