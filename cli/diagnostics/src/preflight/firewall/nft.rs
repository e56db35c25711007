//! Rules from `nft -j list ruleset`.

use serde_json::Value;

use super::{Chain, Packet, Rule, Verdict};

/// Parses all chains for IPv4; `None` if the text is not in nft's JSON format.
pub(crate) fn parse(text: &str, packet: Packet<'_>) -> Option<Vec<Chain>> {
    let ruleset: Value = serde_json::from_str(text).ok()?;
    let mut chains: Vec<Chain> = Vec::new();
    for object in ruleset.get("nftables")?.as_array()? {
        let table = |object: &Value| {
            let family = object["family"].as_str().filter(|family| ["ip", "inet"].contains(family))?;
            Some(format!("{family} {}", object["table"].as_str()?))
        };
        if let Some(chain) = object.get("chain")
            && let Some(table) = table(chain)
        {
            chains.push(Chain {
                table,
                name: chain["name"].as_str()?.to_owned(),
                is_input: chain["hook"] == "input",
                drops: chain["policy"] == "drop",
                rules: Vec::new(),
            });
        }
        if let Some(rule) = object.get("rule")
            && let Some(table) = table(rule)
        {
            let name = rule["chain"].as_str()?;
            let chain = chains.iter_mut().find(|chain| chain.table == table && chain.name == name)?;
            let (applies, verdict) = read(rule["expr"].as_array()?, packet);
            let handle = &rule["handle"];
            chain.rules.push(Rule {
                name: format!("rule with handle {handle}"),
                remove: format!("nft delete rule {table} {name} handle {handle}"),
                applies,
                verdict,
            });
        }
    }
    Some(chains)
}

/// Whether the conditions of a rule match, and its verdict.
fn read(statements: &[Value], packet: Packet<'_>) -> (Option<bool>, Verdict) {
    let (mut applies, mut verdict) = (Some(true), Verdict::None);
    for (kind, statement) in statements.iter().filter_map(Value::as_object).flatten() {
        let holds = match kind.as_str() {
            "match" => matches(statement, packet),
            "counter" | "log" | "comment" | "mangle" | "notrack" => Some(true),
            "vmap" => {
                let (found, decided) = choose(statement, packet);
                verdict = decided;
                found
            }
            _ => match decide(kind, statement) {
                Some(decided) => {
                    verdict = decided;
                    Some(true)
                }
                // Limits, sets, and untranslated conditions of iptables.
                None => None,
            },
        };
        applies = both(applies, holds);
    }
    (applies, verdict)
}

fn both(one: Option<bool>, other: Option<bool>) -> Option<bool> {
    match (one, other) {
        (Some(false), _) | (_, Some(false)) => Some(false),
        (Some(true), Some(true)) => Some(true),
        _ => None,
    }
}

fn decide(kind: &str, statement: &Value) -> Option<Verdict> {
    let target = || statement["target"].as_str().map(ToOwned::to_owned);
    match kind {
        "accept" => Some(Verdict::Accept),
        "drop" | "reject" => Some(Verdict::Drop),
        "return" => Some(Verdict::Return),
        "jump" => target().map(Verdict::Jump),
        "goto" => target().map(Verdict::Goto),
        _ => None,
    }
}

/// A map from a property of the packet to verdicts.
fn choose(map: &Value, packet: Packet<'_>) -> (Option<bool>, Verdict) {
    for entry in map["data"]["set"].as_array().into_iter().flatten() {
        let holds = equals(&map["key"], &entry[0], packet);
        let verdict = entry[1].as_object().and_then(|one| one.iter().find_map(|(kind, value)| decide(kind, value)));
        match (holds, verdict) {
            (Some(false), _) => {}
            (Some(true), Some(verdict)) => return (Some(true), verdict),
            // An unknown entry may accept the packet.
            _ => return (None, Verdict::Accept),
        }
    }
    // The entries of a named map are not in the rule.
    if map["data"]["set"].is_array() { (Some(false), Verdict::None) } else { (None, Verdict::Accept) }
}

fn matches(condition: &Value, packet: Packet<'_>) -> Option<bool> {
    let (left, right) = (&condition["left"], &condition["right"]);
    // The packet does not have fields of other protocols, so they never match.
    if let Some(protocol) = left["payload"]["protocol"].as_str()
        && !["udp", "th", "ip", "ether"].contains(&protocol)
    {
        return Some(false);
    }
    let equal = equals(left, right, packet);
    match condition["op"].as_str()? {
        "==" | "in" => equal,
        "!=" => equal.map(|equal| !equal),
        _ => None,
    }
}

/// Whether a property of the packet matches the right side of a condition.
fn equals(left: &Value, right: &Value, packet: Packet<'_>) -> Option<bool> {
    let payload = (left["payload"]["protocol"].as_str(), left["payload"]["field"].as_str());
    let is: Value = match (payload, left["meta"]["key"].as_str(), left["ct"]["key"].as_str()) {
        ((Some("udp" | "th"), Some("dport")), ..) => packet.port.into(),
        ((Some("ip"), Some("protocol")), ..) | (_, Some("l4proto"), _) => "udp".into(),
        (_, Some("nfproto"), _) => "ipv4".into(),
        (_, Some("protocol"), _) => "ip".into(),
        (_, _, Some("state")) => "new".into(),
        (_, Some("iif" | "iifname"), _) => match packet.device {
            Some(device) => device.into(),
            None if right == "lo" => return Some(false),
            None => return None,
        },
        _ => return None,
    };
    among(&is, right)
}

fn among(is: &Value, right: &Value) -> Option<bool> {
    let any = |list: &Vec<Value>| {
        let found: Vec<Option<bool>> = list.iter().map(|one| among(is, one)).collect();
        if found.contains(&Some(true)) {
            Some(true)
        } else {
            found.into_iter().collect::<Option<Vec<_>>>().map(|_| false)
        }
    };
    if let Some(list) = right.as_array().or_else(|| right["set"].as_array()) {
        return any(list);
    }
    if let Some([from, to]) = right["range"].as_array().map(Vec::as_slice) {
        return Some((from.as_u64()?..=to.as_u64()?).contains(&is.as_u64()?));
    }
    match right {
        // `@name` is a named set. Its elements are not in the rule.
        Value::String(text) if text.starts_with('@') => None,
        Value::String(text) => match (is.as_str(), text.strip_suffix('*')) {
            (Some(is), Some(start)) => Some(is.starts_with(start)),
            (Some(is), None) => Some(is == text),
            _ => None,
        },
        Value::Number(_) if is.is_number() => Some(is == right),
        _ => None,
    }
}
