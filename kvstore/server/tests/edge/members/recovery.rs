//! Disks that are lost or put back, and the ways on from there.

use std::collections::BTreeSet;
use std::time::Duration;

use etcd_client::{GetOptions, MemberAddOptions, MemberListResponse, StatusResponse};
use kvstore_server::snapshot::{self, Restore};
use kvstore_server::{BackupDir, Backups};

use super::{
    cluster::{Cluster, eventually},
    value,
};
use crate::server::chain;

/// etcd-io/etcd#2907, #3504, #20269: a member whose disk was emptied or rolled back ended in a panic of raft.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_has_lost_data_stops_for_good_and_says_what_to_do() {
    for is_wiped in [true, false] {
        let mut cluster = Cluster::found(3, |_, _| {});
        let mut client = cluster.client(0).await;
        cluster.client(2).await.put("k", "1", None).await.unwrap();
        cluster.kill(2);
        cluster.copy_disk(2);
        cluster.start(2).unwrap();
        for _ in 0..3 {
            cluster.client(2).await.put("k", "2", None).await.unwrap();
        }
        cluster.kill(2);
        if is_wiped {
            cluster.empty_disk(2)
        } else {
            cluster.put_disk_back(2)
        }
        cluster.start(2).unwrap();
        let said = cluster.ended(2).await;
        assert!(said.contains("has lost data") && said.contains("add it as a new one"), "{said}");
        assert_eq!(value(&mut client, "k").await.unwrap(), "2");
        [0, 1].into_iter().for_each(|at| cluster.kill(at));
        assert!(chain(&cluster.start(2).unwrap_err()).contains("has lost data"), "it needs no witness again");
    }
}

/// k3s-io/k3s#2467: after a reset the old members still counted.
#[tokio::test(flavor = "multi_thread")]
async fn the_last_member_goes_on_alone_and_grows_again() {
    let mut cluster = Cluster::found(3, |_, _| {});
    cluster.client(0).await.put("k", "1", None).await.unwrap();
    let former = cluster.cluster_id(0).await;
    (0..3).for_each(|at| cluster.kill(at));
    let mut ids = Vec::new();
    for is_forced in [true, true, false] {
        cluster.kill(0);
        cluster.configs[0].replication.force_new_cluster = is_forced;
        cluster.start(0).unwrap();
        ids.push(cluster.cluster_id(0).await);
    }
    assert!(ids[0] != former && ids == [ids[0]; 3], "it gets a new ID, once");
    // Together they would be a majority of the former cluster.
    [1, 2].into_iter().for_each(|at| cluster.start(at).unwrap());
    for at in [1, 2] {
        assert!(cluster.ended(at).await.contains("was replaced by a recovery"));
    }
    cluster.grow().await;
    let mut new = cluster.client(3).await;
    assert_eq!(
        (value(&mut new, "k").await.unwrap(), new.member_list().await.unwrap().members().len()),
        ("1".to_owned(), 2)
    );
}

