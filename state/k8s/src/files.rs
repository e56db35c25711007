//! Decides which objects are in force, given the content of all files.
//!
//! - The last valid version of a refused object stays in force. If a part of a file cannot be parsed, no object of the
//!   file is removed.
//! - If a file becomes empty, its objects stay in force. To remove them, delete the file or leave a comment in it.
//! - If two files have the same object, the last file by name wins, as with `kubectl apply` on the directory. An applied object
//!   wins over all files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Rule;

use crate::finding::Finding;
use crate::source::ObjectEvent;
use crate::{Document, Object, ObjectKey, ParseOptions, Reading, Verdict, is_applied, parse};

/// The files of a directory.
pub(crate) struct Files {
    options: ParseOptions,
    files: BTreeMap<Arc<str>, File>,
    /// The files that contain an object.
    holders: BTreeMap<ObjectKey, BTreeSet<Arc<str>>>,
}

#[derive(Default)]
struct File {
    objects: BTreeMap<ObjectKey, Arc<Object>>,
    findings: Vec<Finding>,
}

/// The result of reading a file.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Outcome {
    /// Changes in the order of the file.
    pub(crate) events: Vec<ObjectEvent>,
    /// Files whose findings may have changed.
    pub(crate) touched: BTreeSet<Arc<str>>,
    /// Objects that stay in force although the current file has no valid version.
    pub(crate) held: BTreeSet<ObjectKey>,
}

// === impl Files ===

impl Files {
    pub(crate) fn new(options: ParseOptions) -> Self {
        Self { options, files: BTreeMap::new(), holders: BTreeMap::new() }
    }

    /// Handles the new content of a file. `earlier` returns its last valid objects from before a restart, and is called
    /// only if they are needed.
    pub(crate) fn handle(
        &mut self,
        name: &Arc<str>,
        reading: Result<&Reading, &str>,
        earlier: impl FnOnce() -> Vec<Document>,
    ) -> Outcome {
        let before = self.files.remove(name);
        let mut file = File::default();
        let (mut order, mut refused) = (Vec::new(), BTreeSet::new());
        let mut is_partial = match reading {
            Ok(reading) => !reading.unreadable.is_empty(),
            Err(_) => true,
        };
        for document in reading.iter().flat_map(|reading| &reading.documents) {
            let (key, verdict) = parse(document, &self.options);
            match (key, verdict) {
                (Some(key), Verdict::Taken(object, remarks)) => {
                    file.findings.extend(remarks.iter().map(|remark| Finding::remark(document, &key, remark)));
                    file.findings.extend(Finding::unsupported(document, &key, &object));
                    // The tables keep their rows of an equal object, so a new copy would double its memory.
                    let equal = before.as_ref().and_then(|it| it.objects.get(&key)).filter(|old| ***old == *object);
                    if file.objects.insert(key.clone(), equal.cloned().unwrap_or_else(|| object.into())).is_some() {
                        file.findings.push(Finding::duplicate(document, &key));
                    }
                    order.push(key);
                }
                (Some(key), Verdict::Refused(why)) => {
                    file.findings.push(Finding::refused(document, Some(&key), &why));
                    refused.insert(key);
                }
                (None, Verdict::Refused(why)) => {
                    // It is unknown which object this was.
                    is_partial = true;
                    file.findings.push(Finding::refused(document, None, &why));
                }
                (_, Verdict::WithoutEffect(why)) => file.findings.push(Finding::without_effect(document, &why)),
                (_, Verdict::NotOurs) | (None, Verdict::Taken(..)) => {}
            }
        }
        // Of an object that stands twice, the last place counts.
        let last: BTreeMap<_, _> = order.iter().cloned().zip(0..).collect();
        order = order.into_iter().zip(0..).filter(|(key, at)| last[key] == *at).map(|(key, _)| key).collect();
        refused.retain(|key| !file.objects.contains_key(key));
        let is_emptied = reading.is_ok_and(|reading| reading.documents.is_empty() && reading.is_blank);
        let (mut known, mut held) = (before.map_or_else(BTreeMap::new, |before| before.objects), BTreeSet::new());
        if is_partial || is_emptied || !refused.is_empty() {
            if known.is_empty() {
                known = self.valid(earlier());
            }
            for (key, object) in &known {
                if !file.objects.contains_key(key) && (is_partial || is_emptied || refused.contains(key)) {
                    file.objects.insert(key.clone(), Arc::clone(object));
                    held.insert(key.clone());
                }
            }
        }
        order.extend(held.iter().cloned());
        for finding in &mut file.findings {
            finding.hold(&held);
        }
        match reading {
            Ok(reading) => {
                file.findings.extend(reading.unreadable.iter().map(|why| Finding::unreadable(why, held.len())));
                if is_emptied && !held.is_empty() {
                    file.findings.push(Finding::emptied(held.len()));
                }
            }
            Err(why) => file.findings.push(Finding::file(why, held.len())),
        }
        let gone = known.into_keys().filter(|key| !file.objects.contains_key(key));
        let gone: Vec<ObjectKey> = gone.collect();
        self.files.insert(Arc::clone(name), file);
        let outcome = self.update_holders(name, order, gone);
        Outcome { held, ..outcome }
    }

