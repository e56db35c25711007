//! Parses the L3 and L4 allow rules of CiliumNetworkPolicies, and of cluster-wide policies for nodes. Everything else is refused.

use std::sync::Arc;

use model::{
    DefaultDeny, Entity, Peer, PortProto, Protocol, Requirement, Rule, RuleEntry, RuleResource, SelectorKey, keys,
};
use serde_json::Value;

use super::{ObjectKey, ParseOptions, PolicyTarget};
use crate::kinds::{CLUSTERWIDE, NETWORK_POLICY};
use crate::strict::PathValue;
use crate::{Document, Refused, Remark};

mod cidr;
pub(super) mod selector;

/// Maximum number of ports in an element, as in Cilium.
const MAX_PORTS: usize = 40;

/// The names of the fields for a direction.
struct Names {
    list: &'static str,
    endpoints: &'static str,
    entities: &'static str,
    cidrs: &'static str,
    cidr_sets: &'static str,
}

const INGRESS: Names = Names {
    list: "ingress",
    endpoints: "fromEndpoints",
    entities: "fromEntities",
    cidrs: "fromCIDR",
    cidr_sets: "fromCIDRSet",
};
const EGRESS: Names =
    Names { list: "egress", endpoints: "toEndpoints", entities: "toEntities", cidrs: "toCIDR", cidr_sets: "toCIDRSet" };

/// Parses the rules of an object: one for `spec`, one for each of `specs`.
pub(super) fn parse(
    document: &Document,
    namespace: &str,
    name: &str,
    options: &ParseOptions,
) -> Result<(Vec<Arc<Rule>>, Vec<Remark>), Refused> {
    let (file, line) = document.place().unzip();
    let resource = RuleResource { namespace: namespace.into(), name: name.into(), file, line };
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
        return Err(Refused { path: "spec".to_owned(), rule: "spec or specs is required".to_owned() });
    }
    let rule = |spec| rule(spec, &resource, options, &mut remarks).map(Arc::new);
    let rules = specs.iter().map(rule).collect::<Result<_, _>>()?;
    Ok((rules, remarks))
}

/// Whether it is a cluster-wide policy whose rules all protect nodes.
pub(super) fn is_for_nodes(value: &Value) -> bool {
    let mut specs = value.get("spec").into_iter().chain(value["specs"].as_array().into_iter().flatten()).peekable();
    (value["apiVersion"] == "cilium.io/v2" && value["kind"] == CLUSTERWIDE)
        && specs.peek().is_some()
        && specs.all(|spec| spec["nodeSelector"].is_object())
}

/// The pods that a refused or unsupported policy selects.
pub(super) fn policy_target(key: &ObjectKey, value: &Value) -> Option<PolicyTarget> {
    let (field, ingress, egress) = match key.kind {
        "CiliumNetworkPolicy" | CLUSTERWIDE => ("endpointSelector", "ingress", "egress"),
        NETWORK_POLICY => ("podSelector", "Ingress", "Egress"),
        _ => return None,
    };
    let spec = value.get("spec").or_else(|| match value.get("specs")?.as_array()?.as_slice() {
        [one] => Some(one),
        _ => None,
    });
    let subject = spec.and_then(|spec| {
        let at = PathValue { path: String::new(), value: spec.get(field)? };
        let mut requirements = selector::all(&at).ok()?;
        if !key.namespace.is_empty() {
            requirements.push(Requirement::is(SelectorKey::k8s(keys::POD_NAMESPACE), &key.namespace));
        }
        selector::build(&at, requirements).ok()
    });
    let says = |direction: &str| match spec {
        Some(spec) if key.kind == NETWORK_POLICY => {
            let types = spec.get("policyTypes").and_then(Value::as_array);
            types.map_or(direction == "Ingress" || spec.get("egress").is_some(), |types| {
                types.iter().any(|one| one == direction)
            })
        }
        // A misspelt `ingres` also counts as a direction.
        Some(spec) => spec.as_object().is_some_and(|spec| spec.keys().any(|key| key.starts_with(&direction[..4]))),
        None => true,
    };
    let (ingress, egress) = (says(ingress), says(egress));
    Some(PolicyTarget { subject, ingress: ingress || !egress, egress: egress || !ingress })
}

