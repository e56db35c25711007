//! Parses the fields of an element that name its peers.

use model::{Action, Direction, Entity, Peer, Reference, Which};

use super::{Context, cidr, requests, selector};
use crate::Refused;
use crate::spelling::most_similar;
use crate::strict::{Fields, PathValue};

type Parse = fn(&PathValue<'_>, &mut Context<'_>) -> Result<Peer, Refused>;

/// The kinds of peers: their fields for ingress and for egress.
const KINDS: [(Option<&str>, &str, Parse); 8] = [
    (Some("fromEndpoints"), "toEndpoints", |at, context| selector::peer(at, context).map(Peer::Endpoints)),
    (Some("fromEntities"), "toEntities", |at, _| entity(at)),
    (Some("fromCIDR"), "toCIDR", |at, context| cidr::plain(at, context.options)),
    (Some("fromCIDRSet"), "toCIDRSet", |at, context| cidr::set(at, context.options)),
    (Some("fromNodes"), "toNodes", |at, context| selector::peer_nodes(at, context.options).map(Peer::Nodes)),
    (Some("fromGroups"), "toGroups", group),
    (None, "toServices", |at, _| service(at)),
    (None, NAMES, name),
];

const NAMES: &str = "toFQDNs";

/// Takes the peers of an element; `None` if it has no field for them.
pub(super) fn take(
    element: &PathValue<'_>,
    fields: &mut Fields<'_>,
    context: &mut Context<'_>,
) -> Result<Option<Vec<Peer>>, Refused> {
    let is_ingress = context.direction == Direction::Ingress;
    if let Some(removed) = fields.take(if is_ingress { "fromRequires" } else { "toRequires" })
        && !removed.items()?.is_empty()
    {
        return removed.refuse("Cilium 1.19 has removed it: add its labels to the selector of each peer");
    }
    let (mut found, mut has_empty_list) = (None::<(&str, Vec<Peer>)>, false);
    for (from, to, parse) in KINDS {
        let Some(name) = (if is_ingress { from } else { Some(to) }) else { continue };
        let Some(list) = fields.take(name) else { continue };
        if name == NAMES && context.action == Action::Deny {
            return list.refuse("DNS names cannot be denied: allow the other names instead");
        }
        let peers = list.items()?.iter().map(|at| parse(at, context)).collect::<Result<Vec<_>, _>>()?;
        match &found {
            _ if peers.is_empty() => has_empty_list = true,
            Some((first, _)) => {
                return element
                    .refuse(format!("combining {first} and {name} is not supported: write an element for each"));
            }
            None => found = Some((name, peers)),
        }
    }
    // As in Cilium, an empty list matches nobody, whatever stands beside it.
    Ok(if has_empty_list { Some(Vec::new()) } else { found.map(|(_, peers)| peers) })
}

fn entity(at: &PathValue<'_>) -> Result<Peer, Refused> {
    let (text, known) = (at.text()?, Entity::ALL.map(Entity::as_str));
    let Some(entity) = Entity::from_text(text) else {
        let meant = most_similar(text, &known).map(|meant| format!("is {meant} meant? ")).unwrap_or_default();
        return at.refuse(format!("entity {text:?} is not supported; {meant}supported are {}", known.join(", ")));
    };
    Ok(Peer::Entity(entity))
}

/// Only the cloud provider knows the members of a group, so anybody may be one.
fn group(at: &PathValue<'_>, context: &mut Context<'_>) -> Result<Peer, Refused> {
    at.fields()?;
    let (entity, instead) = match context.action {
        Action::Allow => (Entity::None, "this element allows nothing"),
        Action::Deny => (Entity::All, "this element denies its ports to everybody"),
    };
    context.miss(at, "groups of cloud providers are not supported", instead);
    Ok(Peer::Entity(entity))
}

fn name(at: &PathValue<'_>, context: &mut Context<'_>) -> Result<Peer, Refused> {
    let pattern = requests::name_pattern(at)?;
    if context.is_for_nodes {
        context.miss(at, "DNS names are not supported for nodes", "this element allows nothing");
        return Ok(Peer::Entity(Entity::None));
    }
    Ok(Peer::Name(pattern))
}

fn service(at: &PathValue<'_>) -> Result<Peer, Refused> {
    let mut fields = at.fields()?;
    let (labelled, named) = (fields.take("k8sServiceSelector"), fields.take("k8sService"));
    fields.finish()?;
    let is_labelled = labelled.is_some();
    let Some(inner) = labelled.or(named) else { return at.refuse("k8sService or k8sServiceSelector is required") };
    let mut fields = inner.fields()?;
    let field = if is_labelled { "selector" } else { "serviceName" };
    let (which, namespace) = (fields.take(field), fields.take("namespace"));
    fields.finish()?;
    let which = match which {
        None => return inner.refuse(format!("{field} is required")),
        Some(which) if is_labelled => Which::Labelled(selector::plain(Some(which))?),
        Some(which) => Which::Named(which.text()?.into()),
    };
    let namespace = namespace.map(|at| at.text()).transpose()?.filter(|namespace| !namespace.is_empty());
    Ok(Peer::Reference(Reference::Services { namespace: namespace.map(Into::into), which }))
}
