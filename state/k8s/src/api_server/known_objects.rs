//! Decides which objects are gone, given what the API server lists.
//!
//! An object that is missing in a list was deleted. The exception is an API server whose revisions have gone back,
//! because its etcd was restored from a backup or replaced: it never heard of the latest objects. They stay until the
//! API server has written as much as before. Until then somebody can create them again, and pods keep their Services
//! and policies.

use std::collections::BTreeSet;
use std::sync::Arc;

/// A revision of the API server, which orders all changes.
pub(super) type Revision = u64;

/// The objects of a kind that the API server has shown.
#[derive(Debug, Default)]
pub(super) struct KnownObjects {
    names: BTreeSet<Arc<str>>,
    /// The latest revision seen.
    newest: Revision,
    /// Objects that a restored API server does not have, and the revision at which they are given up.
    missing: Option<(BTreeSet<Arc<str>>, Revision)>,
}

// === impl KnownObjects ===

impl KnownObjects {
    /// Handles a complete list. Returns the objects that are gone.
    pub(super) fn handle_list(&mut self, revision: Revision, names: BTreeSet<Arc<str>>) -> Vec<Arc<str>> {
        let gone: BTreeSet<Arc<str>> = self.names.difference(&names).cloned().collect();
        let until = self.missing.take().map_or(self.newest, |(_, until)| until);
        self.names = names;
        if revision < until && !gone.is_empty() {
            self.names.extend(gone.iter().cloned());
            self.missing = Some((gone, until));
            return Vec::new();
        }
        self.newest = revision;
        gone.into_iter().collect()
    }

    /// Handles a new or changed object.
    pub(super) fn handle_change(&mut self, name: &Arc<str>) {
        self.names.insert(Arc::clone(name));
        if let Some((missing, _)) = &mut self.missing {
            missing.remove(name);
        }
    }

    /// Handles a deleted object.
    pub(super) fn handle_delete(&mut self, name: &str) {
        self.names.remove(name);
        if let Some((missing, _)) = &mut self.missing {
            missing.remove(name);
        }
    }

    /// Handles the revision of a change, or of a bookmark. Returns the objects that are given up now.
    pub(super) fn handle_revision(&mut self, revision: Revision) -> Vec<Arc<str>> {
        match self.missing.take_if(|(_, until)| revision >= *until) {
            Some((missing, _)) => {
                self.newest = revision;
                self.names.retain(|name| !missing.contains(name));
                missing.into_iter().collect()
            }
            None => {
                if self.missing.is_none() {
                    self.newest = self.newest.max(revision);
                }
                Vec::new()
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Number of objects that stay although the API server does not have them.
    pub(super) fn missing(&self) -> usize {
        self.missing.as_ref().map_or(0, |(missing, _)| missing.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> BTreeSet<Arc<str>> {
        text.split_whitespace().map(Arc::from).collect()
    }

    fn text(names: &[Arc<str>]) -> String {
        names.join(" ")
    }

    #[test]
    fn a_list_shows_what_was_deleted_meanwhile() {
        let mut known = KnownObjects::default();
        assert_eq!(text(&known.handle_list(10, names("a b c"))), "");
        known.handle_delete("a");
        known.handle_change(&"d".into());
        assert_eq!(text(&known.handle_list(20, names("c"))), "b d");
        assert_eq!(known.missing(), 0);
    }

    #[test]
    fn a_restored_api_server_takes_objects_away_only_once_it_has_caught_up() {
        let mut known = KnownObjects::default();
        known.handle_list(100, names("a b c d"));
        known.handle_revision(120);
        assert_eq!(text(&known.handle_list(40, names("a"))), "", "its etcd was restored");
        assert_eq!(known.missing(), 3);
        known.handle_change(&"b".into());
        known.handle_delete("c");
        assert_eq!(text(&known.handle_revision(119)), "");
        assert_eq!(text(&known.handle_list(119, names("a b"))), "", "a later list does not help it");
        assert_eq!(text(&known.handle_revision(120)), "d");
        assert_eq!((known.missing(), text(&known.handle_list(130, names("a b")))), (0, String::new()));
    }

    #[test]
    fn a_list_that_has_caught_up_is_believed() {
        let mut known = KnownObjects::default();
        known.handle_list(100, names("a b"));
        known.handle_list(7, names(""));
        assert_eq!(known.missing(), 2);
        assert_eq!(text(&known.handle_list(100, names("b"))), "a");
        assert_eq!(known.missing(), 0);
    }
}
