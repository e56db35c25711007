//! Checks whether the firewall drops packets of the tunnel, by evaluating its rules for such a packet.
//!
//! It reports only certain drops. If a rule depends on something unknown, such as the source address, the result is
//! unknown.

mod iptables;
mod nft;

use std::collections::BTreeSet;

pub(super) use iptables::parse as parse_iptables;
pub(super) use nft::parse as parse_nft;

/// The first packet that another node sends to the tunnel's port.
#[derive(Debug, Clone, Copy)]
pub(super) struct Packet<'a> {
    pub(super) port: u16,
    /// The device on which it arrives, if known.
    pub(super) device: Option<&'a str>,
}

/// A chain of rules, as they apply to the packet.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Chain {
    /// Family and table, as in `inet filter`.
    pub(super) table: String,
    pub(super) name: String,
    /// Whether every packet to this host enters it.
    pub(super) is_input: bool,
    /// Whether it drops packets that reach its end.
    pub(super) drops: bool,
    pub(super) rules: Vec<Rule>,
}

/// A rule as it applies to the packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rule {
    /// The text by which a user finds it.
    pub(super) name: String,
    /// The command that removes it.
    pub(super) remove: String,
    /// Whether it matches the packet; `None` if that is unknown.
    pub(super) applies: Option<bool>,
    pub(super) verdict: Verdict,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    Accept,
    Drop,
    Return,
    Jump(String),
    Goto(String),
    /// Counts, logs or marks the packet, which then continues.
    None,
}

/// Where a packet is dropped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Dropped {
    pub(super) table: String,
    pub(super) chain: String,
    /// The rule and the command that removes it; `None` for the chain's policy.
    pub(super) rule: Option<(String, String)>,
}

enum Outcome {
    Accepted,
    Dropped(Dropped),
    /// The end of the chain, or a rule that leaves it.
    Through,
    Open,
}

/// Limit of nested chains: the kernel allows 16 levels.
const DEPTH: usize = 16;

/// The places that certainly drop the packet, one for each table and chain that it enters.
pub(super) fn drops(chains: &[Chain]) -> Vec<Dropped> {
    let mut seen = BTreeSet::new();
    let inputs = chains.iter().filter(|chain| chain.is_input);
    let dropped = inputs.filter_map(|chain| match walk(chains, chain, 0) {
        Outcome::Dropped(place) => Some(place),
        Outcome::Through if chain.drops => Some(place(chain, None)),
        _ => None,
    });
    // nft also lists the rules of iptables.
    dropped.filter(|place| seen.insert((place.table.clone(), place.chain.clone()))).collect()
}

fn place(chain: &Chain, rule: Option<&Rule>) -> Dropped {
    let rule = rule.map(|rule| (rule.name.clone(), rule.remove.clone()));
    Dropped { table: chain.table.clone(), chain: chain.name.clone(), rule }
}

fn walk(chains: &[Chain], chain: &Chain, depth: usize) -> Outcome {
    let enter = |name: &str| {
        let target = chains.iter().find(|other| other.table == chain.table && other.name == name);
        target.filter(|_| depth < DEPTH).map_or(Outcome::Open, |target| walk(chains, target, depth + 1))
    };
    let mut perhaps_dropped = false;
    for rule in chain.rules.iter().filter(|rule| rule.applies != Some(false)) {
        let outcome = match &rule.verdict {
            Verdict::None => continue,
            Verdict::Accept => Outcome::Accepted,
            Verdict::Drop => Outcome::Dropped(place(chain, Some(rule))),
            Verdict::Return => Outcome::Through,
            Verdict::Jump(target) => match enter(target) {
                Outcome::Through => continue,
                outcome => outcome,
            },
            Verdict::Goto(target) => enter(target),
        };
        match (rule.applies, outcome) {
            (Some(true), outcome) => return outcome,
            // The packet may be dropped here. That is certain only if the rest of the chain drops it, too.
            (_, Outcome::Dropped(_)) => perhaps_dropped = true,
            _ => return Outcome::Open,
        }
    }
    if perhaps_dropped && !chain.drops { Outcome::Open } else { Outcome::Through }
}

#[cfg(test)]
mod tests;