/// etcd-io/etcd#9630: members answered linearizable reads with different data, and all were healthy.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_writes_the_majority_has_forgotten_stops_and_keeps_them() {
    for are_wiped in [true, false] {
        let mut cluster = Cluster::found(3, |_, _| {});
        cluster.client(2).await.put("k", "first", None).await.unwrap();
        [1, 2].into_iter().for_each(|at| cluster.kill(at));
        cluster.copy_disk(1);
        cluster.start(1).unwrap();
        let mut client = cluster.client(0).await;
        for _ in 0..20 {
            eventually("two take a write", async || client.put("k", "forgotten", None).await.ok()).await;
        }
        [0, 1].into_iter().for_each(|at| cluster.kill(at));
        if are_wiped {
            [1, 2].into_iter().for_each(|at| cluster.empty_disk(at))
        } else {
            cluster.put_disk_back(1)
        }
        [1, 2].into_iter().for_each(|at| cluster.start(at).unwrap());
        let mut majority = cluster.client(1).await;
        for _ in 0..12 {
            majority.put("k", "new", None).await.unwrap();
        }

        cluster.start(0).unwrap();
        let said = cluster.ended(0).await;
        assert!(said.contains("has writes that its leader") && said.contains("--force-new-cluster"), "{said}");
        assert_eq!(value(&mut majority, "k").await.unwrap(), "new");
        [1, 2].into_iter().for_each(|at| cluster.kill(at));
        assert!(chain(&cluster.start(0).unwrap_err()).contains("has writes that its leader"));
        cluster.configs[0].replication.force_new_cluster = true;
        cluster.start(0).unwrap();
        assert_eq!(value(&mut cluster.client(0).await, "k").await.unwrap(), "forgotten");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_starts_without_a_leader_has_the_last_write_that_it_served() {
    let mut cluster = Cluster::found(3, |_, _| {});
    let mut client = cluster.client(0).await;
    let have_started = |list: MemberListResponse| list.members().iter().all(|it| !it.client_urls().is_empty());
    eventually("all have started", async || have_started(client.member_list().await.ok()?).then_some(())).await;
    client.put("k", "1", None).await.unwrap();
    (0..3).for_each(|at| cluster.kill(at));
    cluster.start(0).unwrap();
    let read = cluster.client(0).await.get("k", Some(GetOptions::new().with_serializable())).await;
    assert_eq!(read.unwrap().count(), 1);
}

/// etcd-io/etcd#13848: a removed member could not be made a cluster. Regression: a forced member retired a healthy majority.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_forced_beside_a_working_cluster_only_once_it_is_removed() {
    let mut cluster = Cluster::found(3, |_, _| {});
    cluster.client(2).await.put("k", "1", None).await.unwrap();
    let (id, mut majority) = (cluster.id(2).await, cluster.client(0).await);
    majority.move_leader(id).await.unwrap();
    // The others have not elected a leader yet.
    cluster.kill(2);
    cluster.configs[2].replication.force_new_cluster = true;
    let said = chain(&cluster.start(2).unwrap_err());
    assert!(said.contains("nothing is changed") && said.contains("has a leader"), "{said}");

    cluster.configs[2].replication.force_new_cluster = false;
    cluster.start(2).unwrap();
    value(&mut cluster.client(2).await, "k").await.unwrap();
    cluster.client(2).await.member_remove(id).await.unwrap();
    assert!(cluster.ended(2).await.contains("was removed"));
    cluster.configs[2].replication.force_new_cluster = true;
    cluster.start(2).unwrap();
    cluster.client(2).await.put("other", "2", None).await.unwrap();
    assert_eq!(value(&mut cluster.client(2).await, "k").await.unwrap(), "1");
    assert_eq!(value(&mut majority, "other").await, None);
}

/// Regression: the flag stayed in a unit, and retired the members that were added later, in the next rolling restart.
#[tokio::test(flavor = "multi_thread")]
async fn a_flag_that_is_left_in_acts_only_once() {
    let mut cluster = Cluster::found(1, |_, _| {});
    cluster.client(0).await.put("k", "1", None).await.unwrap();
    cluster.kill(0);
    cluster.configs[0].replication.force_new_cluster = true;
    cluster.start(0).unwrap();
    cluster.grow().await;
    (0..2).for_each(|at| cluster.kill(at));
    let mut voters_after_a_start = async |is_forced| {
        cluster.configs[0].replication.force_new_cluster = is_forced;
        cluster.start(0).unwrap();
        let list = cluster.post(0, "cluster/member/list", "", "{}").await;
        cluster.kill(0);
        list.matches("peerURLs").count()
    };
    assert_eq!(voters_after_a_start(true).await, 2);
    assert_eq!(voters_after_a_start(false).await, 2);
    assert_eq!(voters_after_a_start(true).await, 1);
}

/// Regression: it retired a member that had acknowledged later writes. Two forced members both went on.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_not_forced_beside_later_writes_and_gives_way_to_a_later_recovery() {
    let mut cluster = Cluster::found(3, |_, _| {});
    cluster.client(0).await.put("k", "1", None).await.unwrap();
    cluster.kill(0);
    let mut client = cluster.client(1).await;
    eventually("two take a write", async || client.put("k", "2", None).await.ok()).await;
    cluster.kill(2);
    eventually("it has no leader", async || (client.status().await.ok()?.leader() == 0).then_some(())).await;
    (0..2).for_each(|at| cluster.configs[at].replication.force_new_cluster = true);
    let said = chain(&cluster.start(0).unwrap_err());
    assert!(said.contains("nothing is changed") && said.contains("has later writes"), "{said}");

    cluster.kill(1);
    (0..2).for_each(|at| cluster.start(at).unwrap());
    assert!(cluster.ended(0).await.contains("came after its own"));
    assert_eq!(value(&mut cluster.client(1).await, "k").await.unwrap(), "2");
}

