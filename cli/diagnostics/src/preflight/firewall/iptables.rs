//! Rules from `iptables-save`.

use super::{Chain, Packet, Rule, Verdict};

/// Parses all chains of all tables.
pub(crate) fn parse(text: &str, packet: Packet<'_>) -> Vec<Chain> {
    let (mut chains, mut table): (Vec<Chain>, _) = (Vec::new(), String::new());
    for line in text.lines() {
        if let Some(name) = line.strip_prefix('*') {
            table = format!("ip {}", name.trim());
        } else if let Some(chain) = line.strip_prefix(':') {
            let mut words = chain.split_whitespace();
            let name = words.next().unwrap_or_default().to_owned();
            let (is_input, drops) = (name == "INPUT", words.next() == Some("DROP"));
            chains.push(Chain { table: table.clone(), name, is_input, drops, rules: Vec::new() });
        } else if let Some(rule) = line.strip_prefix("-A ") {
            let words = words(rule);
            let Some((name, conditions)) = words.split_first() else { continue };
            let known: Vec<&str> =
                chains.iter().filter(|chain| chain.table == table).map(|chain| &*chain.name).collect();
            let (applies, verdict) = read(conditions, packet, &known);
            let of = table.trim_start_matches("ip ");
            let rule = Rule {
                name: format!("rule \"-A {rule}\""),
                remove: format!("iptables -t {of} -D {rule}"),
                applies,
                verdict,
            };
            if let Some(chain) = chains.iter_mut().find(|chain| chain.table == table && chain.name == *name) {
                chain.rules.push(rule);
            }
        }
    }
    chains
}

/// Splits a line into words; quotes are respected.
fn words(text: &str) -> Vec<String> {
    let (mut words, mut word, mut quoted, mut escaped) = (Vec::new(), String::new(), false, false);
    for c in text.chars() {
        match c {
            _ if std::mem::take(&mut escaped) => word.push(c),
            '\\' => escaped = true,
            '"' => quoted = !quoted,
            ' ' if !quoted => words.push(std::mem::take(&mut word)),
            _ => word.push(c),
        }
    }
    words.push(word);
    words.retain(|word| !word.is_empty());
    words
}

fn read(conditions: &[String], packet: Packet<'_>, chains: &[&str]) -> (Option<bool>, Verdict) {
    let (mut applies, mut verdict, mut next_negated) = (Some(true), Verdict::None, false);
    let mut words = conditions.iter().map(String::as_str);
    while let Some(word) = words.next() {
        if word == "!" {
            next_negated = true;
            continue;
        }
        let negated = std::mem::take(&mut next_negated);
        let mut value = || words.next().unwrap_or_default();
        let holds = match word {
            "-p" => Some(["udp", "17", "all"].contains(&value())),
            // The conditions of the module follow. Those of an unknown module count as unknown.
            "-m" | "--comment" => Some(value()).map(|_| !negated),
            "--dport" | "--dports" => Some(value().split(',').any(|ports| has(ports, packet.port))),
            "--ctstate" | "--state" => Some(value().split(',').any(|state| state == "NEW")),
            "-i" => {
                let name = value();
                let matches = |device: &str| match name.strip_suffix('+') {
                    Some(start) => device.starts_with(start),
                    None => device == name,
                };
                packet.device.map(matches).or_else(|| (name == "lo").then_some(false))
            }
            "-j" | "-g" => {
                verdict = match (word, value()) {
                    (_, "ACCEPT") => Verdict::Accept,
                    (_, "DROP" | "REJECT") => Verdict::Drop,
                    (_, "RETURN") => Verdict::Return,
                    ("-j", target) if chains.contains(&target) => Verdict::Jump(target.to_owned()),
                    ("-g", target) => Verdict::Goto(target.to_owned()),
                    _ => Verdict::None,
                };
                // The rest are options of the target.
                break;
            }
            _ => None,
        };
        applies = match (applies, holds.map(|holds| holds != negated)) {
            (Some(false), _) | (_, Some(false)) => Some(false),
            (Some(true), Some(true)) => Some(true),
            _ => None,
        };
    }
    (applies, verdict)
}

/// Whether a port matches `ports`: a number, or `from:to`.
fn has(ports: &str, port: u16) -> bool {
    let (from, to) = ports.split_once(':').unwrap_or((ports, ports));
    let number = |text: &str, open: u16| if text.is_empty() { Some(open) } else { text.parse().ok() };
    number(from, 0).zip(number(to, u16::MAX)).is_some_and(|(from, to)| (from..=to).contains(&port))
}
