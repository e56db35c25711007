//! Reads objects from a Kubernetes API server, and follows their changes.
//!
//! ```text
//!   a watch for each kind ──Update──> follow ──> sink ──> tables
//!                                        └─ findings ──> verdicts, in an operator
//! ```
//! The last known objects stay in force while the API server does not answer, by the `journal` also after a restart.
//! To `files`, each object is a file of its own: if a policy is changed so that it is invalid, its last
//! valid version stays in force.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::mpsc;

use crate::api_server::watch::{self, Update, WAITING};
use crate::api_server::{Connection, WatchedKind};
use crate::current::Tables;
use crate::document::Document;
use crate::files::Files;
use crate::journal::{Journal, Place};
use crate::sink::ObjectSink;
use crate::source::ObjectEvent;
use crate::write::verdicts::Verdicts;
use crate::{ObjectKey, ParseOptions, Reading};

/// How long a start waits for a silent API server before it takes the journal. Resolvers wait as long for the DNS proxy.
const PATIENCE: Duration = Duration::from_secs(5);

/// An API server, and what to read from it.
#[derive(Debug, Clone)]
pub struct ApiServer {
    /// How to reach it.
    pub connection: Connection,
    /// The kinds to read.
    pub kinds: Vec<WatchedKind>,
    /// The directory for copies of valid policies, which survive a restart. `None`: no copies.
    pub copies: Option<PathBuf>,
    /// With it, a journal of all objects is kept beside those copies.
    pub(crate) boot_id: Option<Arc<str>>,
    /// Whether all kinds have been listed.
    pub(crate) is_listed: tokio::sync::watch::Sender<bool>,
}

/// Carries the updates of all kinds to the tables.
struct Follower {
    sink: ObjectSink,
    verdicts: Option<Verdicts>,
    journal: Option<Journal>,
    unlisted: BTreeSet<&'static str>,
    unwritten: ObjectEvents,
}

/// Follows the objects until the future is dropped. `complete` is called once the tables have all kinds, from the API server
/// or from the journal.
pub(crate) async fn follow(
    tables: Tables,
    server: ApiServer,
    options: ParseOptions,
    complete: impl FnOnce() + Send + 'static,
) {
    let (sender, mut updates) = mpsc::channel(WAITING);
    let watches =
        server.kinds.iter().map(|kind| watch::follow(server.connection.clone(), kind.clone(), sender.clone()));
    let watches = futures_util::future::join_all(watches.collect::<Vec<_>>());
    let place = server.place_of_journal();
    let mut follower = Follower {
        verdicts: tables.verdicts.clone().map(Verdicts::new),
        sink: ObjectSink::new(server.copies.as_deref(), options.clone(), tables),
        journal: place.as_ref().map(Place::begin),
        unlisted: server.kinds.iter().map(|kind| kind.kind).collect(),
        unwritten: ObjectEvents::default(),
    };
    follower.sink.current.generate_nothing();
    let write = async {
        let mut complete = Some(complete);
        // The first lists are written together. After a restart, a Pod without its Namespace would change its
        // identity, and a Service without its EndpointSlices its backends.
        if let Some(place) = &place
            && !follower.list(&mut updates, Some(PATIENCE)).await
        {
            match follower.restore(place, options) {
                Ok(()) => complete.take().into_iter().for_each(|complete| complete()),
                Err(error) => {
                    tracing::warn!(%error, "cannot use the objects of the last run: waiting for the API server")
                }
            }
        }
        follower.list(&mut updates, None).await;
        follower.replace_files_of_last_run(place.as_ref());
        follower.write();
        complete.into_iter().for_each(|complete| complete());
        server.is_listed.send_replace(true);
        let mut batch = Vec::new();
        while updates.recv_many(&mut batch, WAITING).await > 0 {
            follower.handle(batch.drain(..));
            follower.write();
        }
    };
    tokio::select! {
        _ = watches => {}
        () = write => {}
    }
}

// === impl ApiServer ===

impl ApiServer {
    fn place_of_journal(&self) -> Option<Place> {
        Some(Place::new(self.copies.as_ref()?, self.boot_id.as_ref()?, &self.kinds))
    }
}

// === impl Follower ===

