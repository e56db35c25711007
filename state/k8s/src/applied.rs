//! Follows the objects that `causeway apply` keeps in the cluster's store.
//!
//! An object goes only when the store says that it was deleted. One that the store merely lacks stays in force with an alarm,
//! also after a restart: its copy is on disk before it takes effect. To `files`, each object is a file of its own.
//!
//! If the copy cannot be written, the next start waits for the store, and the kernel keeps the policies that it has.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value;
use statedb::{Change, Changes, Reader, Writer};
use tables::{Alarm, AppliedObject, AppliedValue, KeptObject};

use crate::api_server::WatchedKind;
use crate::applied_after::{is_deleted_by, preceding_delete, set_preceding_delete, take_preceding_delete};
use crate::applied_copy::{APPLIED_COPY, AppliedCopy, State};
use crate::excerpt::harmless;
use crate::kinds::is_namespaced;
use crate::last_valid::name_of;
use crate::sink::ObjectSink;
use crate::source::ObjectEvent;
use crate::{Document, Reading};

/// What stands in the place of a file's name, before the object's.
const FILE: &str = "applied:";
/// Objects that an alarm names.
const MAX_NAMED: usize = 3;
/// Between two attempts to save the copy.
const RETRY: Duration = Duration::from_secs(5);
/// How long a start waits for the store before it relies on the copy of an earlier release.
const PATIENCE: Duration = Duration::from_secs(10);

/// Where applied objects come from.
pub struct Applied {
    pub rows: Reader<AppliedObject>,
    /// Gets the objects that the store lacks, once that has been listed.
    pub kept: Writer<KeptObject>,
    /// The file for their copy, which `causeway apply` can read.
    pub copy: Option<PathBuf>,
    /// Whether objects count as complete only when the store has been listed.
    pub waits: bool,
}

pub(crate) struct AppliedFollower {
    rows: Reader<AppliedObject>,
    kept: Writer<KeptObject>,
    copy: Option<AppliedCopy>,
    wait: Wait,
    unsaved: Option<Unsaved>,
    changes: Changes<AppliedObject>,
    objects: BTreeMap<Arc<str>, Value>,
    /// Objects that the store has not shown, or no longer has.
    missing: BTreeSet<Arc<str>>,
    is_listed: bool,
}

/// How long objects count as incomplete while the store has not been listed.
#[derive(Clone, Copy, PartialEq)]
enum Wait {
    Over,
    Until(Instant),
    ForStore,
}

/// The copy lacks a change.
struct Unsaved {
    error: io::Error,
    retry_at: Instant,
}

/// Whether what stands as the name of an object's file means the store.
pub fn is_applied(file: &str) -> bool {
    file.starts_with(FILE)
}

/// The name of an object in the store: `Kind/namespace/name`, or `Kind/name`.
pub fn applied_name(object: &Value) -> String {
    name_of(object).into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/")
}

/// What the store gets of a valid object: with its namespace, without an API server's bookkeeping and a pod's environment.
pub fn applied_form(object: &Value) -> Value {
    let [kind, namespace, _] = name_of(object);
    let mut form = if kind == "Pod" { harmless(kind, object) } else { object.clone() };
    take_preceding_delete(&mut form);
    if let Some(metadata) = form["metadata"].as_object_mut() {
        metadata.retain(|field, _| !["managedFields", "resourceVersion", "generation"].contains(&field.as_str()));
        if let Some(annotations) = metadata.get_mut("annotations").and_then(Value::as_object_mut) {
            annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
        }
        if is_namespaced(kind) {
            metadata.insert("namespace".to_owned(), namespace.into());
        }
    }
    form
}

/// What to tell an administrator of an object that only a host has.
pub fn only_on_host(host: &str, name: &str) -> String {
    format!(
        "{host} has applied objects that the store lacks, such as {name}. Copy /var/lib/causeway/{APPLIED_COPY} from there to a \
         server and `causeway apply -f` it, or remove an object by `causeway delete --force KIND NAME`"
    )
}

// === impl AppliedFollower ===

impl AppliedFollower {
    /// Starts with the objects of the copy.
    pub(crate) fn restore(source: Applied, sink: &mut ObjectSink, events: &mut Vec<ObjectEvent>) -> Self {
        let copy = source.copy.map(AppliedCopy::open);
        let objects = copy.as_ref().map(AppliedCopy::read).unwrap_or_default();
        for (name, object) in &objects {
            read(sink, name, Ok(object), events);
        }
        let wait = match copy.as_ref().map(AppliedCopy::state) {
            _ if source.waits => Wait::ForStore,
            Some(State::Behind) => Wait::ForStore,
            Some(State::Unknown) => Wait::Until(runtime::now() + PATIENCE),
            Some(State::Current) | None => Wait::Over,
        };
        let missing = objects.keys().cloned().collect();
        let changes = source.rows.changes();
        let Applied { rows, kept, .. } = source;
        Self { rows, kept, copy, wait, unsaved: None, changes, objects, missing, is_listed: false }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.is_listed || self.wait == Wait::Over
    }

