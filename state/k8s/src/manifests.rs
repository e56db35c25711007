//! Follows a directory of manifests.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use runtime::{Changed, DirectoryWatch};

use crate::applied::{Applied, AppliedFollower, is_applied};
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

/// Follows a directory and the applied objects until the future is dropped. `complete` is called once all objects have been read.
pub(crate) async fn follow(
    tables: Tables,
    manifests: Manifests,
    applied: Option<Applied>,
    options: ParseOptions,
    complete: impl FnOnce() + Send + 'static,
) {
    let mut complete = Some(complete);
    let Manifests { directory, copies } = manifests;
    let mut watch = directory.as_deref().map(DirectoryWatch::tree);
    let copies = copies.filter(|_| directory.is_some() || applied.is_some());
    let mut follower = Follower::new(directory.unwrap_or_default(), copies.as_deref(), options, tables);
    let mut events = Vec::new();
    let mut applied = applied.map(|applied| AppliedFollower::restore(applied, &mut follower.sink, &mut events));
    let mut changed = Changed::Anything;
    loop {
        if let Some(watch) = &mut watch {
            watch.begin();
            if !follower.read_changed(&changed, &mut events) {
                watch.is_gone();
            }
        }
        let has_files = follower.is_complete || watch.is_none();
        // This wait gathers the changes of files, so a change in the store must not cancel it.
        let mut files = std::pin::pin!(or_never(watch.as_mut().map(DirectoryWatch::changed)));
        changed = loop {
            if let Some(applied) = &mut applied {
                applied.look(&mut follower.sink, &mut events);
            }
            // Both in one write: after a restart, a Pod without its Namespace would change its identity.
            follower.sink.write(std::mem::take(&mut events));
            let is_complete = has_files && applied.as_ref().is_none_or(AppliedFollower::is_complete);
            if let Some(complete) = complete.take_if(|_| is_complete) {
                complete();
            }
            tokio::select! {
                changed = &mut files => break changed,
                () = or_never(applied.as_mut().map(AppliedFollower::changed)) => {}
            }
        };
    }
}

async fn or_never<T>(future: Option<impl Future<Output = T>>) -> T {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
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
        let mut events = Vec::new();
        let is_readable = self.read_changed(changed, &mut events);
        self.sink.write(events);
        is_readable
    }

    fn read_changed(&mut self, changed: &Changed, events: &mut Vec<ObjectEvent>) -> bool {
        let named = match changed {
            Changed::Files(paths) if self.is_complete => {
                paths.iter().map(|path| directory::name(&self.root, path)).collect::<Option<BTreeSet<_>>>()
            }
            _ => None,
        };
        if let Some(named) = named {
            for name in named {
                self.read(&name, events);
            }
        } else {
            match directory::list(&self.root) {
                Ok(listing) => self.compare(listing, events),
                Err(error) => {
                    self.sink.report.directory(&self.root, Some(&error));
                    return false;
                }
            }
        }
        true
    }

    /// Reads the new, changed and deleted files of a listing.
    fn compare(&mut self, listing: directory::Listing, events: &mut Vec<ObjectEvent>) {
        self.sink.report.directory(&self.root, None);
        self.sink.report.closed(&listing.closed);
        let is_hidden = |name: &str| listing.closed.keys().any(|folder| name.starts_with(&format!("{folder}/")));
        let ours = self.sink.files.names().filter(|name| !is_applied(name));
        let gone = ours.filter(|name| !listing.files.contains_key(*name) && !is_hidden(name));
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
