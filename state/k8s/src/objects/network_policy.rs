//! Parses Kubernetes NetworkPolicies. What the API server would refuse is refused; the rest means what it means in Cilium.

use std::sync::Arc;

use model::{
    DefaultDeny, Operator, Peer, PortRule, Ports, Prefix, Protocol, Requirement, Rule, RuleEntry, SelectorKey, keys,
};

use serde_json::Value;

use super::policy::{cidr, ports, resource, selector};
use super::{ObjectKey, ParseOptions};
use crate::strict::PathValue;
use crate::{Document, Refused, Remark};

pub(super) fn parse(
    document: &Document,
    key: &ObjectKey,
    options: &ParseOptions,
) -> Result<(Vec<Arc<Rule>>, Vec<Remark>), Refused> {
    // Kubernetes reads a missing spec as an empty one, which closes the ingress of the whole namespace.
    let empty = Value::Object(Default::default());
    let spec =
        PathValue::optional_spec(&document.value)?.unwrap_or(PathValue { path: "spec".to_owned(), value: &empty });
    let mut fields = spec.fields()?;
    let subject = requirements(fields.take("podSelector"), "")?;
    let subject = selector::build(&spec, in_namespace(subject, &key.namespace))?;
    let types = fields.list("policyTypes", |at| match at.text()? {
        known @ ("Ingress" | "Egress") => Ok(known),
        other => at.refuse(format!("{other:?} is neither Ingress nor Egress")),
    })?;
    let mut remarks = Vec::new();
    let mut entries = |list, peers, kind| {
        let mut entries = fields.list(list, |at| element(at, peers, &key.namespace, options))?;
        let is_listed = types.contains(&kind) || (types.is_empty() && kind == "Ingress");
        if entries.is_empty() && is_listed {
            entries.push(RuleEntry { peers: Some(Vec::new()), ..RuleEntry::default() });
        } else if !entries.is_empty() && !is_listed && !types.is_empty() {
            let rule = format!("it is enforced, as in Cilium, although policyTypes does not have {kind}");
            remarks.push(Remark { path: format!("spec.{list}"), rule, degrades: false });
        }
        Ok::<_, Refused>(entries)
    };
    let (ingress, egress) = (entries("ingress", "from", "Ingress")?, entries("egress", "to", "Egress")?);
    fields.finish()?;
    let default_deny = DefaultDeny { ingress: !ingress.is_empty(), egress: !egress.is_empty() };
    let rule = Rule { resource: resource(document, key), subject, ingress, egress, default_deny, missing: Vec::new() };
    Ok((vec![Arc::new(rule)], remarks))
}

/// Unlike in Cilium's own kinds, an empty element and an empty list match everything.
fn element(
    at: &PathValue<'_>,
    peers: &'static str,
    namespace: &str,
    options: &ParseOptions,
) -> Result<RuleEntry, Refused> {
    let mut fields = at.fields()?;
    let peers = fields.list(peers, |at| peer(at, namespace, options))?;
    let ports = fields.list("ports", port)?;
    fields.finish().map(|()| RuleEntry { peers: (!peers.is_empty()).then_some(peers), ports, ..RuleEntry::default() })
}

fn peer(at: &PathValue<'_>, namespace: &str, options: &ParseOptions) -> Result<Peer, Refused> {
    let mut fields = at.fields()?;
    let given = ["podSelector", "namespaceSelector", "ipBlock"].map(|name| fields.take(name));
    fields.finish()?;
    let mut all = match given {
        [None, None, Some(block)] => return ip_block(&block, options),
        [None, None, None] | [_, _, Some(_)] => {
            return at.refuse("a peer has either an ipBlock, or a podSelector, a namespaceSelector or both");
        }
        [pods, None, None] => in_namespace(requirements(pods, "")?, namespace),
        [pods, namespaces, None] => {
            let of_pods = vec![Requirement::exists(SelectorKey::k8s(keys::POD_NAMESPACE))];
            [requirements(pods, "")?, requirements(namespaces, keys::NAMESPACE_LABELS)?, of_pods].concat()
        }
    };
    selector::limit_to_cluster(&mut all, options);
    selector::build(at, all).map(Peer::Endpoints)
}

fn ip_block(at: &PathValue<'_>, options: &ParseOptions) -> Result<Peer, Refused> {
    let mut fields = at.fields()?;
    let Some(range) = fields.take("cidr") else { return at.refuse("cidr is required") };
    let prefix: Prefix = range.parse()?;
    if !range.text()?.contains('/') {
        return range.refuse(format!("the length is missing: write {}/{}", prefix.addr(), prefix.bits()));
    }
    let except = cidr::except(&mut fields, Some(prefix))?;
    if except.contains(&prefix) {
        return at.refuse(format!("except must be smaller than {prefix}"));
    }
    fields.finish().map(|()| cidr::peer(prefix, &except, options))
}

fn port(at: &PathValue<'_>) -> Result<PortRule, Refused> {
    let mut fields = at.fields()?;
    let [port, end, protocol] = ["port", "endPort", "protocol"].map(|name| fields.take(name));
    fields.finish()?;
    let proto = match protocol.as_ref().map(PathValue::text).transpose()? {
        None | Some("TCP") => Protocol::Tcp,
        Some("UDP") => Protocol::Udp,
        Some("SCTP") => Protocol::Sctp,
        Some(other) => return at.refuse(format!("protocol {other:?} is none of TCP, UDP, SCTP")),
    };
    let ports = match (port, end) {
        (None, None) => Ports::Range(0, u16::MAX),
        (Some(port), end) if port.value.is_number() => {
            let first = ports::number(&port)?;
            let last = end.as_ref().map_or(Ok(first), ports::number)?;
            if first == 0 || last < first {
                return at.refuse("port must be at least 1, and endPort at least port; leave port out for every port");
            }
            Ports::Range(first, last)
        }
        (_, Some(end)) => return end.refuse("endPort needs a port that is a number"),
        (Some(port), None) => match port.text()? {
            name if ports::is_name(name) => Ports::Named(name.into()),
            other => {
                return port.refuse(format!(
                    "{other:?} is no name of a port: a number has no quotes, and {}",
                    ports::NAME_RULE
                ));
            }
        },
    };
    Ok(PortRule { proto, ports, requests: None })
}

/// The requirements of a selector for labels of Kubernetes, with `prefix` before each key.
fn requirements(at: Option<PathValue<'_>>, prefix: &str) -> Result<Vec<Requirement>, Refused> {
    let Some(at) = at else { return Ok(Vec::new()) };
    let prefixed = |Requirement { key, operator }| match &key.source {
        Some(source) => at.refuse(format!("a NetworkPolicy has keys without a source: remove \"{source}:\"")),
        None => Ok(Requirement { key: SelectorKey::k8s(&format!("{prefix}{}", key.key)), operator }),
    };
    selector::all(&at)?.into_iter().map(prefixed).collect()
}

/// A label that names another namespace is replaced, as in Cilium.
fn in_namespace(mut requirements: Vec<Requirement>, namespace: &str) -> Vec<Requirement> {
    let key = SelectorKey::k8s(keys::POD_NAMESPACE);
    requirements.retain(|one| one.key != key || !matches!(&one.operator, Operator::In(values) if values.len() == 1));
    requirements.push(Requirement::is(key, namespace));
    requirements
}
