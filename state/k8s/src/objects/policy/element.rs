//! Parses one element of `ingress`, `egress`, `ingressDeny` or `egressDeny`.

use model::{Action, RuleEntry};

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
    let is_authenticated = authentication.map_or(Ok(false), |at| is_authenticated(&at, context))?;
    let has_lists = !to_ports.is_empty() || !icmps.is_empty();
    let ports = [to_ports.concat(), icmps.concat()].concat();
    // An element with only ports matches any peer. An empty one matches none, and so do lists without a port.
    let matches_nothing = if has_lists { ports.is_empty() } else { peers.is_none() };
    let peers = if matches_nothing || is_authenticated { Some(Vec::new()) } else { peers };
    Ok(RuleEntry { action: context.action, peers, ports })
}

fn is_authenticated(at: &PathValue<'_>, context: &mut Context<'_>) -> Result<bool, Refused> {
    let mut fields = at.fields()?;
    let mode = fields.take("mode");
    fields.finish()?;
    let Some(mode) = mode else { return at.refuse("mode is required") };
    match mode.text()? {
        "disabled" => Ok(false),
        "required" | "test-always-fail" => {
            context.miss(at, "mutual authentication is not supported", "this element allows nothing");
            Ok(true)
        }
        other => mode.refuse(format!("mode {other:?} is none of disabled, required, test-always-fail")),
    }
}