    /// Removes a deleted file with its objects.
    pub(crate) fn remove(&mut self, name: &Arc<str>) -> Outcome {
        let gone = self.files.remove(name).map(|file| file.objects.into_keys().collect()).unwrap_or_default();
        self.update_holders(name, Vec::new(), gone)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.files.keys()
    }

    /// The valid objects of a file, also those that another file overrides.
    pub(crate) fn taken(&self, name: &Arc<str>) -> BTreeSet<ObjectKey> {
        self.files.get(name).map(|file| file.objects.keys().cloned().collect()).unwrap_or_default()
    }

    /// The findings for a file.
    pub(crate) fn findings(&self, name: &Arc<str>) -> Vec<Finding> {
        let Some(file) = self.files.get(name) else { return Vec::new() };
        let elsewhere = |key: &ObjectKey| {
            let other = self.file_in_force(key).filter(|other| *other != name)?;
            let winner = self.files.get(other)?.objects.get(key)?;
            Some(Finding::overridden(key, other, are_different_policies(&file.objects[key], winner)))
        };
        file.findings.iter().cloned().chain(file.objects.keys().filter_map(elsewhere)).collect()
    }

    fn valid(&self, documents: Vec<Document>) -> BTreeMap<ObjectKey, Arc<Object>> {
        let object = |document: Document| match parse(&document, &self.options) {
            (Some(key), Verdict::Taken(object, _)) => Some((key, Arc::new(*object))),
            _ => None,
        };
        documents.into_iter().filter_map(object).collect()
    }

    /// Updates the objects of a file, and returns the change for each.
    fn update_holders(&mut self, name: &Arc<str>, has: Vec<ObjectKey>, gone: Vec<ObjectKey>) -> Outcome {
        let mut outcome = Outcome { touched: [Arc::clone(name)].into(), ..Outcome::default() };
        for key in &has {
            self.holders.entry(key.clone()).or_default().insert(Arc::clone(name));
        }
        for key in &gone {
            if let Some(holders) = self.holders.get_mut(key) {
                holders.remove(name);
                if holders.is_empty() {
                    self.holders.remove(key);
                } else {
                    outcome.touched.extend(holders.iter().cloned());
                }
            }
        }
        for key in gone.into_iter().chain(has) {
            let holders = self.holders.get(&key).filter(|holders| holders.len() > 1);
            outcome.touched.extend(holders.into_iter().flatten().cloned());
            let object = self.file_in_force(&key).and_then(|file| self.files.get(file)?.objects.get(&key));
            outcome.events.push(match object {
                Some(object) => ObjectEvent::Upsert(key, Arc::clone(object)),
                None => ObjectEvent::Delete(key),
            });
        }
        outcome
    }

    /// The file whose version of an object is in force.
    fn file_in_force(&self, key: &ObjectKey) -> Option<&Arc<str>> {
        // Compares by path components, so that the files of a directory stay together.
        self.holders
            .get(key)?
            .iter()
            .max_by(|a, b| is_applied(a).cmp(&is_applied(b)).then_with(|| a.split('/').cmp(b.split('/'))))
    }
}

/// Where a rule stands makes no difference.
fn are_different_policies(one: &Object, other: &Object) -> bool {
    let (Object::Policy(one), Object::Policy(other)) = (one, other) else { return false };
    let is_same = |(one, other): (&Arc<Rule>, &Arc<Rule>)| {
        Rule { resource: other.resource.clone(), ..Rule::clone(one) } == **other
    };
    one.len() != other.len() || !one.iter().zip(other).all(is_same)
}

#[cfg(test)]
mod tests;