fn rule(
    spec: &PathValue<'_>,
    resource: &RuleResource,
    options: &ParseOptions,
    remarks: &mut Vec<Remark>,
) -> Result<Rule, Refused> {
    let mut fields = spec.fields()?;
    fields.take("description");
    let is_for_nodes = resource.namespace.is_empty();
    let subject = match fields.take(if is_for_nodes { "nodeSelector" } else { "endpointSelector" }) {
        Some(selector) if is_for_nodes => selector::nodes(&selector)?,
        Some(selector) => selector::subject(&selector, &resource.namespace, remarks)?,
        None => return spec.refuse("endpointSelector is required; {} selects every pod of the namespace"),
    };
    let ingress = entries(fields.take(INGRESS.list), &INGRESS, &resource.namespace, options)?;
    let egress = entries(fields.take(EGRESS.list), &EGRESS, &resource.namespace, options)?;
    for list in [INGRESS.list, EGRESS.list] {
        if spec.value.get(list).is_some_and(Value::is_null) {
            let rule = format!("nothing stands below it, so it closes nothing: `{list}: [{{}}]` lets nobody through");
            remarks.push(Remark { path: format!("{}.{list}", spec.path), rule, degrades: true });
        }
    }
    let mut default_deny = DefaultDeny { ingress: !ingress.is_empty(), egress: !egress.is_empty() };
    if let Some(asked) = fields.take("enableDefaultDeny") {
        let mut asked = asked.fields()?;
        if let Some(ingress) = asked.take("ingress") {
            default_deny.ingress = ingress.boolean()?;
        }
        if let Some(egress) = asked.take("egress") {
            default_deny.egress = egress.boolean()?;
        }
        asked.finish()?;
    }
    fields.finish()?;
    if ingress.is_empty() && egress.is_empty() {
        return spec.refuse(
            "at least one rule is required below ingress or egress; `ingress: [{}]` closes the pods for everybody",
        );
    }
    Ok(Rule { resource: resource.clone(), subject, ingress, egress, default_deny })
}

fn entries(
    list: Option<PathValue<'_>>,
    names: &Names,
    namespace: &str,
    options: &ParseOptions,
) -> Result<Vec<RuleEntry>, Refused> {
    let Some(list) = list else { return Ok(Vec::new()) };
    list.items()?.iter().map(|element| entry(element, names, namespace, options)).collect()
}

fn entry(
    element: &PathValue<'_>,
    names: &Names,
    namespace: &str,
    options: &ParseOptions,
) -> Result<RuleEntry, Refused> {
    let mut fields = element.fields()?;
    let kinds = [names.endpoints, names.entities, names.cidrs, names.cidr_sets];
    let [endpoints, entities, cidrs, cidr_sets] = kinds.map(|name| fields.take(name));
    let ports = fields.take("toPorts");
    fields.finish()?;
    let given: Vec<&str> = kinds
        .into_iter()
        .zip([&endpoints, &entities, &cidrs, &cidr_sets])
        .filter_map(|(name, at)| at.as_ref().map(|_| name))
        .collect();
    if let [first, second, ..] = given[..] {
        return element.refuse(format!("combining {first} and {second} is not supported"));
    }
    // An element with only ports matches any peer; an empty one matches none.
    let mut peers = (!given.is_empty() || ports.is_none()).then(Vec::new);
    let endpoint = |at: PathValue<'_>| selector::peer(&at, namespace, options).map(Peer::Endpoints);
    let mut add = |list: Option<PathValue<'_>>, peer: &dyn Fn(PathValue<'_>) -> Result<Peer, Refused>| {
        for item in list.map(|list| list.items()).transpose()?.into_iter().flatten() {
            peers.get_or_insert_default().push(peer(item)?);
        }
        Ok::<(), Refused>(())
    };
    add(endpoints, &endpoint)?;
    add(entities, &|at| entity(&at))?;
    add(cidrs, &|at| cidr::plain(&at, options))?;
    add(cidr_sets, &|at| cidr::set(&at, options))?;
    let mut numbers = Vec::new();
    for list in ports.map(|ports| ports.items()).transpose()?.into_iter().flatten() {
        numbers.extend(port_list(&list)?);
    }
    Ok(RuleEntry { peers, ports: numbers })
}

fn entity(at: &PathValue<'_>) -> Result<Peer, Refused> {
    let text = at.text()?;
    match Entity::from_text(text) {
        Some(entity) => Ok(Peer::Entity(entity)),
        None => {
            let known = Entity::ALL.map(Entity::as_str).join(", ");
            at.refuse(format!("entity {text:?} is not supported; supported are {known}"))
        }
    }
}

fn port_list(at: &PathValue<'_>) -> Result<Vec<PortProto>, Refused> {
    let mut fields = at.fields()?;
    let Some(ports) = fields.take("ports") else { return at.refuse("ports is required") };
    fields.finish()?;
    let items = ports.items()?;
    if items.len() > MAX_PORTS {
        return ports.refuse(format!("{} ports, more than {MAX_PORTS}: split the element", items.len()));
    }
    items.iter().map(port).collect()
}

fn port(at: &PathValue<'_>) -> Result<PortProto, Refused> {
    let mut fields = at.fields()?;
    let Some(number) = fields.take("port") else { return at.refuse("port is required; \"0\" means every port") };
    let proto = match fields.take("protocol") {
        None => Protocol::Any,
        Some(proto) => match proto.text()?.to_ascii_uppercase().as_str() {
            "TCP" => Protocol::Tcp,
            "UDP" => Protocol::Udp,
            "ANY" => Protocol::Any,
            other => return proto.refuse(format!("protocol {other:?} is not supported; supported are TCP, UDP, ANY")),
        },
    };
    fields.finish()?;
    let text = match number.value {
        Value::Number(number) => number.to_string(),
        _ => number.text()?.to_owned(),
    };
    match text.parse() {
        Ok(port) => Ok(PortProto::new(port, proto)),
        Err(_) => number.refuse(format!("port {text:?} is not a number from 0 to 65535; names are not supported")),
    }
}

#[cfg(test)]
mod tests;
