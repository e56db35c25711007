//! Runs the PolicyTests of some files against all other objects in them.

use std::collections::BTreeMap;

use k8s::{Document, ParseOptions, Refused, Verdict};
use model::{Direction, RuleResource};
use policy::explain::{Explanation, Reason};
use serde::Serialize;

use crate::policy_test::{self, PolicyTest};
use crate::validate;
use crate::world::CLUSTER;
use crate::{File, Judgement, World};

/// The annotation of an object that must be refused.
const EXPECT: &str = "causeway.io/expect";

#[derive(Debug, Default, Serialize)]
pub struct Report {
    pub flows: Vec<FlowResult>,
    /// What is wrong with the files, each with its place.
    pub errors: Vec<String>,
    /// Where agents would not do what the verdicts say, and probable mistakes.
    pub notes: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct FlowResult {
    pub test: String,
    /// File and line of the flow if it has failed, and otherwise of its test.
    pub place: String,
    pub flow: String,
    /// `allowed` or `denied`.
    pub verdict: &'static str,
    pub expected: &'static str,
    /// The rules that decide.
    pub reason: String,
    /// Rules that nearly allow it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub near: Vec<String>,
}

pub fn run_tests(files: &[File]) -> Report {
    let mut report = Report::default();
    let (tests, objects) = report.read(files);
    if tests.is_empty() {
        report.errors.push("the files have no document of the kind PolicyTest, so nothing was tested".to_owned());
    }
    for document in tests {
        match policy_test::parse(document) {
            Ok(test) => report.run(document, &test, &objects),
            Err(why) => report.refuse(document, &why),
        }
    }
    report
}

/// Names the objects that a later, different one replaces. Files that were each written to be tested alone have them.
fn replaced<'a>(objects: &[&'a Document]) -> Vec<String> {
    let mut seen: BTreeMap<_, &Document> = BTreeMap::new();
    let note = |document: &&'a Document| {
        let document = *document;
        let (metadata, kind) = (&document.value["metadata"], document.value["kind"].as_str()?);
        let name = metadata["name"].as_str()?;
        let key = (kind, metadata["namespace"].as_str(), name, metadata["annotations"][CLUSTER].as_str());
        let earlier = seen.insert(key, document).filter(|earlier| earlier.value != document.value)?;
        Some(format!(
            "{}:{}: {kind} {name} replaces that of {}:{}",
            document.file, document.line, earlier.file, earlier.line
        ))
    };
    objects.iter().filter_map(note).collect()
}

/// Names the groups and Services that policies refer to, and that the files do not have.
fn dangling(documents: &[&Document]) -> Vec<String> {
    let options = ParseOptions::new(model::ClusterName::DEFAULT);
    let parsed: Vec<_> = documents.iter().map(|document| k8s::parse(document, &options)).collect();
    let (objects, mut notes) = (validate::valid(parsed.iter()), Vec::new());
    for (Document { file, line, .. }, parsed) in documents.iter().zip(&parsed) {
        if let (Some(key), Verdict::Taken(object, _)) = parsed
            && let k8s::Object::Policy(rules) = &**object
        {
            notes.extend(validate::dangling(rules, &objects).map(|note| format!("{file}:{line}: {key}: {note}")));
        }
    }
    notes
}

// === impl Report ===

impl Report {
    pub fn has_passed(&self) -> bool {
        self.errors.is_empty() && self.flows.iter().all(|flow| flow.verdict == flow.expected)
    }

