//! Finds the keys that an earlier process has mirrored, and that the cluster has deleted since.
//!
//! They are on leases of that process, which would keep them for minutes. A new pod could have such an address by then.

use std::sync::Arc;
use std::time::Instant;

use kvstore::{Error, Range};
use wire::key::{Resource, name_after};

use super::super::{Shared, Task, pending};

/// The names of all keys in our store, for the resources of which it has more than were written.
pub(super) type Found = Vec<(Resource, Vec<String>)>;

#[derive(Default)]
pub(super) struct Leftovers {
    /// When to look. A store that is being filled again has until then to show its keys.
    due: Option<Instant>,
    looking: Option<Task<Result<Found, Error>>>,
    is_done: bool,
}

impl Leftovers {
    /// `is_current` says that all of the cluster is mirrored, and that it is connected. `written` has the prefix in our store and
    /// the number of keys of each resource.
    pub(super) fn update(
        &mut self,
        shared: &Arc<Shared>,
        is_current: bool,
        written: impl FnOnce() -> Vec<(Resource, String, usize)>,
    ) {
        let now = runtime::now();
        if self.is_done || !is_current {
            (self.due, self.looking) = (None, None);
        } else if self.looking.is_none() && *self.due.get_or_insert(now + reflector::HOLD) <= now {
            self.due = None;
            self.looking = Some(Box::pin(look(Arc::clone(shared), written())));
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    /// After a failure this returns nothing, and it looks again later.
    pub(super) async fn found(&mut self) -> Found {
        let found = pending(&mut self.looking).await;
        (self.looking, self.is_done) = (None, found.is_ok());
        found.unwrap_or_default()
    }
}

async fn look(shared: Arc<Shared>, written: Vec<(Resource, String, usize)>) -> Result<Found, Error> {
    let mut found = Found::new();
    for (resource, prefix, count) in written {
        let first = shared.store.range(Range::prefix(prefix.clone()).limit(1)).await?;
        // A store that does not count says 0.
        if first.count > count || first.count < first.kvs.len() {
            let _permit = shared.list_permits.acquire().await;
            let listed = kvstore::list(&*shared.store, prefix.clone(), 0).await?;
            found.push((
                resource,
                listed.kvs.iter().filter_map(|kv| name_after(&prefix, &kv.key).map(str::to_owned)).collect(),
            ));
        }
    }
    Ok(found)
}
