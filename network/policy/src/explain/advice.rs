//! Suggests changes that would change a verdict.

use model::{Action, Direction, NumericIdentity, Peer, Rule, RuleResource};

use super::explanation::{Explanation, NearMiss, Reason};
use super::matching::{is_closed, names_peer, port_bits};
use super::question::{Party, Question};
use crate::Options;

/// A near miss names at most this many peers. A CIDR group may have thousands.
const MAX_PEERS: usize = 20;

/// Finds entries of a rule that match either only the peer or only the port.
pub(super) fn near(question: &Question, rule: &Rule, options: &Options) -> Vec<NearMiss> {
    let mut found = Vec::new();
    for entry in rule.entries(question.direction).iter().filter(|entry| entry.action == Action::Allow) {
        let peer = names_peer(entry, &question.remote, options).is_some();
        let mut ports = entry.ports.iter().filter(|port| port_bits(port, entry.action, question).is_some());
        let why = match (peer, entry.ports.is_empty() || ports.clone().next().is_some()) {
            (true, true) if ports.any(|port| is_closed(port, options)) => {
                "allows this peer on this port only through Envoy, which this node does not have".to_owned()
            }
            (true, false) => {
                let ports = entry.ports.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
                format!("allows this peer on {ports} only, not on {}", question.port)
            }
            (false, true) => {
                let peers = entry.peers.as_deref().unwrap_or_default();
                if peers.is_empty() {
                    continue;
                }
                let peers = peers.iter().map(|peer| lacking(peer, &question.remote)).take(MAX_PEERS);
                let peers = peers.collect::<Vec<_>>().join("; or ");
                format!("allows this port {} other peers: {peers}", preposition(question.direction))
            }
            _ => continue,
        };
        found.push(NearMiss { rule: rule.resource.clone(), why });
    }
    found
}

/// Describes why a peer in a rule does not match the other party.
fn lacking(peer: &Peer, remote: &Party) -> String {
    match peer {
        Peer::Entity(entity) => format!("entity {entity}, which identity {} is not", remote.identity),
        Peer::Cidr(_) | Peer::Nodes(_) | Peer::Reference(_) => format!("{peer}, which {} is not", labels(remote)),
        Peer::Name(_) => format!("{peer}, for which no DNS answer has had this address"),
        Peer::Endpoints(selector) => {
            let unmet = selector.requirements().iter().filter(|requirement| {
                let alone = model::Selector::try_new([(*requirement).clone()]);
                alone.is_ok_and(|alone| !alone.matches(&remote.labels))
            });
            let unmet = unmet.map(|requirement| {
                let has = remote.labels.value(requirement.key.source.as_deref(), &requirement.key.key);
                let has = has.map_or_else(|| "does not have the label".to_owned(), |value| format!("has {value:?}"));
                format!("{requirement}, where this peer {has}")
            });
            unmet.collect::<Vec<_>>().join(" and ")
        }
    }
}

/// Returns sentences that say what would change the verdict. `without` returns the verdict without the given policy
/// objects.
pub(super) fn advice(
    question: &Question,
    explanation: &Explanation,
    without: impl Fn(&[RuleResource]) -> Explanation,
) -> Vec<String> {
    let subject = labels(&question.subject);
    match explanation.reason {
        Reason::Disabled => vec!["run the agent without --enable-policy=never, and policy is enforced".to_owned()],
        Reason::NotEnforced | Reason::NoDefaultDeny => {
            vec![format!(
                "a policy with {} rules that selects {subject} would drop what it does not allow",
                question.direction
            )]
        }
        Reason::LocalHost => vec!["with --allow-localhost=policy the host needs a rule like everybody".to_owned()],
        Reason::Init => {
            vec!["its Pod object with its labels is not there yet: when it is, its policy holds".to_owned()]
        }
        Reason::Rule => removal(explanation, without),
        Reason::Authentication => vec!["only pods can be authenticated, and only with the mode required".to_owned()],
        Reason::Request => vec![format!("add a rule for this request to {}", list(&explanation.decided_by))],
        Reason::DenyRule => {
            let then =
                if without(&explanation.decided_by).allowed { "be allowed" } else { "still be denied by default" };
            vec![format!(
                "no allow rule overrides a deny rule; without {} it would {then}",
                list(&explanation.decided_by)
            )]
        }
        Reason::Always | Reason::DefaultDeny => {
            let mut sentences = vec![addition(question, explanation)];
            if explanation.reason == Reason::DefaultDeny && without(&explanation.enforced_by).allowed {
                let objects = list(&explanation.enforced_by);
                sentences
                    .push(format!("or remove {objects}: nothing else makes it denied, and everything is allowed then"));
            }
            sentences
        }
    }
}

/// Describes the verdict without the deciding rules.
fn removal(explanation: &Explanation, without: impl Fn(&[RuleResource]) -> Explanation) -> Vec<String> {
    let objects = list(&explanation.decided_by);
    let then = without(&explanation.decided_by);
    let sentence = match (then.allowed, then.reason) {
        (false, _) => format!("without {objects} it would be denied by default"),
        (true, Reason::Rule) => format!("without {objects} it would still be allowed, by {}", list(&then.decided_by)),
        (true, _) => format!("without {objects} nothing would be enforced, so it would still be allowed"),
    };
    vec![sentence]
}

fn addition(question: &Question, explanation: &Explanation) -> String {
    let remote = labels(&question.remote);
    let (entry, peers) = match question.direction {
        Direction::Ingress => ("ingress", "fromEndpoints"),
        Direction::Egress => ("egress", "toEndpoints"),
    };
    let place = match explanation.enforced_by.first() {
        Some(object) => format!("add to {object}"),
        None => format!("write a policy that selects {}, with", labels(&question.subject)),
    };
    let peers = match question.remote.identity.reserved() {
        Some(reserved) if question.remote.identity != NumericIdentity::UNKNOWN => format!("entity of {reserved}"),
        _ => format!("{peers} that select {remote}"),
    };
    format!("{place} an {entry} rule: {peers}, port {}", question.port)
}

/// The party's own labels, without those that Cilium derives. Returns all labels if there are no others.
fn labels(party: &Party) -> String {
    let derived = |key: &str| key.starts_with("io.");
    let own: Vec<String> = party.labels.iter().filter(|label| !derived(label.key())).map(ToString::to_string).collect();
    if own.is_empty() { party.labels.to_string() } else { own.join(",") }
}

fn preposition(direction: Direction) -> &'static str {
    match direction {
        Direction::Ingress => "from",
        Direction::Egress => "to",
    }
}

fn list(objects: &[RuleResource]) -> String {
    objects.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ")
}
