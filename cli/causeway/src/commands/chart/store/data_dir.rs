//! Compares a node's data directory with the recorded member, and makes it ready for a new one.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use bootstrap::{ChartUser, files};
use kvstore_server::RecoverError;
use kvstore_server::snapshot::{self, Changes, Restore};

use super::record::{Loss, Member, Origin, Snapshot};
use super::standing::Data;
use super::{disk, restore};
use crate::commands::cluster_snapshot::{reserve, stale_state_of_member, stored_cluster, stored_identities};

/// Whom a store serves from its founding until the pod's second container has set its users up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FirstUsers {
    /// Those of its data, or anybody if that has none.
    AsStored,
    /// None of the chart's others, since the data may have those of deleted Nodes.
    Root,
}

impl FirstUsers {
    fn beside(self, changes: Changes) -> Changes {
        match self {
            Self::AsStored => changes,
            Self::Root => Changes {
                deleted_user_prefixes: ChartUser::PREFIXES.map(str::to_owned).into(),
                enables_auth: true,
                ..changes
            },
        }
    }
}

/// It names the member whose data the directory has. It lies beside that, so that it stays when a snapshot is restored.
pub(super) fn instance_file(dir: &Path) -> PathBuf {
    dir.with_extension("instance")
}

/// Damage is for the store to find, so `is_damaged` is what its last run has shown.
pub(super) fn compare(dir: &Path, recorded: &Member, is_damaged: bool, reader: &mut disk::Reader) -> Result<Data> {
    let is_another = |id| kvstore_server::stored_member_id(dir).is_ok_and(|stored| stored != id);
    let is_of_another = recorded.id.is_some_and(is_another);
    // It counts also on a new disk, and after the loss of the old one was reported.
    if is_of_another && recorded.role.is_some() && reader.is_just_restored(dir) {
        return Ok(Data::Restored);
    }
    if files::read(&instance_file(dir))?.is_none_or(|instance| instance != recorded.instance) {
        return Ok(Data::Earlier);
    }
    if !kvstore_server::has_member(dir)? {
        return Ok(if kvstore_server::is_retired(dir) { Data::Retired } else { Data::Missing });
    }
    if is_damaged {
        return Ok(Data::Damaged);
    }
    if !is_of_another {
        return Ok(Data::Own);
    }
    // Other data that has run may be an old copy, also if it is alone.
    Ok(if recorded.snapshot == Some(Snapshot::InPlace) { Data::Restored } else { Data::Foreign })
}

/// Leaves in the directory only what a new member may start from. A founder without the data that it was chosen for gets a loss, so
/// that the placer tells of an empty start.
pub(super) fn take(dir: &Path, own: &mut Member, users: FirstUsers) -> Result<()> {
    let (staged, aside) = (restore::staged(dir), dir.with_extension("before-move"));
    // Once it is moved, a run that was cut short finds it as the node's own data.
    if own.snapshot == Some(Snapshot::Accepted) && staged.exists() {
        set_aside(dir, &aside)?;
        name_replaced_store(&staged, &aside, &own.replaces, users)?;
        fs::rename(&staged, dir).with_context(|| format!("put {} in place", staged.display()))?;
    } else if own.origin != Origin::OwnDisk {
        set_aside(dir, &aside)?;
    } else if !go_on_alone(dir, &own.replaces, users).with_context(|| format!("go on from {}", dir.display()))? {
        own.loss = Some(Loss::Data);
        return Ok(());
    }
    files::write(&instance_file(dir), &own.instance, files::PRIVATE)
}

/// Creates the data of an empty store, if there is none. Without users it would let each certificate of its authority do everything.
pub(super) fn create_with_only_root(dir: &Path) -> Result<()> {
    if dir.exists() {
        return Ok(());
    }
    let new = dir.with_extension("new");
    files::remove(&new)?;
    let changes = FirstUsers::Root.beside(Changes::default());
    snapshot::restore_empty(&Restore { data_dir: new.clone(), changes, ..Restore::default() })
        .with_context(|| format!("create an empty store in {}", new.display()))?;
    fs::rename(&new, dir).with_context(|| format!("put {} in place", new.display()))
}

/// Whether the directory has a member's data that no member of this installation has had.
pub(super) fn is_of_other_installation(dir: &Path, recorded: &Member) -> Result<bool> {
    let instance = files::read(&instance_file(dir))?.unwrap_or_default();
    Ok(kvstore_server::has_member(dir).unwrap_or(false) && !recorded.is_of_same_record(&instance))
}

fn set_aside(dir: &Path, aside: &Path) -> Result<()> {
    if !dir.exists() {
        return Ok(());
    }
    eprintln!("warning: the data in {} is of an earlier member, so it moves to {}", dir.display(), aside.display());
    files::remove(aside)?;
    fs::rename(dir, aside).with_context(|| format!("set {} aside", dir.display()))
}

/// Members that do not hear of the restore from the API server then stop when they call the restored one.
fn name_replaced_store(staged: &Path, former: &Path, recorded: &[u64], users: FirstUsers) -> Result<()> {
    let mut replaced = kvstore_server::inspect(former).map(|stored| stored.cluster_ids).unwrap_or_default();
    replaced.extend(recorded);
    // Pods that run have the identities of the replaced data.
    let reservation = stored_cluster(former).map(|cluster| {
        let numbers = [staged, former].into_iter().flat_map(|dir| stored_identities(dir, &cluster));
        reserve(&cluster, &numbers.collect())
    });
    let changes = users.beside(Changes { added: reservation.into_iter().collect(), ..Changes::default() });
    kvstore_server::force_new_cluster(staged, &replaced, &changes).context("name the store that the snapshot replaces")
}

