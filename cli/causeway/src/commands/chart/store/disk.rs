//! What the pod of a stopped member finds on its node's disk. Each of these reads all of the data.

use std::path::Path;

use kvstore_server::{RecoverError, StoredMember};

use super::record::{Disk, Loss, Member};

/// Data that cannot be read is tried again, with a pause of this many times as long as the attempt.
const PAUSE_FACTOR: u32 = 9;

/// Notes the loss of a member that cannot run as it is recorded, with what the disk has.
pub(super) async fn report(data: &Path, own: &mut Member) {
    if own.disk.is_some() || own.loss == Some(Loss::Data) {
        return;
    }
    let is_retired = kvstore_server::is_retired(data);
    if !is_retired && matches!(kvstore_server::has_member(data), Ok(false)) {
        own.loss = Some(Loss::Data);
        return;
    }
    let began = runtime::now();
    match tokio::task::block_in_place(|| kvstore_server::inspect(data)) {
        Ok(stored) => {
            own.loss = Some(if is_retired || stored.is_removed { Loss::Data } else { Loss::Mismatch });
            own.disk = Some(described(stored, kvstore_server::has_writes_that_others_lack(data)));
        }
        Err(RecoverError::NothingToKeep) => own.loss = Some(Loss::Data),
        // Data that cannot be read now may be the last there is. Only a store that works gives it up.
        Err(error) if own.loss.is_none() => {
            eprintln!("warning: cannot read the data in {}: {error}", data.display());
            own.loss = Some(Loss::Mismatch);
        }
        Err(_) => runtime::sleep((runtime::now() - began) * PAUSE_FACTOR).await,
    }
}

pub(super) fn is_just_restored(data: &Path) -> bool {
    kvstore_server::inspect(data).is_ok_and(|stored| stored.is_just_restored)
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
