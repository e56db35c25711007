//! Explains in words why the policy allows or denies a packet.
//!
//! It evaluates the rules itself instead of reading the rows that [`crate::Core`] computed, so the two can be compared.
//! It does not consider established connections, whose replies pass by conntrack.

mod advice;
mod explanation;
mod matching;
mod question;
mod restricted;

use std::sync::Arc;

use model::{Action, Authentication, Direction, NumericIdentity, Rule, RuleResource};

use crate::{EnablePolicy, Options};
use matching::{Match, matches};

pub use explanation::{Explanation, NearMiss, Reason};
pub use question::{Party, Question, Request};
pub use restricted::is_restricted;

/// Explains the verdict for a packet under the given rules.
pub fn explain<'a>(
    question: &Question,
    rules: impl IntoIterator<Item = &'a Arc<Rule>>,
    options: &Options,
) -> Explanation {
    let rules: Vec<&Rule> = rules.into_iter().map(|rule| &**rule).collect();
    let rules: Vec<&Rule> = rules.into_iter().filter(|rule| rule.subject.matches(&question.subject.labels)).collect();
    let mut explanation = verdict(question, &rules, options);
    if matches!(explanation.reason, Reason::Rule | Reason::Request) {
        let found: Vec<_> = rules.iter().flat_map(|rule| matches(question, rule, options)).collect();
        let request = question.request.as_ref().filter(|_| explanation.allowed);
        explanation.proxy_rules = found.iter().flat_map(|found| found.proxy_rules(request)).collect();
    }
    let without = |gone: &[RuleResource]| {
        let rest: Vec<&Rule> = rules.iter().copied().filter(|rule| !gone.contains(&rule.resource)).collect();
        verdict(question, &rest, options)
    };
    explanation.advice = advice::advice(question, &explanation, without);
    let found: Vec<_> = rules.iter().flat_map(|rule| matches(question, rule, options)).collect();
    match matching::authentication(&found).filter(|_| explanation.reason == Reason::Rule) {
        None | Some((Authentication::Disabled, _)) => {}
        Some((Authentication::Required, rule)) if matching::can_be_proved(&question.remote, options) => {
            explanation
                .advice
                .push(format!("{rule} requires authentication; `causeway bpf auth list` shows the proofs"));
        }
        Some((_, rule)) => {
            (explanation.allowed, explanation.reason) = (false, Reason::Authentication);
            explanation.decided_by = vec![rule.clone()];
            explanation.advice = advice::advice(question, &explanation, without);
        }
    }
    explanation
}

/// Returns the verdict, without advice. `rules` must all select the subject.
fn verdict(question: &Question, rules: &[&Rule], options: &Options) -> Explanation {
    let direction = question.direction;
    let init = question.subject.identity == NumericIdentity::INIT;
    let speaks = |rule: &&&Rule| rule.denies_by_default(direction) || !rule.entries(direction).is_empty();
    let mut enforced_by: Vec<RuleResource> =
        rules.iter().filter(|rule| rule.denies_by_default(direction)).map(|rule| rule.resource.clone()).collect();
    enforced_by.dedup();
    let answer = |allowed, reason| Explanation {
        allowed,
        reason,
        decided_by: Vec::new(),
        also: Vec::new(),
        enforced_by: enforced_by.clone(),
        proxy_rules: Vec::new(),
        near: Vec::new(),
        advice: Vec::new(),
    };
    let always = options.enforces_always(question.subject.identity);
    if options.enable == EnablePolicy::Never {
        return answer(true, Reason::Disabled);
    }
    if !always && !init && !rules.iter().any(|rule| speaks(&rule)) {
        return answer(true, Reason::NotEnforced);
    }
    let is_closed = always || init || !enforced_by.is_empty();
    let mut found: Vec<Match<'_>> = rules.iter().flat_map(|rule| matches(question, rule, options)).collect();
    let is_denied = found.iter().any(|found| found.action == Action::Deny);
    let proxied: Vec<&Match<'_>> = found.iter().filter(|found| found.requests.is_some()).collect();
    let host = direction == Direction::Ingress && question.remote.identity == NumericIdentity::HOST;
    let is_local_host = host && options.allow_localhost;
    if let Some(request) = question.request.as_ref().filter(|_| !is_denied && !proxied.is_empty()) {
        let refusing = resources(&proxied);
        found.retain(|found| found.allows(request));
        if found.is_empty() && is_closed && !is_local_host {
            return Explanation { decided_by: refusing, ..answer(false, Reason::Request) };
        }
    }
    if let Some(best) = found.iter().map(Match::rank).max() {
        let (deciding, others): (Vec<_>, Vec<_>) = found.iter().partition(|other| other.rank() == best);
        let mut explanation = if is_denied { answer(false, Reason::DenyRule) } else { answer(true, Reason::Rule) };
        // Every deny rule has to go before a packet passes.
        let (denying, others): (Vec<_>, Vec<_>) = others.into_iter().partition(|other| other.action == Action::Deny);
        explanation.decided_by = resources(&[deciding, denying].concat());
        explanation.also = resources(&others);
        explanation.also.retain(|resource| !explanation.decided_by.contains(resource));
        return explanation;
    }
    if is_local_host {
        return answer(true, Reason::LocalHost);
    }
    if !is_closed {
        return answer(true, Reason::NoDefaultDeny);
    }
    let reason = match (init, always) {
        _ if !enforced_by.is_empty() => Reason::DefaultDeny,
        (true, _) => Reason::Init,
        (false, _) => Reason::Always,
    };
    let mut explanation = answer(false, reason);
    explanation.near = rules.iter().flat_map(|rule| advice::near(question, rule, options)).collect();
    explanation
}

fn resources(matches: &[&Match<'_>]) -> Vec<RuleResource> {
    let mut found: Vec<RuleResource> = matches.iter().map(|found| found.rule.clone()).collect();
    found.sort();
    found.dedup();
    found
}

#[cfg(test)]
mod tests;
