//! Tests the explanation for a pod whose policy is refused.

use model::{Labels, NumericIdentity};
use policy::EnablePolicy;

use super::*;
use crate::refused_policies::tests::refused;

fn party(identity: u32, text: &str) -> Party {
    let labels: Labels = text.split(',').map(|label| label.parse::<model::Label>().unwrap()).collect();
    Party::new(NumericIdentity::new(identity), labels)
}

/// The answer was only that no rule selects the pod, and it did not mention the refused policy.
#[test]
fn an_open_pod_is_told_with_the_policies_that_are_refused() {
    let question = Question {
        request: None,
        subject: party(70_000, "k8s:app=web"),
        direction: Direction::Ingress,
        remote: party(70_001, "k8s:app=client"),
        port: PortProto::new(8080, Protocol::Tcp),
    };
    let options =
        policy::Options { enable: EnablePolicy::Default, ..policy::Options::new("east", model::Aggregates::default()) };
    let (web, held) = (refused("web", Some("web")), RefusedPolicy { is_held: true, ..refused("old", None) });
    let answer = |refused: &[&RefusedPolicy]| in_words(&question, explain(&question, [], &options), refused);
    assert_eq!(answer(&[]).reason, "no rule selects it for ingress: nothing is enforced");
    let one = answer(&[&web]);
    let reason = "no rule in force selects it for ingress, and NetworkPolicy shop/web is refused: nothing is enforced";
    assert_eq!((one.verdict, &*one.reason), (TraceVerdict::Allowed, reason));
    assert_eq!(one.refused, ["NetworkPolicy shop/web (web.yaml:3): not supported"]);
    let two = answer(&[&web, &held]);
    assert!(two.reason.contains("and 2 policies for it are refused: nothing is enforced"), "{two:?}");
    assert!(
        two.refused[1].ends_with("; the pods that it selects are unknown; its last valid version stays in force"),
        "{two:?}"
    );
}
