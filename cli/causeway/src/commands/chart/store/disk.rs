//! What the pod of a stopped member finds on its node's disk. Each look at the data reads all of it.

use std::path::Path;
use std::time::Instant;

use kvstore_server::{RecoverError, StoredMember};

use super::record::{Disk, Loss, Member};

/// Data that cannot be read is tried again, with a pause of this many times as long as the attempt.
const PAUSE_FACTOR: u32 = 9;

/// Reads the data again only when the directory has another member's, since somebody may restore or copy one while the pod waits.
#[derive(Default)]
pub(super) struct Reader {
    last: Option<Finding>,
}

struct Finding {
    member_id: Option<u64>,
    loss: Loss,
    disk: Option<Disk>,
    /// For data that could not be read.
    retry_at: Option<Instant>,
}

// === impl Reader ===

impl Reader {
    /// Notes the loss of a member that cannot run as it is recorded, with what the disk has.
    pub(super) fn report(&mut self, data: &Path, own: &mut Member) {
        let finding = self.find(data);
        own.loss = Some(finding.loss);
        own.disk.clone_from(&finding.disk);
    }

    pub(super) fn is_just_restored(&mut self, data: &Path) -> bool {
        self.find(data).disk.as_ref().is_some_and(|disk| disk.is_just_restored)
    }

    fn find(&mut self, data: &Path) -> &Finding {
        let member_id = kvstore_server::stored_member_id(data).ok();
        let last = self.last.take().filter(|last| last.member_id == member_id);
        let is_known = |last: &Finding| last.retry_at.map_or(member_id.is_some(), |at| runtime::now() < at);
        let has_warned = last.as_ref().is_some_and(|last| last.retry_at.is_some());
        self.last.insert(last.filter(is_known).unwrap_or_else(|| Finding::read(data, member_id, has_warned)))
    }
}

// === impl Finding ===

impl Finding {
    fn read(data: &Path, member_id: Option<u64>, has_warned: bool) -> Self {
        let nothing = Self { member_id, loss: Loss::Data, disk: None, retry_at: None };
        let is_retired = kvstore_server::is_retired(data);
        if !is_retired && matches!(kvstore_server::has_member(data), Ok(false)) {
            return nothing;
        }
        let began = runtime::now();
        match kvstore_server::inspect(data) {
            Ok(stored) => Self {
                loss: if is_retired || stored.is_removed { Loss::Data } else { Loss::Mismatch },
                disk: Some(described(stored, kvstore_server::has_writes_that_others_lack(data))),
                ..nothing
            },
            Err(RecoverError::NothingToKeep) => nothing,
            // Data that cannot be read now may be the last there is. Only a store that works gives it up.
            Err(error) => {
                if !has_warned {
                    eprintln!("warning: cannot read the data in {}: {error}", data.display());
                }
                let now = runtime::now();
                Self { loss: Loss::Mismatch, retry_at: Some(now + (now - began) * PAUSE_FACTOR), ..nothing }
            }
        }
    }
}

pub(super) fn is_only_voter(data: &Path) -> bool {
    kvstore_server::inspect(data).is_ok_and(|stored| stored.is_only_voter)
}

pub(super) fn is_damaged(data: &Path) -> bool {
    kvstore_server::inspect(data).is_err_and(|error| error.is_damage())
}

fn described(stored: StoredMember, has_own_writes: bool) -> Disk {
    let StoredMember { cluster_ids: mut replaces, revision, other_members: mut others, is_just_restored, .. } = stored;
    others.retain(|name| !name.is_empty());
    Disk { store_id: replaces.pop().unwrap_or_default(), replaces, revision, others, has_own_writes, is_just_restored }
}
