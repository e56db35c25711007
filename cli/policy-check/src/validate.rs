//! Tells of each object what agents would make of it.

use k8s::{Document, Object, ParseOptions, Remark, Verdict};
use serde::Serialize;

use crate::File;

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
    Refused,
    /// Agents and operators do not read its kind.
    Ignored,
}

/// The state of every object, in the order of files and lines.
pub fn validate(files: &[File], options: &ParseOptions) -> Vec<ObjectState> {
    let mut all = Vec::new();
    for (file, reading) in files {
        let first = all.len();
        let broken =
            |line, why: &str| ObjectState { missing: vec![why.to_owned()], ..ObjectState::refused(file, line) };
        match reading {
            Ok(reading) => {
                all.extend(reading.documents.iter().map(|document| state(document, options)));
                all.extend(reading.unreadable.iter().map(|part| broken(part.line, &part.why)));
            }
            Err(why) => all.push(broken(1, why)),
        }
        all[first..].sort_by_key(|object| object.line);
    }
    all
}

fn state(document: &Document, options: &ParseOptions) -> ObjectState {
    let (key, verdict) = k8s::parse(document, options);
    let (state, missing, remarks) = match verdict {
        Verdict::Taken(object, remarks) => {
            let texts =
                |keep: &dyn Fn(&&Remark) -> bool| remarks.iter().filter(keep).map(ToString::to_string).collect();
            let (missing, remarks): (Vec<_>, _) = match &*object {
                Object::Policy(rules) => {
                    (rules.iter().flat_map(|rule| &rule.missing).map(ToString::to_string).collect(), texts(&|_| true))
                }
                _ => (texts(&|remark| !remark.degrades), texts(&|remark| remark.degrades)),
            };
            (if missing.is_empty() { State::InForce } else { State::Partial }, missing, remarks)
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

impl ObjectState {
    fn refused(file: &str, line: u32) -> Self {
        let (kind, namespace, name, missing, remarks) = Default::default();
        Self { file: file.to_owned(), line, kind, namespace, name, state: State::Refused, missing, remarks }
    }
}
