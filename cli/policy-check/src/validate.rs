//! Tells of each object what agents would make of it.

use std::sync::Arc;

use k8s::{Document, Object, ObjectKey, Objects, ParseOptions, Policies, Remark, Verdict};
use model::Rule;
use serde::Serialize;

use crate::{File, fit};

/// The default of the agents' `--bpf-policy-map-max`.
pub const MAX_ROWS: u32 = 16_384;

/// An object, or a part of a file that is none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ObjectState {
    pub file: String,
    /// The line in which it begins.
    pub line: u32,
    pub kind: String,
    pub namespace: String,
    pub name: String,
    pub state: State,
    /// What is not in force, or why it is refused: each with the path of its field.
    pub missing: Vec<String>,
    /// What is in force, but probably not meant so.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    InForce,
    Partial,
    /// Invalid, or a policy that is too large to be enforced.
    Refused,
    /// Agents and operators do not read its kind.
    Ignored,
}

/// The valid objects of all files, which policies refer to and share a node with.
struct Together {
    objects: Objects,
    policies: Policies,
    max_rows: u32,
}

/// The state of every object for agents with the default size of policy maps, in the order of files and lines.
pub fn validate(files: &[File], options: &ParseOptions) -> Vec<ObjectState> {
    validate_for(files, options, MAX_ROWS)
}

/// Like [`validate`], for agents whose policy maps have `max_rows` entries.
pub fn validate_for(files: &[File], options: &ParseOptions, max_rows: u32) -> Vec<ObjectState> {
    let documents = files.iter().flat_map(|(_, reading)| reading).flat_map(|reading| &reading.documents);
    let parsed: Vec<_> = documents.map(|document| k8s::parse(document, options)).collect();
    let objects = valid(parsed.iter());
    let together = Together { policies: Policies::of(&objects, options), objects, max_rows };
    let (mut parsed, mut all) = (parsed.into_iter(), Vec::new());
    for (file, reading) in files {
        let first = all.len();
        let broken =
            |line, why: &str| ObjectState { missing: vec![why.to_owned()], ..ObjectState::refused(file, line) };
        match reading {
            Ok(reading) => {
                all.extend(
                    reading.documents.iter().zip(&mut parsed).map(|(one, parsed)| state(one, parsed, &together)),
                );
                all.extend(reading.unreadable.iter().map(|part| broken(part.line, &part.why)));
            }
            Err(why) => all.push(broken(1, why)),
        }
        all[first..].sort_by_key(|object| object.line);
    }
    all
}

/// The valid objects. Of two with the same name the later one counts.
pub(crate) fn valid<'a>(parsed: impl Iterator<Item = &'a (Option<ObjectKey>, Verdict)>) -> Objects {
    let object = |(key, verdict): &(Option<ObjectKey>, Verdict)| match verdict {
        Verdict::Taken(object, _) => Some((key.clone()?, Arc::new(Object::clone(object)))),
        _ => None,
    };
    parsed.filter_map(object).collect()
}

/// Notes on references that mean none of the objects. A misspelt name in a deny rule denies nothing.
pub(crate) fn dangling(rules: &[Arc<Rule>], objects: &Objects) -> impl Iterator<Item = String> {
    let note = |peer| format!("{peer} is not among these files: unless the cluster has it, it matches nothing");
    k8s::dangling_references(rules, objects).into_iter().map(note)
}

fn state(document: &Document, (key, verdict): (Option<ObjectKey>, Verdict), together: &Together) -> ObjectState {
    let (state, missing, remarks) = match verdict {
        Verdict::Taken(object, remarks) => {
            let texts =
                |keep: &dyn Fn(&&Remark) -> bool| remarks.iter().filter(keep).map(ToString::to_string).collect();
            let (missing, remarks): (Vec<_>, _) = match &*object {
                Object::Policy(rules) => {
                    let mut notes: Vec<_> = texts(&|_| true);
                    notes.extend(dangling(rules, &together.objects));
                    (rules.iter().flat_map(|rule| &rule.missing).map(ToString::to_string).collect(), notes)
                }
                _ => (texts(&|remark| !remark.degrades), texts(&|remark| remark.degrades)),
            };
            match key.as_ref().and_then(|key| together.too_large(key, &object)) {
                Some(why) => (State::Refused, vec![why], remarks),
                None => (if missing.is_empty() { State::InForce } else { State::Partial }, missing, remarks),
            }
        }
        Verdict::Refused(why) => (State::Refused, vec![document.describe(&why).1], Vec::new()),
        Verdict::WithoutEffect(why) => (State::Ignored, vec![why.to_string()], Vec::new()),
        Verdict::NotOurs => (State::Ignored, Vec::new(), Vec::new()),
    };
    let text =
        |pointer| document.value.pointer(pointer).and_then(|value| value.as_str()).unwrap_or_default().to_owned();
    ObjectState {
        kind: text("/kind"),
        namespace: key.map_or_else(|| text("/metadata/namespace"), |key| key.namespace.to_string()),
        name: text("/metadata/name"),
        state,
        missing,
        remarks,
        ..ObjectState::refused(&document.file, document.line)
    }
}

impl Together {
    /// Why agents would cut off the pods of a policy.
    fn too_large(&self, key: &ObjectKey, object: &Object) -> Option<String> {
        let counts = self.objects.get(key).is_some_and(|last| **last == *object);
        let Object::Policy(rules) = self.policies.get(key).filter(|_| counts).map_or(object, |it| it) else {
            return None;
        };
        if counts && self.policies.is_closed(key) {
            let Object::Policy(written) = object else { return None };
            let (rule, _) = rules.iter().zip(written).find(|(rule, written)| rule != written)?;
            return rule.missing.first().map(ToString::to_string);
        }
        let excess = fit::excess(rules, self.max_rows)?;
        let (what, remedy) = (excess.what(self.max_rows), excess.remedy());
        Some(format!("it {what}: agents would deny all traffic of the pods that it selects; {remedy}"))
    }
}

impl ObjectState {
    fn refused(file: &str, line: u32) -> Self {
        let (kind, namespace, name, missing, remarks) = Default::default();
        Self { file: file.to_owned(), line, kind, namespace, name, state: State::Refused, missing, remarks }
    }
}
