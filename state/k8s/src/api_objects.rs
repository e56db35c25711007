//! Reads objects from a Kubernetes API server, and follows their changes.
//!
//! ```text
//!   a watch for each kind ──Update──> follow ──> sink ──> tables
//!                                        └─ findings ──> verdicts, in an operator
//! ```
//! The last known objects stay in force while the API server does not answer. To `files`, each object is a file of its
//! own: if a policy is changed so that it is invalid, its last valid version stays in force.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use tokio::sync::mpsc;

use crate::api_server::watch::{self, Update, WAITING};
use crate::api_server::{Connection, WatchedKind};
use crate::current::Tables;
use crate::document::Document;
use crate::sink::ObjectSink;
use crate::source::ObjectEvent;
use crate::write::verdicts::Verdicts;
use crate::{ObjectKey, ParseOptions, Reading};

/// An API server, and what to read from it.
#[derive(Debug, Clone)]
pub struct ApiServer {
    /// How to reach it.
    pub connection: Connection,
    /// The kinds to read.
    pub kinds: Vec<WatchedKind>,
    /// The directory for copies of valid policies, which survive a restart. `None`: no copies.
    pub copies: Option<PathBuf>,
}

/// Follows the objects until the future is dropped. `complete` is called once all kinds have been listed.
pub(crate) async fn follow(
    tables: Tables,
    server: ApiServer,
    options: ParseOptions,
    complete: impl FnOnce() + Send + 'static,
) {
    let (sender, mut updates) = mpsc::channel(WAITING);
    let mut unlisted: BTreeSet<&'static str> = server.kinds.iter().map(|kind| kind.kind).collect();
    let watches =
        server.kinds.iter().map(|kind| watch::follow(server.connection.clone(), kind.clone(), sender.clone()));
    let watches = futures_util::future::join_all(watches.collect::<Vec<_>>());
    let mut verdicts = tables.verdicts.clone().map(Verdicts::new);
    let mut sink = ObjectSink::new(server.copies.as_deref(), options, tables);
    sink.current.generate_nothing();
    let mut complete = Some(complete);
    let write = async {
        let (mut batch, mut events, mut unwritten) = (Vec::new(), Vec::new(), ObjectEvents::default());
        while updates.recv_many(&mut batch, WAITING).await > 0 {
            for update in batch.drain(..) {
                match update {
                    Update::Changed { kind, name, object } => {
                        let name: Arc<str> = format!("{kind}/{name}").into();
                        let reading = Reading { documents: vec![Document::of_api(object)], ..Reading::default() };
                        sink.read(&name, Ok(&reading), WatchedKind::is_policy(kind), &mut events);
                        if let Some(verdicts) = &mut verdicts {
                            let findings = sink.files.findings(&name);
                            verdicts.handle_change(runtime::wall(), &name, &reading.documents[0].value, &findings);
                        }
                    }
                    Update::Deleted { kind, name } => {
                        let name: Arc<str> = format!("{kind}/{name}").into();
                        sink.remove(&name, &mut events);
                        verdicts.iter_mut().for_each(|verdicts| verdicts.handle_delete(&name));
                    }
                    Update::Listed(kind) => drop(unlisted.remove(kind)),
                    Update::Trouble { kind, message } => sink.report.api_server(kind, message),
                }
            }
            unwritten.extend(events.drain(..));
            // The first lists are written together. After a restart, a Pod without its Namespace would change its
            // identity, and a Service without its EndpointSlices its backends.
            if !unlisted.is_empty() {
                continue;
            }
            sink.write(unwritten.take());
            if let Some(complete) = complete.take() {
                sink.copies.iter().for_each(|copies| copies.retain(sink.files.names().cloned()));
                complete();
            }
        }
    };
    tokio::select! {
        _ = watches => {}
        () = write => {}
    }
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