impl Follower {
    /// Takes updates until all kinds are listed. Returns false if the lists make no progress for as long as `patience`.
    async fn list(&mut self, updates: &mut mpsc::Receiver<Update>, patience: Option<Duration>) -> bool {
        let mut batch = Vec::new();
        let mut progressed_at = runtime::now();
        while !self.unlisted.is_empty() {
            tokio::select! {
                _ = updates.recv_many(&mut batch, WAITING) => {}
                () = runtime::sleep_until(patience.map(|patience| progressed_at + patience)) => return false,
            }
            let has_progressed = batch.iter().any(|update| match update {
                Update::Changed { kind, .. } | Update::Listed(kind) => self.unlisted.contains(kind),
                Update::Deleted { .. } | Update::Trouble { .. } => false,
            });
            self.handle(batch.drain(..));
            if has_progressed {
                progressed_at = runtime::now();
            }
        }
        true
    }

    fn handle(&mut self, updates: impl Iterator<Item = Update>) {
        let mut events = Vec::new();
        for update in updates {
            match update {
                Update::Changed { kind, name, object } => {
                    let name: Arc<str> = format!("{kind}/{name}").into();
                    if let Some(journal) = &mut self.journal {
                        journal.append(&name, Some(&object));
                    }
                    let reading = reading_of(object);
                    self.sink.read(&name, Ok(&reading), WatchedKind::is_policy(kind), &mut events);
                    if let Some(verdicts) = &mut self.verdicts {
                        let findings = self.sink.files.findings(&name);
                        verdicts.handle_change(runtime::wall(), &name, &reading.documents[0].value, &findings);
                    }
                }
                Update::Deleted { kind, name } => {
                    let name: Arc<str> = format!("{kind}/{name}").into();
                    if let Some(journal) = &mut self.journal {
                        journal.append(&name, None);
                    }
                    self.sink.remove(&name, &mut events);
                    self.verdicts.iter_mut().for_each(|verdicts| verdicts.handle_delete(&name));
                }
                Update::Listed(kind) => drop(self.unlisted.remove(kind)),
                Update::Trouble { kind, message } => self.sink.report.api_server(kind, message),
            }
        }
        self.journal.iter_mut().for_each(Journal::flush);
        self.unwritten.extend(events.into_iter());
    }

    fn write(&mut self) {
        self.sink.write(self.unwritten.take());
    }

    /// Writes the objects of the journal to the tables, all or none. Those that the first lists lack are deleted then.
    fn restore(&mut self, place: &Place, options: ParseOptions) -> io::Result<()> {
        let mut files = Files::new(options);
        let mut restored = ObjectEvents::default();
        for entry in place.read()? {
            let (name, object) = entry?;
            let name: Arc<str> = name.into();
            let last_valid = || self.sink.copies.as_ref().map(|copies| copies.load(&name)).unwrap_or_default();
            restored.extend(files.handle(&name, Ok(&reading_of(object)), last_valid).events.into_iter());
        }
        for key in restored.0.keys() {
            self.unwritten.0.entry(key.clone()).or_insert_with(|| ObjectEvent::Delete(key.clone()));
        }
        tracing::warn!(
            objects = restored.0.len(),
            "the API server does not answer: going on with the objects of the last run"
        );
        self.sink.write(restored.take());
        Ok(())
    }

    fn replace_files_of_last_run(&mut self, place: Option<&Place>) {
        if let Some(copies) = &self.sink.copies {
            copies.retain(self.sink.files.names().cloned());
        }
        if let Some((journal, place)) = self.journal.as_mut().zip(place) {
            journal.take_place(place);
        }
    }
}

fn reading_of(object: Value) -> Reading {
    Reading { documents: vec![Document::of_api(object)], ..Reading::default() }
}

/// The latest event of each object. It does not grow with time while one kind cannot be listed.
#[derive(Default)]
struct ObjectEvents(BTreeMap<ObjectKey, ObjectEvent>);

impl ObjectEvents {
    fn extend(&mut self, events: impl Iterator<Item = ObjectEvent>) {
        for event in events {
            if let ObjectEvent::Upsert(key, _) | ObjectEvent::Delete(key) = &event {
                self.0.insert(key.clone(), event);
            }
        }
    }

    fn take(&mut self) -> Vec<ObjectEvent> {
        std::mem::take(&mut self.0).into_values().collect()
    }
}
