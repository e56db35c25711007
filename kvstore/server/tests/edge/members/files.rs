//! Files that are deleted or damaged under a running member.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use etcd_client::{Client, StatusResponse};
use tokio::task::LocalSet;

use super::{
    cluster::{Cluster, eventually},
    value,
};
use crate::server::chain;

const FIRST_SEGMENT: &str = "wal/0000000000000001.wal";

async fn tells_of_lost_files(client: &mut Client) {
    let tells = |status: StatusResponse| status.errors().iter().any(|error| error.contains("has lost its files"));
    eventually("it says so", async || tells(client.status().await.ok()?).then_some(())).await;
}

/// Regression: they acknowledged writes into deleted files, and were healthy.
#[tokio::test(flavor = "multi_thread")]
async fn members_whose_files_are_deleted_say_so_and_refuse_writes_without_a_majority() {
    for count in [1, 3] {
        let cluster = Cluster::found(count, |_, _| {});
        let mut client = cluster.client(0).await;
        client.put("k", "1", None).await.unwrap();
        cluster.empty_disk(0);
        tells_of_lost_files(&mut client).await;
        if count > 1 {
            eventually("the others go on", async || client.put("k", "1", None).await.ok()).await;
            cluster.empty_disk(1);
        }
        let is_refusal = |error: &etcd_client::Error| error.to_string().contains("space exceeded");
        eventually("writes are refused", async || client.put("k", "1", None).await.err().filter(is_refusal)).await;
        assert_eq!(value(&mut client, "k").await.unwrap(), "1");
        assert!(client.snapshot().await.unwrap().message().await.unwrap().is_some());
    }
}

/// Regression: the two with the data were removed, and the next start of the third found nothing.
#[tokio::test(flavor = "multi_thread")]
async fn no_removal_leaves_the_store_to_a_member_without_files() {
    let cluster = Cluster::found(3, |_, _| {});
    let ids = [cluster.id(0).await, cluster.id(1).await, cluster.id(2).await];
    let mut client = cluster.client(2).await;
    cluster.empty_disk(0);
    cluster.empty_disk(1);
    // The alarm shows that the leader knows of both.
    eventually("writes are refused", async || client.put("k", "1", None).await.err().map(drop)).await;
    let refusal = client.member_remove(ids[2]).await.unwrap_err();
    assert!(refusal.to_string().contains("unhealthy cluster"), "{refusal}");
    for id in &ids[..2] {
        eventually("one without files is removed", async || client.member_remove(*id).await.ok()).await;
    }
}

/// Regression: only the loss of all files showed, and the next start failed.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_oldest_segment_is_deleted_says_so() {
    let cluster = Cluster::found(1, |_, _| {});
    let mut client = cluster.client(0).await;
    let log = cluster.configs[0].data_dir.join("wal");
    while !log.join("0000000000000002.wal").exists() {
        client.put("k", vec![0; 1 << 20], None).await.unwrap();
    }
    fs::remove_file(log.join("0000000000000001.wal")).unwrap();
    tells_of_lost_files(&mut client).await;
}

/// Regression: it started on the older segments, and was healthy without acknowledged writes.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_its_newest_segment_starts_only_when_told_to() {
    let mut cluster = Cluster::found(1, |_, _| {});
    let (mut client, log) = (cluster.client(0).await, cluster.configs[0].data_dir.join("wal"));
    client.put("k", "early", None).await.unwrap();
    while !log.join("0000000000000003.wal").exists() {
        client.put("filler", vec![0; 300_000], None).await.unwrap();
    }
    client.put("k", "late", None).await.unwrap();
    cluster.kill(0);
    fs::remove_file(log.join("0000000000000003.wal")).unwrap();
    let refusal = chain(&cluster.start(0).unwrap_err());
    assert!(refusal.contains("3.wal is missing") && refusal.contains("wal/newest-is-3"), "{refusal}");
    assert!(kvstore_server::inspect(&cluster.configs[0].data_dir).is_err_and(|error| error.is_damage()));
    fs::remove_file(log.join("newest-is-3")).unwrap();
    cluster.start(0).unwrap();
    assert_eq!(value(&mut cluster.client(0).await, "k").await.unwrap(), "early");
}

