//! Parses what an element of `toPorts` says about layer 7: DNS rules, HTTP rules, TLS and listeners.

use model::{Direction, HttpRule, NamePattern, PortRule, Ports, Protocol, Requests};

use super::Context;
use crate::Refused;
use crate::strict::{Fields, PathValue};

/// A port with its place; `None` if its protocol has no ports.
type Port<'a> = (&'a PathValue<'a>, &'a Option<PortRule>);

const NOTHING: &str = "it allows nothing on its ports";

pub(super) fn take(
    fields: &mut Fields<'_>,
    ports: &[Port<'_>],
    context: &mut Context<'_>,
) -> Result<Option<Requests>, Refused> {
    let requests = fields.take("rules").map(|at| rules(&at, ports, context)).transpose()?.flatten();
    let [terminating, originating, listener] =
        ["terminatingTLS", "originatingTLS", "listener"].map(|name| fields.take(name));
    let missed_before = context.missing.len();
    if let Some(names) = fields.take("serverNames") {
        let patterns = names.items()?.iter().map(PathValue::parse).collect::<Result<Vec<NamePattern>, _>>()?;
        if !patterns.is_empty() && requests.is_some() && terminating.is_none() {
            return names.refuse("serverNames can stand beside rules only with terminatingTLS");
        }
        if !patterns.is_empty() {
            context.miss(&names, "TLS server names need Envoy, which is not supported yet", NOTHING);
        }
    }
    for tls in terminating.iter().chain(&originating) {
        if tls.fields()?.take("secret").is_none() {
            return tls.refuse("secret is required");
        }
        context.miss(tls, "TLS interception needs Envoy, which is not supported yet", NOTHING);
    }
    if let Some(listener) = &listener {
        if context.direction == Direction::Ingress || requests.is_some() {
            return listener.refuse("a listener is allowed only in egress, and not beside rules");
        }
        context.miss(listener, "listeners need Envoy, which is not supported yet", NOTHING);
    }
    Ok(match requests {
        Some(Requests::Dns(_)) | None if context.missing.len() > missed_before => Some(Requests::Http([].into())),
        other => other,
    })
}

fn rules(at: &PathValue<'_>, ports: &[Port<'_>], context: &mut Context<'_>) -> Result<Option<Requests>, Refused> {
    if let Some(removed) = ["kafka", "l7proto", "l7"].into_iter().find(|name| !at.value[name].is_null()) {
        let rule =
            "Cilium 1.20 has removed rules for Kafka and other protocols: remove `rules` to allow the whole port";
        return Err(Refused::at(format!("{}.{removed}", at.path), rule));
    }
    let mut fields = at.fields()?;
    let (http, dns) = (fields.take("http"), fields.take("dns"));
    fields.finish()?;
    let is_ingress = context.direction == Direction::Ingress;
    let (list, requests) = match (http, dns) {
        (Some(_), Some(_)) => return at.refuse("http and dns cannot be in one element: write an element for each"),
        (Some(list), None) if !list.items()?.is_empty() => {
            if context.is_for_nodes {
                return list.refuse("a policy for nodes cannot have HTTP rules");
            }
            context.miss(&list, "HTTP rules need Envoy, which is not supported yet", NOTHING);
            (list.clone(), Requests::Http(list.items()?.iter().map(http_rule).collect::<Result<_, _>>()?))
        }
        (None, Some(list)) if !list.items()?.is_empty() => {
            if is_ingress || ports.is_empty() {
                return list.refuse("DNS rules are allowed only in egress, beside a port such as 53");
            }
            if context.is_for_nodes {
                context.miss(&list, "DNS rules are not supported for nodes", NOTHING);
            }
            (list.clone(), Requests::Dns(list.items()?.iter().map(name_pattern).collect::<Result<_, _>>()?))
        }
        _ => return Ok(None),
    };
    for (at, port) in ports {
        match (port.as_ref().map(|port| (port.proto, &port.ports)), &requests) {
            (None | Some((_, Ports::Range(0, _))), _) => {
                return at.refuse(format!("{} needs a port other than 0", list.path));
            }
            (Some((_, Ports::Range(first, last))), Requests::Dns(_)) if first != last => {
                return at.refuse("DNS rules cannot have a range of ports");
            }
            (Some((proto, _)), Requests::Http(_)) if proto != Protocol::Tcp => {
                return at.refuse("HTTP rules need `protocol: TCP`");
            }
            _ => {}
        }
    }
    Ok(Some(requests))
}

/// Parses an element of `toFQDNs` or of `rules.dns`.
pub(super) fn name_pattern(at: &PathValue<'_>) -> Result<NamePattern, Refused> {
    let mut fields = at.fields()?;
    let (name, pattern) = (fields.take("matchName"), fields.take("matchPattern"));
    fields.finish()?;
    match (name, pattern) {
        (Some(name), None) if name.text()?.contains('*') => name.refuse("a name with * belongs into matchPattern"),
        (Some(one), None) | (None, Some(one)) => one.parse(),
        _ => at.refuse("exactly one of matchName and matchPattern is required"),
    }
}

fn http_rule(at: &PathValue<'_>) -> Result<HttpRule, Refused> {
    let mut fields = at.fields()?;
    let mut pattern = |name| fields.take(name).filter(|at| at.value != "").map(|at| at.parse()).transpose();
    let (method, path, host) = (pattern("method")?, pattern("path")?, pattern("host")?);
    let mut headers = fields.list("headers", |at| {
        let text = at.text()?;
        let (name, value) = text.split_once(' ').map_or((text, None), |(name, value)| (name, Some(value.to_owned())));
        Ok((name.trim_end_matches(':').to_owned(), value))
    })?;
    headers.extend(fields.list("headerMatches", header_match)?.into_iter().flatten());
    fields.finish().map(|()| HttpRule { method, path, host, headers })
}

/// `None` if a request without the header is changed or logged, and not denied.
fn header_match(at: &PathValue<'_>) -> Result<Option<(String, Option<String>)>, Refused> {
    let mut fields = at.fields()?;
    let [name, value, mismatch, _] = ["name", "value", "mismatch", "secret"].map(|name| fields.take(name));
    fields.finish()?;
    let Some(name) = name.filter(|name| name.value != "") else { return at.refuse("name is required") };
    let value = value.map(|value| value.text()).transpose()?.filter(|value| !value.is_empty());
    match mismatch.as_ref().map(PathValue::text).transpose()? {
        None | Some("") => Ok(Some((name.text()?.to_owned(), value.map(str::to_owned)))),
        Some("LOG" | "ADD" | "DELETE" | "REPLACE") => Ok(None),
        Some(other) => at.refuse(format!("mismatch {other:?} is none of LOG, ADD, DELETE, REPLACE")),
    }
}