    /// The tests in some files, and the other objects that count. Notes what is wrong with them.
    pub(crate) fn read<'a>(&mut self, files: &'a [File]) -> (Vec<&'a Document>, Vec<&'a Document>) {
        let mut documents = Vec::new();
        for (file, reading) in files {
            match reading {
                Ok(reading) => {
                    documents.extend(&reading.documents);
                    self.errors
                        .extend(reading.unreadable.iter().map(|part| format!("{file}:{}: {}", part.line, part.why)));
                }
                Err(why) => self.errors.push(format!("{file}: {why}")),
            }
        }
        let (tests, mut objects): (Vec<&Document>, _) =
            documents.into_iter().partition(|one| policy_test::is_test(one));
        objects.retain(|document| self.check(document));
        self.notes.extend(replaced(&objects));
        self.notes.extend(dangling(&objects));
        (tests, objects)
    }

    /// Notes what is wrong with an object. Returns whether it counts.
    fn check(&mut self, document: &Document) -> bool {
        let expected = &document.value["metadata"]["annotations"][EXPECT];
        let (key, verdict) = k8s::parse(document, &ParseOptions::new(model::ClusterName::DEFAULT));
        let title =
            format!("{}:{}: {}", document.file, document.line, key.map(|key| key.to_string()).unwrap_or_default());
        match (verdict, expected.is_null()) {
            (_, false) if expected != "refused" => {
                self.errors.push(format!("{title}: {EXPECT} can only be \"refused\""))
            }
            (Verdict::Refused(_), false) => {}
            (_, false) => self.errors.push(format!("{title} must be refused, but is not")),
            (Verdict::Refused(why), true) => self.refuse(document, &why),
            (Verdict::Taken(object, remarks), true) => {
                if let k8s::Object::Policy(rules) = &*object {
                    let missing = rules.iter().flat_map(|rule| &rule.missing);
                    self.notes.extend(missing.map(|missing| format!("{title}: in agents, {missing}")));
                }
                self.notes.extend(remarks.iter().filter(|one| one.degrades).map(|remark| format!("{title}: {remark}")));
                return true;
            }
            (Verdict::WithoutEffect(_) | Verdict::NotOurs, true) => return true,
        }
        false
    }

    fn refuse(&mut self, document: &Document, why: &Refused) {
        let (line, why) = document.describe(why);
        let text = |pointer| document.value.pointer(pointer).and_then(|value| value.as_str()).unwrap_or("?");
        self.errors.push(format!("{}:{line}: {} {}: {why}", document.file, text("/kind"), text("/metadata/name")));
    }

    fn run(&mut self, document: &Document, test: &PolicyTest, objects: &[&Document]) {
        let mut world = match World::new(objects.iter().copied(), test.settings.clone()) {
            Ok(world) => world,
            Err(why) => return self.errors.push(why),
        };
        let word = |is_allowed| if is_allowed { "allowed" } else { "denied" };
        for case in &test.cases {
            let place = |has_failed: bool| {
                format!("{}:{}", document.file, if has_failed { document.line_of(&case.path) } else { document.line })
            };
            match world.judge(&case.flow) {
                Ok(judgement) => self.flows.push(FlowResult {
                    test: test.name.clone(),
                    place: place(judgement.is_allowed() != case.is_allowed),
                    flow: case.flow.to_string(),
                    verdict: word(judgement.is_allowed()),
                    expected: word(case.is_allowed),
                    reason: reason(&judgement),
                    near: sides(&judgement)
                        .flat_map(|(_, side)| &side.near)
                        .map(|near| format!("{} {}", near.rule, near.why))
                        .collect(),
                }),
                Err(why) => self.errors.push(format!("{}: {}: {why}", place(true), case.path)),
            }
        }
    }
}

/// The sides that decide: those that deny, or else all.
fn sides(judgement: &Judgement) -> impl Iterator<Item = (Direction, &Explanation)> {
    let sides = [(Direction::Egress, &judgement.egress), (Direction::Ingress, &judgement.ingress)].into_iter();
    sides
        .filter_map(|(direction, side)| Some((direction, side.as_ref()?)))
        .filter(|(_, side)| side.allowed == judgement.is_allowed())
}

pub(crate) fn reason(judgement: &Judgement) -> String {
    let list = |rules: &[RuleResource]| rules.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let text = |(direction, side): (Direction, &Explanation)| match side.reason {
        Reason::Rule => format!("{direction}: allowed by {}", list(&side.decided_by)),
        Reason::DenyRule => format!("{direction}: denied by {}", list(&side.decided_by)),
        Reason::Authentication => {
            format!("{direction}: {} requires authentication, which cannot succeed", list(&side.decided_by))
        }
        Reason::Request => format!("{direction}: no rule of {} matches the request", list(&side.decided_by)),
        Reason::DefaultDeny => format!("{direction}: default deny of {}", list(&side.enforced_by)),
        Reason::Always | Reason::Init => format!("{direction}: default deny"),
        Reason::LocalHost => format!("{direction}: a node reaches its own pods"),
        Reason::NoDefaultDeny => format!("{direction}: no default deny"),
        Reason::NotEnforced | Reason::Disabled => format!("{direction}: no policy"),
    };
    let texts: Vec<String> = sides(judgement).map(text).collect();
    if texts.is_empty() { "policy applies to neither end".to_owned() } else { texts.join("; ") }
}
