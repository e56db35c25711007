//! Follows a directory of manifests.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use runtime::{Changed, DirectoryWatch};

use crate::current::Tables;
use crate::directory::{self, Stamp};
use crate::sink::ObjectSink;
use crate::source::ObjectEvent;
use crate::{ParseOptions, document};

/// The location of the manifests.
#[derive(Debug, Clone, Default)]
pub struct Manifests {
    /// The directory; `None`: there are never any objects.
    pub directory: Option<PathBuf>,
    /// The directory for copies of valid objects, which survive a restart. `None`: no copies.
    pub copies: Option<PathBuf>,
}

/// Follows a directory until the future is dropped. `complete` is called once all objects have been read.
pub(crate) async fn follow(
    tables: Tables,
    manifests: Manifests,
    options: ParseOptions,
    complete: impl FnOnce() + Send + 'static,
) {
    let mut complete = Some(complete);
    let Some(directory) = manifests.directory else {
        if let Some(complete) = complete.take() {
            complete();
        }
        return std::future::pending().await;
    };
    let mut watch = DirectoryWatch::tree(&directory);
    let mut follower = Follower::new(directory, manifests.copies.as_deref(), options, tables);
    let mut changed = Changed::Anything;
    loop {
        watch.begin();
        if !follower.look(&changed) {
            watch.is_gone();
        }
        if follower.is_complete
            && let Some(complete) = complete.take()
        {
            complete();
        }
        changed = watch.changed().await;
    }
}

/// Reads a directory, and writes its objects to the tables.
pub struct Follower {
    root: PathBuf,
    sink: ObjectSink,
    stamps: BTreeMap<Arc<str>, Stamp>,
    /// Files without the extension of a manifest, and whether they contain objects.
    others: BTreeMap<Arc<str>, (Stamp, bool)>,
    is_complete: bool,
}

// === impl Follower ===

impl Follower {
    /// Creates a follower, without reading the directory.
    pub fn new(root: PathBuf, copies: Option<&Path>, options: ParseOptions, tables: Tables) -> Self {
        let sink = ObjectSink::new(copies, options, tables);
        Self { root, sink, stamps: BTreeMap::new(), others: BTreeMap::new(), is_complete: false }
    }

    /// Reads the files that may have changed. Returns `false` if the directory cannot be read; then nothing changes.
    pub fn look(&mut self, changed: &Changed) -> bool {
        let named = match changed {
            Changed::Files(paths) if self.is_complete => {
                paths.iter().map(|path| directory::name(&self.root, path)).collect::<Option<BTreeSet<_>>>()
            }
            _ => None,
        };
        let mut events = Vec::new();
        if let Some(named) = named {
            for name in named {
                self.read(&name, &mut events);
            }
        } else {
            match directory::list(&self.root) {
                Ok(listing) => self.compare(listing, &mut events),
                Err(error) => {
                    self.sink.report.directory(&self.root, Some(&error));
                    return false;
                }
            }
        }
        self.sink.write(events);
        true
    }

    /// Reads the new, changed and deleted files of a listing.
    fn compare(&mut self, listing: directory::Listing, events: &mut Vec<ObjectEvent>) {
        self.sink.report.directory(&self.root, None);
        self.sink.report.closed(&listing.closed);
        let is_hidden = |name: &str| listing.closed.keys().any(|folder| name.starts_with(&format!("{folder}/")));
        let gone = self.sink.files.names().filter(|name| !listing.files.contains_key(*name) && !is_hidden(name));
        for name in gone.cloned().collect::<Vec<_>>() {
            self.read(&name, events);
        }
        for (name, stamp) in &listing.files {
            if self.stamps.get(name) != Some(stamp) {
                self.read(name, events);
            }
        }
        let root = &self.root;
        self.others = listing
            .others
            .into_iter()
            .map(|(name, stamp)| match self.others.get(&name) {
                Some(known) if known.0 == stamp => (name, *known),
                _ => {
                    let holds = directory::holds_objects(&root.join(&*name));
                    (name, (stamp, holds))
                }
            })
            .collect();
        self.sink.report.left_out(self.others.iter().filter(|(_, (_, holds))| *holds).map(|(name, _)| &**name));
        if !self.is_complete {
            self.is_complete = true;
            if let Some(copies) = self.sink.copies.as_ref().filter(|_| listing.closed.is_empty()) {
                copies.retain(self.sink.files.names().cloned());
            }
            events.push(ObjectEvent::Synced);
        }
    }

    /// Reads a file, or handles its deletion.
    fn read(&mut self, name: &Arc<str>, events: &mut Vec<ObjectEvent>) {
        let path = self.root.join(&**name);
        let metadata = match std::fs::metadata(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            metadata => Some(metadata),
        };
        let Some(metadata) = metadata else {
            self.stamps.remove(name);
            return self.sink.remove(name, events);
        };
        // The metadata is read before the text: if the file is written in between, it is read again.
        let now = runtime::wall().duration_since(std::time::UNIX_EPOCH).unwrap_or_default().as_secs();
        let now = i64::try_from(now).unwrap_or(i64::MAX);
        match metadata.map(|metadata| Stamp::new(&metadata)).ok().filter(|stamp| !stamp.is_fresh(now)) {
            Some(stamp) => drop(self.stamps.insert(Arc::clone(name), stamp)),
            None => drop(self.stamps.remove(name)),
        }
        let reading = directory::read(&path).map(|text| document::read(name, &text));
        self.sink.read(name, reading.as_ref().map_err(String::as_str), true, events);
    }
}

#[cfg(test)]
mod tests;