    pub(crate) async fn changed(&mut self) {
        let wait_ends = if let Wait::Until(end) = self.wait { Some(end) } else { None };
        tokio::select! {
            () = self.changes.wait() => {}
            () = tables::own_store_listed(&self.rows), if !self.is_listed => {}
            () = runtime::sleep_until(wait_ends) => self.wait = Wait::Over,
            () = runtime::sleep_until(self.unsaved.as_ref().map(|unsaved| unsaved.retry_at)) => {}
        }
    }

    /// Takes the store's changes.
    pub(crate) fn look(&mut self, sink: &mut ObjectSink, events: &mut Vec<ObjectEvent>) {
        let (changes, rows) = self.changes.drain_with_snapshot();
        self.is_listed = rows.is_initialised();
        let mut has_changed = false;
        for change in changes {
            let AppliedObject { name, value } = &**change.row();
            self.missing.remove(name);
            let is_lacking = |own: &&Value| match (&change, value) {
                (Change::Delete(_), _) => true,
                (_, AppliedValue::Deleted { unix_secs }) => !is_deleted_by(own, *unix_secs),
                (_, AppliedValue::Json(_)) => false,
            };
            if let Some(own) = self.objects.get(name).filter(is_lacking) {
                self.missing.insert(Arc::clone(name));
                read(sink, name, Ok(own), events);
                continue;
            }
            match (&change, value) {
                (Change::Delete(_), _) | (_, AppliedValue::Deleted { .. }) => {
                    has_changed |= self.objects.remove(name).is_some();
                    sink.remove(&format!("{FILE}{name}").into(), events);
                }
                (_, AppliedValue::Json(json)) => {
                    let object = decode(name, json);
                    read(sink, name, object.as_ref().map_err(String::as_str), events);
                    if let Ok(mut object) = object {
                        // A restore may bring back an earlier object of that name, and the next one its delete.
                        let own = self.objects.get(name).and_then(preceding_delete);
                        if let Some(own) = own.filter(|own| Some(*own) > preceding_delete(&object)) {
                            set_preceding_delete(&mut object, own);
                        }
                        has_changed |= self.objects.get(name) != Some(&object);
                        self.objects.insert(Arc::clone(name), object);
                    }
                }
            }
        }
        self.update_copy(has_changed);
        if self.is_listed {
            self.kept.write(|txn| {
                txn.retain(|kept| self.missing.contains(&kept.name));
                for name in &self.missing {
                    let preceding_delete = self.objects.get(name).and_then(preceding_delete);
                    txn.upsert(KeptObject { name: Arc::clone(name), preceding_delete });
                }
            });
        }
        sink.report.applied(self.missing_alarm().into_iter().chain(self.copy_alarm()));
    }

    fn update_copy(&mut self, has_changed: bool) {
        let Some(copy) = &mut self.copy else { return };
        let now = runtime::now();
        if has_changed || self.unsaved.as_ref().is_some_and(|unsaved| unsaved.retry_at <= now) {
            let failure = copy.save(self.objects.values().collect()).err();
            self.unsaved = failure.map(|error| Unsaved { error, retry_at: now + RETRY });
        }
        if self.is_listed && self.unsaved.is_none() {
            copy.confirm();
        }
    }

    /// Only a notice: all objects are in force, and a restart by a health check would mend nothing.
    fn copy_alarm(&self) -> Option<Alarm> {
        let file = self.copy.as_ref().filter(|copy| copy.state() == State::Behind)?.path().display();
        let message = match &self.unsaved {
            Some(Unsaved { error, .. }) => {
                format!("cannot write {file}: {error}. After a restart, new pods and changes would wait for the store")
            }
            None => {
                format!("{file} lacks changes, so new pods and changes wait for the store. Policies stay as they are")
            }
        };
        Some(Alarm::notice("k8s/applied-copy", message))
    }

    fn missing_alarm(&self) -> Option<Alarm> {
        if !self.is_listed || self.missing.is_empty() {
            return None;
        }
        let named = self.missing.iter().take(MAX_NAMED).map(|name| &**name).collect::<Vec<_>>().join(", ");
        let more = self.missing.len().saturating_sub(MAX_NAMED);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let file = self.copy.as_ref().map_or("FILE".into(), |copy| copy.path().display().to_string());
        let message = format!(
            "the store lacks {named}{more}: in force here, but no host can join. `causeway apply -f {file}` writes \
             this host's copy back, if it is run on a server; `causeway delete --force KIND NAME` removes an object"
        );
        Some(Alarm::new("k8s/applied", message))
    }
}

fn decode(name: &str, json: &[u8]) -> Result<Value, String> {
    let advice = "`causeway apply` the object again";
    let object = serde_json::from_slice(json).map_err(|error| format!("its value is not JSON ({error}): {advice}"))?;
    if applied_name(&object) == name { Ok(object) } else { Err(format!("its value is another object: {advice}")) }
}

fn read(sink: &mut ObjectSink, name: &str, object: Result<&Value, &str>, events: &mut Vec<ObjectEvent>) {
    let file: Arc<str> = format!("{FILE}{name}").into();
    let document = |object: &Value| {
        let mut object = object.clone();
        take_preceding_delete(&mut object);
        Document::kept(Arc::clone(&file), 1, object)
    };
    let reading = object.map(|object| Reading { documents: vec![document(object)], ..Reading::default() });
    let is_policy = name.split('/').next().is_some_and(WatchedKind::is_policy);
    sink.read(&file, reading.as_ref().map_err(|why| *why), is_policy, events);
}
