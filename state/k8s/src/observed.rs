//! Table `observed-objects`: objects as the API server has them, for a process that keeps them as they should be.

use std::sync::Arc;

use serde_json::Value;
use statedb::{Index, Row, Writer};
use tokio::sync::mpsc;

use crate::api_server::watch::{self, Update};
use crate::api_server::{Connection, WatchedKind};

/// An object of the API server.
#[derive(Debug, Clone, PartialEq)]
pub struct Observed {
    /// Its kind.
    pub kind: &'static str,
    /// `NAMESPACE/NAME`, or the name of an object without a namespace.
    pub name: Arc<str>,
    /// What it belongs to, for the index `subject`.
    pub subject: String,
    /// The object, or the part of it that is needed.
    pub object: Value,
}

/// Returns the subject of an object, and may remove parts of it. `None`: the object is of no interest.
pub type Select = fn(&'static str, &mut Value) -> Option<String>;

/// Follows the objects of some kinds, until the future is dropped. The table is initialised once all have been listed.
pub fn observe(
    connection: Connection,
    kinds: Vec<WatchedKind>,
    select: Select,
    table: Writer<Observed>,
) -> impl Future<Output = ()> + Send + 'static {
    // A kind may come twice, with different selectors.
    let mut unlisted: Vec<_> = kinds.iter().map(|kind| (kind.kind, table.announce(kind.kind))).collect();
    async move {
        let (sender, mut updates) = mpsc::channel(watch::WAITING);
        let watches = kinds.into_iter().map(|kind| watch::follow(connection.clone(), kind, sender.clone()));
        let watches = futures_util::future::join_all(watches.collect::<Vec<_>>());
        let write = async {
            while let Some(update) = updates.recv().await {
                match update {
                    Update::Changed { kind, name, mut object } => match select(kind, &mut object) {
                        Some(subject) => drop(table.upsert(Observed { kind, name, subject, object })),
                        None => drop(table.delete(&(kind, name))),
                    },
                    Update::Deleted { kind, name } => drop(table.delete(&(kind, name))),
                    Update::Listed(kind) => {
                        unlisted.extract_if(.., |(its, _)| *its == kind).take(1).for_each(|(_, source)| source.done())
                    }
                    Update::Trouble { message, .. } => message.iter().for_each(|message| tracing::warn!("{message}")),
                }
            }
        };
        tokio::select! {
            _ = watches => {}
            () = write => {}
        }
    }
}

impl Row for Observed {
    type Key = (&'static str, Arc<str>);
    const TABLE: &'static str = "observed-objects";
    const COLUMNS: &'static [&'static str] = &["KIND", "NAME", "SUBJECT"];
    const INDEXES: &'static [Index<Self>] =
        &[Index { name: "subject", keys: |row, add| add(row.subject.as_str().into()) }];

    fn key(&self) -> Self::Key {
        (self.kind, Arc::clone(&self.name))
    }

    fn cells(&self) -> Vec<String> {
        vec![self.kind.to_owned(), self.name.to_string(), self.subject.clone()]
    }
}
