//! Parses the elements of `toPorts`.

use model::{Action, PortRule, Ports, Protocol, Requests};
use serde_json::Value;

use super::Context;
use super::requests::{self, Sent};
use crate::strict::PathValue;
use crate::{Refused, Remark};

/// Maximum number of ports in an element, as in Cilium.
pub(super) const MAX_PORTS: usize = 40;

/// Protocols without ports that Cilium knows. Our datapath does not tell them apart.
const OTHER_PROTOCOLS: [&str; 7] = ["VRRP", "IGMP", "GRE", "IPIP", "IPV6", "ESP", "AH"];

/// The ports of one element that can be enforced.
pub(super) fn list(at: &PathValue<'_>, context: &mut Context<'_>) -> Result<Vec<PortRule>, Refused> {
    let mut fields = at.fields()?;
    let ports = fields.take("ports");
    let items = ports.as_ref().map(PathValue::items).transpose()?.unwrap_or_default();
    if let Some(ports) = ports.filter(|_| items.len() > MAX_PORTS) {
        return ports.refuse(format!("{} ports, more than {MAX_PORTS}: split the element", items.len()));
    }
    let ports: Vec<Option<PortRule>> = items.iter().map(|at| port(at, context)).collect::<Result<_, _>>()?;
    let sent = match context.action {
        Action::Allow => requests::take(&mut fields, &items.iter().zip(&ports).collect::<Vec<_>>(), context)?,
        Action::Deny => Sent::Anything,
    };
    fields.finish()?;
    if items.is_empty() {
        let rule = "it has no ports, so it matches nothing; \"0\" means every port".to_owned();
        context.remarks.push(Remark { path: at.path.clone(), rule, degrades: true });
    }
    let with_requests = |port: PortRule| match &sent {
        Sent::Anything => Some(port),
        Sent::Only(http @ Requests::Http(_)) => {
            Some(PortRule { proto: Protocol::Tcp, requests: Some(http.clone()), ..port })
        }
        Sent::Only(dns) => Some(PortRule { requests: Some(dns.clone()), ..port }),
        Sent::Nothing => None,
    };
    Ok(ports.into_iter().flatten().filter_map(with_requests).collect())
}

/// `None`: a protocol that cannot be enforced.
fn port(at: &PathValue<'_>, context: &mut Context<'_>) -> Result<Option<PortRule>, Refused> {
    let mut fields = at.fields()?;
    let (port, end, protocol) = (fields.take("port"), fields.take("endPort"), fields.take("protocol"));
    fields.finish()?;
    let Some(port) = port else { return at.refuse("port is required; \"0\" means every port") };
    let text = match port.value {
        Value::Number(number) => number.to_string(),
        _ => port.text()?.to_ascii_lowercase(),
    };
    let last = end.as_ref().map(number).transpose()?.unwrap_or(0);
    let ports = match text.parse::<u16>() {
        Ok(0) if last == 0 => Ports::Range(0, u16::MAX),
        Ok(first) => Ports::Range(first, last.max(first)),
        Err(_) if is_name(&text) => Ports::Named(text.as_str().into()),
        Err(_) => {
            return port.refuse(format!("port {text:?} is not a number from 0 to 65535, nor a name: {NAME_RULE}"));
        }
    };
    if let Some(end) = end.filter(|_| last > 0 && !matches!(ports, Ports::Range(_, end) if end == last)) {
        let rule = format!("it has no effect, because no range leads from port {text} to {last}");
        context.remarks.push(Remark { path: end.path, rule, degrades: true });
    }
    let Some(protocol) = protocol else { return Ok(Some(PortRule { proto: Protocol::Any, ports, requests: None })) };
    let proto = match protocol.text()?.to_ascii_uppercase().as_str() {
        "TCP" => Protocol::Tcp,
        "UDP" => Protocol::Udp,
        "SCTP" => Protocol::Sctp,
        "ANY" | "" => Protocol::Any,
        other if !OTHER_PROTOCOLS.contains(&other) => {
            return protocol.refuse(format!("protocol {other:?} is not supported; supported are TCP, UDP, SCTP, ANY"));
        }
        other if text != "0" => return port.refuse(format!("protocol {other} has no ports: write \"0\"")),
        _ => {
            let instead = match context.is_for_nodes {
                true => "only rules without ports match their packets",
                false => "pods can never send or receive them",
            };
            context.miss(&protocol, "protocols other than TCP, UDP, SCTP and ICMP are not supported", instead);
            return Ok(None);
        }
    };
    Ok(Some(PortRule { proto, ports, requests: None }))
}

pub(crate) fn number(at: &PathValue<'_>) -> Result<u16, Refused> {
    let number = at.value.as_u64().and_then(|number| u16::try_from(number).ok());
    number.map_or_else(|| at.refuse(format!("{} is not a number from 0 to 65535, without quotes", at.value)), Ok)
}

pub(crate) const NAME_RULE: &str = "a name has up to 15 of a-z, 0-9 and -, a letter among them";

/// Whether a container's port can have this name.
pub(crate) fn is_name(text: &str) -> bool {
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9'));
    text.len() <= 15 && text.split('-').all(is_word) && text.contains(|c: char| c.is_ascii_lowercase())
}