/// Regression: the two others went on as a second store, and all three were healthy.
#[tokio::test(flavor = "multi_thread")]
async fn the_others_stop_for_a_member_that_is_restored_and_tell_of_a_stranger() {
    let mut cluster = Cluster::found(3, |_, _| {});
    let (mut client, folder) = (cluster.client(0).await, tempfile::tempdir().unwrap());
    client.put("k", "saved", None).await.unwrap();
    let (mut stream, mut saved) = (client.snapshot().await.unwrap(), Vec::new());
    while let Some(piece) = stream.message().await.unwrap() {
        saved.extend(piece.blob());
    }
    let file = folder.path().join("snapshot");
    std::fs::write(&file, saved).unwrap();

    // Regression: a founder with an emptied disk went on alone, and acknowledged writes.
    cluster.kill(0);
    cluster.empty_disk(0);
    cluster.configs[0].replication.initial_cluster.truncate(1);
    let mut other = cluster.client(1).await;
    eventually("the others have a leader", async || other.put("other", "", None).await.ok()).await;
    let said = match cluster.start(0) {
        Ok(()) => cluster.ended(0).await,
        Err(refusal) => chain(&refusal),
    };
    assert!(said.contains("which works, but not its data"), "{said}");

    // A store with members of its own is another one.
    (0..3).for_each(|at| cluster.kill(at));
    cluster.empty_disk(0);
    cluster.start(0).unwrap();
    let learner = MemberAddOptions::new().with_is_learner();
    cluster.client(0).await.member_add(["http://127.0.0.1:1"], Some(learner)).await.unwrap();
    [1, 2].into_iter().for_each(|at| cluster.start(at).unwrap());
    let mut other = cluster.client(1).await;
    let tells = |status: StatusResponse| status.errors().iter().any(|error| error.contains("a second store"));
    eventually("it tells of the stranger", async || tells(other.status().await.ok()?).then_some(())).await;

    cluster.kill(0);
    cluster.empty_disk(0);
    snapshot::restore(&file, &Restore { data_dir: cluster.configs[0].data_dir.clone(), ..Restore::default() }).unwrap();
    cluster.start(0).unwrap();
    for at in [1, 2] {
        assert!(cluster.ended(at).await.contains("was replaced by a recovery"));
    }
    assert_eq!(value(&mut cluster.client(0).await, "k").await.unwrap(), "saved");
}

/// Regression: a directory that could not be made kept the store from starting, and later failures were only in the log.
#[tokio::test(flavor = "multi_thread")]
async fn a_store_whose_backups_fail_serves_and_says_so() {
    let folder = tempfile::tempdir().unwrap();
    let dir = BackupDir { path: folder.path().join("backups"), keep: 2 };
    std::fs::write(&dir.path, "no directory").unwrap();
    let backups = Backups { dir: dir.clone(), every: Duration::from_millis(100) };
    let mut cluster = Cluster::found(1, |_, config| config.backups = Some(backups.clone()));
    let mut client = cluster.client(0).await;
    assert!(client.status().await.unwrap().errors()[0].starts_with("it cannot save its backups"));
    std::fs::remove_file(&dir.path).unwrap();
    eventually("one is saved", async || client.status().await.ok()?.errors().is_empty().then_some(())).await;

    // Regression: each start began the interval anew.
    cluster.kill(0);
    let saved = || Vec::from_iter(dir.path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
    let (hour, before) = (Duration::from_secs(3600), saved());
    for path in &before {
        std::fs::File::open(path).unwrap().set_modified(std::time::SystemTime::now() - hour).unwrap();
    }
    cluster.configs[0].backups = Some(Backups { every: hour, ..backups });
    cluster.start(0).unwrap();
    eventually("one that is due is saved", async || saved().iter().any(|path| !before.contains(path)).then_some(()))
        .await;
}

/// Regression: after a day without a majority, all backups were copies of the last state.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_a_leader_keeps_its_earlier_backups() {
    let folder = tempfile::tempdir().unwrap();
    let backups =
        Backups { dir: BackupDir { path: folder.path().to_owned(), keep: 2 }, every: Duration::from_millis(20) };
    let mut cluster = Cluster::found(3, |at, config| config.backups = (at == 0).then(|| backups.clone()));
    let saved = || BTreeSet::from_iter(folder.path().read_dir().unwrap().map(|entry| entry.unwrap().file_name()));
    let mut client = cluster.client(0).await;
    client.put("k", "1", None).await.unwrap();
    eventually("backups are saved", async || (saved().len() >= 2).then_some(())).await;
    cluster.kill(1);
    cluster.kill(2);
    eventually("no more are saved", async || {
        let before = saved();
        tokio::time::sleep(backups.every * 15).await;
        (saved() == before).then_some(())
    })
    .await;

    let before = saved();
    cluster.start(1).unwrap();
    eventually("they go on with a leader", async || saved().is_disjoint(&before).then_some(())).await;
}
