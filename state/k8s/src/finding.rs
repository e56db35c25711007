//! Findings about a file: refused objects, fields without effect, and text that cannot be parsed.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::{PolicyKind, RuleResource};
use tables::{Alarm, RefusedPolicy};

use crate::document::Unreadable;
use crate::objects::{PolicyTarget, policy_target};
use crate::refused::cause;
use crate::{Document, Object, ObjectKey, Refused, Remark};

/// A finding.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Finding {
    /// The line; `None`: the whole file, or an object of an API server.
    line: Option<u32>,
    key: Option<ObjectKey>,
    /// The problem, and what to write instead.
    why: String,
    /// What happens to the affected objects.
    meanwhile: String,
    degrades: bool,
    /// The refused policy.
    policy: Option<PolicyTarget>,
    pub(crate) kind: FindingKind,
    is_held: bool,
    /// Groups findings with the same cause. Needed if the message contains a value of the object.
    cause: Option<&'static str>,
}

/// What a finding means for its object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FindingKind {
    /// It is invalid.
    Refused,
    /// It is a policy, and a part of it allows nothing because it cannot be enforced.
    Unsupported,
    /// Anything else.
    Remark,
}

impl Finding {
    fn new(line: Option<u32>, why: String) -> Self {
        Self {
            // Objects of an API server have no lines.
            line: line.filter(|line| *line > 0),
            key: None,
            why,
            meanwhile: String::new(),
            degrades: true,
            policy: None,
            kind: FindingKind::Remark,
            is_held: false,
            cause: None,
        }
    }

    pub(crate) fn refused(document: &Document, key: Option<&ObjectKey>, refused: &Refused) -> Self {
        let (line, why) = document.describe(refused);
        let policy = key.and_then(|key| policy_target(key, document));
        Self { key: key.cloned(), policy, kind: FindingKind::Refused, ..Self::new(Some(line), why) }
    }

    pub(crate) fn remark(document: &Document, key: &ObjectKey, remark: &Remark) -> Self {
        let line = document.line_of(&remark.path);
        Self { key: Some(key.clone()), degrades: remark.degrades, ..Self::new(Some(line), remark.to_string()) }
    }

    /// The parts of an object that cannot be enforced, each with the pods that it concerns.
    pub(crate) fn unsupported(document: &Document, key: &ObjectKey, object: &Object) -> Vec<Self> {
        let Object::Policy(rules) = object else { return Vec::new() };
        let mut findings = Vec::new();
        for rule in rules.iter().filter(|rule| !rule.missing.is_empty()) {
            // Shortened, because every finding has a copy.
            let subject = runtime::printable(&rule.subject.to_string());
            findings.extend(rule.missing.iter().map(|missing| {
                let why = format!("{missing} ({} of {subject})", missing.direction);
                Self { key: Some(key.clone()), kind: FindingKind::Unsupported, ..Self::new(Some(document.line), why) }
            }));
        }
        findings
    }

    pub(crate) fn without_effect(document: &Document, why: &Refused) -> Self {
        Self { degrades: false, ..Self::new(Some(document.line), why.to_string()) }
    }

    /// The file has the same object twice.
    pub(crate) fn duplicate(document: &Document, key: &ObjectKey) -> Self {
        let why = "it stands in this file before, too; this one counts, as with `kubectl apply`: remove one".to_owned();
        Self { key: Some(key.clone()), ..Self::new(Some(document.line), why) }
    }

    /// Another file has the same object, and wins. A policy that loses to an applied one may be the stricter.
    pub(crate) fn overridden(key: &ObjectKey, file: &str, is_other_policy: bool) -> Self {
        if crate::is_applied(file) {
            let why =
                "the version of `causeway apply` counts, and this one does not: apply it, or remove it here".to_owned();
            let cause = Some("files have objects that were applied");
            return Self { key: Some(key.clone()), cause, degrades: is_other_policy, ..Self::new(None, why) };
        }
        let why =
            format!("{file} has it too and counts, for it comes later by name, as with `kubectl apply`: remove one");
        Self { key: Some(key.clone()), cause: Some("several files have one object"), ..Self::new(None, why) }
    }

    pub(crate) fn unreadable(unreadable: &Unreadable, held: usize) -> Self {
        Self { meanwhile: kept_objects(held), ..Self::new(Some(unreadable.line), unreadable.why.clone()) }
    }

    pub(crate) fn emptied(held: usize) -> Self {
        let why = "the file is empty: remove it if its objects shall go".to_owned();
        Self { meanwhile: kept_objects(held), ..Self::new(None, why) }
    }

    /// The file cannot be read.
    pub(crate) fn file(why: &str, held: usize) -> Self {
        Self { meanwhile: kept_objects(held), ..Self::new(None, why.to_owned()) }
    }

    /// Adds whether the last valid version of the object stays in force.
    pub(crate) fn hold(&mut self, held: &BTreeSet<ObjectKey>) {
        self.is_held = self.key.as_ref().is_some_and(|key| held.contains(key));
        if self.is_held {
            self.meanwhile = "; its last valid version stays in force".to_owned();
        }
    }

    pub(crate) fn why(&self) -> &str {
        &self.why
    }

    /// The row for the refused policy.
    pub(crate) fn refused_policy(&self, file: &Arc<str>) -> Option<RefusedPolicy> {
        let (key, meant) = (self.key.as_ref()?, self.policy.as_ref()?);
        let resource = RuleResource {
            namespace: Arc::clone(&key.namespace),
            name: Arc::clone(&key.name),
            kind: PolicyKind::from_name(key.kind)?,
            file: self.line.map(|_| Arc::clone(file)),
            line: self.line,
        };
        Some(RefusedPolicy {
            kind: key.kind.into(),
            resource,
            reason: self.why.as_str().into(),
            cause: self.cause().into(),
            subject: meant.subject.clone(),
            ingress: meant.ingress,
            egress: meant.egress,
            is_held: self.is_held,
        })
    }

    /// `FILE:LINE`, the name of the alarm.
    pub(crate) fn place(&self, file: &str) -> String {
        self.line.map_or_else(|| file.to_owned(), |line| format!("{file}:{line}"))
    }

    /// The alarm. Refused policies have none here: the agent reports them together with the pods that are unprotected.
    pub(crate) fn alarm(&self, file: &str) -> Alarm {
        let object = self.key.as_ref().map_or_else(String::new, |key| format!("{key}: "));
        let (name, message) = (format!("k8s/{}", self.place(file)), format!("{object}{}{}", self.why, self.meanwhile));
        let alarm = if self.degrades { Alarm::new(name, message) } else { Alarm::notice(name, message) };
        alarm.with_cause(self.cause())
    }

    fn cause(&self) -> String {
        if let Some(cause) = self.cause {
            return cause.to_owned();
        }
        let kind = self.key.as_ref().map_or_else(String::new, |key| format!("{}: ", key.kind));
        format!("{kind}{}", cause(&self.why))
    }
}

fn kept_objects(held: usize) -> String {
    match held {
        0 => String::new(),
        1 => "; its last valid object stays in force".to_owned(),
        held => format!("; its last {held} valid objects stay in force"),
    }
}
