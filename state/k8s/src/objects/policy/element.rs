//! Parses one element of `ingress`, `egress`, `ingressDeny` or `egressDeny`.

use model::{Action, Authentication, RuleEntry};

use super::{Context, icmp, peers, ports};
use crate::Refused;
use crate::strict::PathValue;

pub(super) fn parse(element: &PathValue<'_>, context: &mut Context<'_>) -> Result<RuleEntry, Refused> {
    let mut fields = element.fields()?;
    let peers = peers::take(element, &mut fields, context)?;
    let to_ports = fields.list("toPorts", |at| ports::list(at, context))?;
    let icmps = fields.list("icmps", icmp::list)?;
    let authentication = (context.action == Action::Allow).then(|| fields.take("authentication")).flatten();
    fields.finish()?;
    if !to_ports.is_empty() && !icmps.is_empty() {
        return element.refuse("icmps and toPorts cannot be in one element: write an element for each");
    }
    let mode = authentication.as_ref().map(mode).transpose()?;
    let is_possible = mode <= Some(Authentication::Disabled) || context.options.policy.mesh_auth_mutual_enabled;
    if let Some(at) = authentication.filter(|_| !is_possible) {
        context.miss(&at, "authentication needs --mesh-auth-mutual-enabled", "this element allows nothing");
    }
    let has_lists = !to_ports.is_empty() || !icmps.is_empty();
    let ports = [to_ports.concat(), icmps.concat()].concat();
    // An element with only ports matches any peer. An empty one matches none, and so do lists without a port.
    let matches_nothing = if has_lists { ports.is_empty() } else { peers.is_none() };
    let peers = if matches_nothing || !is_possible { Some(Vec::new()) } else { peers };
    Ok(RuleEntry { action: context.action, peers, ports, authentication: mode })
}

fn mode(at: &PathValue<'_>) -> Result<Authentication, Refused> {
    let mut fields = at.fields()?;
    let mode = fields.take("mode");
    fields.finish()?;
    let Some(mode) = mode else { return at.refuse("mode is required") };
    match mode.text()? {
        "disabled" => Ok(Authentication::Disabled),
        "required" => Ok(Authentication::Required),
        "test-always-fail" => Ok(Authentication::AlwaysFails),
        other => mode.refuse(format!("mode {other:?} is none of disabled, required, test-always-fail")),
    }
}