/// Regression: a small store has one segment and no checkpoint, and began anew without a word.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_its_only_segment_does_not_start() {
    let mut cluster = Cluster::found(1, |_, _| {});
    cluster.client(0).await.put("k", "v", None).await.unwrap();
    cluster.kill(0);
    fs::remove_file(cluster.configs[0].data_dir.join(FIRST_SEGMENT)).unwrap();
    let refusal = chain(&cluster.start(0).unwrap_err());
    assert!(refusal.contains("1.wal is missing"), "{refusal}");
}

#[derive(Debug, Clone, Copy)]
enum Damage {
    Batch,
    FullSegment,
    BehindTheLastBatch,
    CutShort,
    Checkpoint,
}

impl Damage {
    /// Returns the file.
    fn inflict(self, data_dir: &Path) -> PathBuf {
        let checkpoint = || data_dir.join("checkpoints").read_dir().unwrap().next().unwrap().unwrap().path();
        let path = if matches!(self, Self::Checkpoint) { checkpoint() } else { data_dir.join(FIRST_SEGMENT) };
        let file = File::options().write(true).open(&path).unwrap();
        match self {
            Self::Batch => file.write_all_at(b"rot", 540),
            Self::FullSegment | Self::BehindTheLastBatch => file.write_all_at(b"rot", 500_000),
            Self::CutShort => file.set_len(1000),
            Self::Checkpoint => file.write_all_at(b"rot", 80),
        }
        .unwrap();
        path
    }
}

/// Regression: the member was healthy until its next start, which failed.
#[tokio::test(flavor = "multi_thread")]
async fn a_running_member_writes_damaged_files_anew() {
    use Damage::{Batch, BehindTheLastBatch, Checkpoint, CutShort, FullSegment};
    let cases = [Batch, FullSegment, BehindTheLastBatch, CutShort, Checkpoint].map(|damage| async move {
        // Only a member with others begins with a checkpoint.
        let mut cluster = Cluster::found(if matches!(damage, Checkpoint) { 3 } else { 1 }, |_, _| {});
        let (mut client, data_dir) = (cluster.client(0).await, cluster.configs[0].data_dir.clone());
        while matches!(damage, FullSegment) && !data_dir.join("wal/0000000000000002.wal").exists() {
            client.put("filler", vec![0; 100_000], None).await.unwrap();
        }
        client.put("before", "1", None).await.unwrap();
        let path = damage.inflict(&data_dir);
        let inode = || fs::metadata(&path).ok().map(|file| file.ino());
        let damaged = inode();
        eventually(&format!("{damage:?} is mended"), async || (inode() != damaged).then_some(())).await;
        client.put("after", "2", None).await.unwrap();
        assert_eq!(client.status().await.unwrap().errors(), [""; 0], "{damage:?}");

        cluster.kill(0);
        cluster.start(0).unwrap();
        let mut client = cluster.client(0).await;
        assert_eq!(value(&mut client, "before").await.unwrap(), "1", "{damage:?}");
        assert_eq!(value(&mut client, "after").await.unwrap(), "2", "{damage:?}");
    });
    let local = LocalSet::new();
    let cases = cases.map(|case| local.spawn_local(case));
    local.await;
    for case in cases {
        case.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_files_stay_damaged_says_so() {
    let cluster = Cluster::found(1, |_, _| {});
    let mut client = cluster.client(0).await;
    // The next start would take it for the newest.
    fs::write(cluster.configs[0].data_dir.join("checkpoints/00000000ffffffff.checkpoint"), [0; 100]).unwrap();
    tells_of_lost_files(&mut client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_are_written_to_are_not_taken_for_damaged() {
    let cluster = Cluster::found(1, |_, config| config.wal_segment_bytes = 6 << 20);
    let mut client = cluster.client(0).await;
    // Some batches are larger than a piece that is read, and others end across its border.
    for round in 0..80 {
        client.put("k", vec![1; if round % 10 == 0 { 400_000 } else { 20_000 }], None).await.unwrap();
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    assert!(cluster.configs[0].data_dir.join(FIRST_SEGMENT).exists());
}
