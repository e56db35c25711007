//! Watches a directory: tells when to read it again, after file events and also periodically.

use std::collections::BTreeSet;
use std::mem;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use notify::event::{CreateKind, EventKind, RemoveKind};
use notify::{Event, RecommendedWatcher, RecursiveMode, Watcher};
use parking_lot::Mutex;
use tokio::sync::mpsc;

/// Delay after the first file event, so that a burst (an editor writes, renames and touches) causes one read.
const SETTLE: Duration = Duration::from_millis(20);

/// Interval at which the directory is read even without events: network file systems send none.
const REREAD: Duration = Duration::from_secs(10);

/// With more changed files than this, reading the whole directory is as cheap as reading each one.
const MAX_NAMED: usize = 1000;

/// Which files may have changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Changed {
    /// Only these paths.
    Files(BTreeSet<PathBuf>),
    /// Any file in the directory.
    Anything,
}

/// A watched directory. Call [`DirectoryWatch::begin`] before each read.
pub struct DirectoryWatch {
    path: PathBuf,
    mode: RecursiveMode,
    /// `None` where the system has no file events.
    watcher: Option<RecommendedWatcher>,
    watching: bool,
    events: mpsc::Receiver<()>,
    changed: Arc<Mutex<Changed>>,
}

// === impl DirectoryWatch ===

impl DirectoryWatch {
    /// Watches the files directly in a directory, which need not exist yet.
    pub fn new(path: &Path) -> Self {
        Self::with_mode(path, RecursiveMode::NonRecursive)
    }

    /// Watches a directory and everything below it.
    pub fn tree(path: &Path) -> Self {
        Self::with_mode(path, RecursiveMode::Recursive)
    }

    fn with_mode(path: &Path, mode: RecursiveMode) -> Self {
        let (tell, events) = mpsc::channel(1);
        let changed = Arc::new(Mutex::new(Changed::default()));
        let seen = Arc::clone(&changed);
        let watcher = notify::recommended_watcher(move |event: notify::Result<Event>| {
            // Ignore access events: our own reads cause them, so reacting to them would never end. A full channel is
            // fine, because one pending event already means "read again".
            if let Ok(event) = event.as_ref()
                && !event.kind.is_access()
            {
                seen.lock().note(event);
                tell.try_send(()).ok();
            }
        });
        let watcher = watcher
            .inspect_err(|error| {
                tracing::warn!(
                    %error,
                    "cannot watch the directory for changes: reading it at intervals instead"
                )
            })
            .ok();
        Self { path: path.to_owned(), mode, watcher, watching: false, events, changed }
    }

    /// Starts to watch if necessary. Changes made after this call cause an event.
    pub fn begin(&mut self) {
        if let Some(watcher) = self.watcher.as_mut().filter(|_| !self.watching) {
            self.watching = watcher.watch(&self.path, self.mode).is_ok();
        }
    }

    /// Call this when the directory could not be read. If it appears again, it is a new directory and needs a new
    /// watch.
    pub fn is_gone(&mut self) {
        self.watching = false;
    }

    /// Waits until the directory should be read again; returns which files may have changed.
    pub async fn changed(&mut self) -> Changed {
        tokio::select! {
            Some(()) = self.events.recv() => {
                tokio::time::sleep(SETTLE).await;
                while self.events.try_recv().is_ok() {}
                mem::take(&mut *self.changed.lock())
            }
            () = tokio::time::sleep(REREAD) => Changed::Anything,
        }
    }
}

// === impl Changed ===

impl Default for Changed {
    fn default() -> Self {
        Self::Files(BTreeSet::new())
    }
}

impl Changed {
    fn note(&mut self, event: &Event) {
        let is_folder =
            matches!(event.kind, EventKind::Create(CreateKind::Folder) | EventKind::Remove(RemoveKind::Folder));
        match self {
            Self::Files(paths) if !is_folder && !event.need_rescan() && paths.len() < MAX_NAMED => {
                paths.extend(event.paths.iter().cloned());
            }
            _ => *self = Self::Anything,
        }
    }
}