/// Returns false if there is nothing to go on from. The data of a removed member may be far older than what its cluster had in the end.
fn go_on_alone(dir: &Path, replaced: &[u64], users: FirstUsers) -> Result<bool, RecoverError> {
    // A look would create the directory, which would then take the place of the data that was set aside before.
    if !dir.exists() {
        return Ok(false);
    }
    let stored = match kvstore_server::inspect(dir) {
        Err(RecoverError::NothingToKeep) => return Ok(false),
        Ok(stored) if stored.is_removed => return Ok(false),
        stored => stored?,
    };
    let mut replaced = replaced.to_vec();
    // Otherwise it could pass for the current data of an only member, which stays as it is.
    if stored.is_just_restored {
        replaced.extend(stored.cluster_ids);
    }
    let stale = |cluster| stale_state_of_member(&cluster, &stored_identities(dir, &cluster));
    let changes = users.beside(stored_cluster(dir).map(stale).unwrap_or_default());
    kvstore_server::force_new_cluster(dir, &replaced, &changes).map(|()| true)
}

#[cfg(test)]
mod tests {
    use super::super::record::Role;
    use super::*;

    const IDENTITY: &str = "cilium/state/identities/v1/id/300";

    /// Leaves what a restore by hand does.
    fn restore_into(dir: &Path) {
        let added = ["causeway/v1/east/nodes/a", IDENTITY].map(|key| (key.to_owned(), b"{}".to_vec())).into();
        let changes = Changes { added, ..Changes::default() };
        snapshot::restore_empty(&Restore { data_dir: dir.to_owned(), changes, ..Restore::default() }).unwrap();
    }

    fn founder() -> Member {
        Member { instance: "new".to_owned(), origin: Origin::OwnDisk, ..Member::default() }
    }

    /// Regression: on a new disk it counted as an earlier member's data, and was set aside.
    #[test]
    fn a_restored_snapshot_is_told_from_old_data() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().join("data");
        let voter = Member { instance: "old".to_owned(), id: Some(1), role: Some(Role::Voter), ..Member::default() };
        let wiped = Member { loss: Some(Loss::Data), ..voter.clone() };
        let joining = Member { role: None, ..voter.clone() };
        let found = |member| compare(&dir, member, false, &mut disk::Reader::default()).unwrap();
        assert_eq!(found(&voter), Data::Earlier);
        restore_into(&dir);
        assert_eq!([&voter, &wiped, &joining].map(found), [Data::Restored, Data::Restored, Data::Earlier]);
        take(&dir, &mut founder(), FirstUsers::Root).unwrap();
        assert_eq!(found(&voter), Data::Earlier, "it has been a member's since");
        // Regression: such a copy of an earlier only member took the place of a store that worked.
        fs::write(instance_file(&dir), &voter.instance).unwrap();
        assert_eq!(found(&voter), Data::Foreign);
    }

    /// Regression: the first report stood, and the snapshot was set aside.
    #[test]
    fn a_snapshot_counts_also_after_an_older_disk_was_reported() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().join("data");
        let mut own = Member { id: Some(1), role: Some(Role::Voter), ..Member::default() };
        let mut reader = disk::Reader::default();
        restore_into(&dir);
        take(&dir, &mut founder(), FirstUsers::Root).unwrap();
        reader.report(&dir, &mut own);
        assert!(own.disk.as_ref().is_some_and(|disk| !disk.is_just_restored));
        fs::remove_dir_all(&dir).unwrap();
        restore_into(&dir);
        assert_eq!(compare(&dir, &own, false, &mut reader).unwrap(), Data::Restored);
    }

    /// Regression: if the record named no store to replace, the snapshot's identities stayed, and none was reserved.
    #[test]
    fn a_snapshot_that_was_restored_by_hand_leaves_its_identities_out() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().join("data");
        restore_into(&dir);
        take(&dir, &mut founder(), FirstUsers::Root).unwrap();
        assert!(snapshot::keys_of_stopped(&dir, &[IDENTITY.to_owned()]).unwrap().by_name.is_empty());
        assert_eq!(stored_identities(&dir, &"east".parse().unwrap()), [model::NumericIdentity::new(300)].into());
    }

    #[test]
    fn only_data_from_another_record_is_of_another_installation() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().join("data");
        let joining = Member { instance: "second/9".to_owned(), ..Member::default() };
        let is_other = || is_of_other_installation(&dir, &joining).unwrap();
        assert!(!is_other(), "there is no data");
        restore_into(&dir);
        assert!(is_other(), "somebody has restored it");
        for (instance, expected) in [("first/9", true), ("second/3", false)] {
            fs::write(instance_file(&dir), instance).unwrap();
            assert_eq!(is_other(), expected, "{instance}");
        }
    }

    /// Regression: it began empty, while the status said that the store went on from its disk.
    #[test]
    fn a_founder_without_its_data_reports_that() {
        let folder = tempfile::tempdir().unwrap();
        let mut own = founder();
        take(&folder.path().join("data"), &mut own, FirstUsers::Root).unwrap();
        assert_eq!(own.loss, Some(Loss::Data));
    }
}
