//! Three members with 2 GB, half of it the history of one key: what checkpoints write, and what a transfer needs. The bounds are our
//! own, so there is no peer.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;

use crate::client::Client;
use crate::cluster::{Cluster, until, url};
use crate::members::revision;
use crate::report::line;
use crate::server::Side;

const KEYS: usize = 100_000;
const VALUE: usize = 10_000;
const VERSIONS: usize = 10_000;
const VERSION: usize = 100_000;
const DATA_MB: f64 = (KEYS * VALUE + VERSIONS * VERSION) as f64 / 1e6;
const LOOK: Duration = Duration::from_millis(20);
/// For freed memory to go back to the system.
const REST: Duration = Duration::from_secs(5);

pub(crate) fn run() -> Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(measure())
}

async fn measure() -> Result<()> {
    let mut cluster = Cluster::start(Side::Ours).await?;
    let leader = cluster.leader().await?;
    let (client, late) = (cluster.serving(leader).await?, (leader + 1) % 3);
    let mut checkpoints = BTreeMap::new();
    let folder = cluster.data_dir(leader).join("checkpoints");
    let mut note_checkpoints = || note_sizes(&folder, &mut checkpoints);

    let keys = (0..KEYS).map(|number| format!("{number:048}").into_bytes());
    beside(&mut note_checkpoints, client.fill(keys, &[b'v'; VALUE])).await?;
    // It has half of the data when it takes the snapshot.
    cluster.stop(late, Signal::SIGTERM).await?;
    let history = async {
        for _ in 0..VERSIONS {
            client.put(b"history", &vec![b'h'; VERSION], 0).await?;
        }
        Ok(())
    };
    beside(&mut note_checkpoints, history).await?;
    let written = checkpoints.values().sum::<u64>() as f64 / 1e6;
    line("2 GB: checkpoints against what clients wrote", written / DATA_MB, "x", Some(4.0));

    let (wanted, began, mut peak) = (revision(&client).await?, Instant::now(), 0.0_f64);
    cluster.start_again(late)?;
    let (is_over, longest_put) = (Cell::new(false), Cell::new(Duration::ZERO));
    let write = async {
        while !is_over.get() {
            let sent = Instant::now();
            client.put(b"meanwhile", &[b'm'; 256], 0).await?;
            longest_put.set(longest_put.get().max(sent.elapsed()));
        }
        Ok(())
    };
    let catch_up = async {
        let caught_up = until(async || {
            ensure!(revision(&Client::connect(&url(cluster.ports[late])).await?).await? >= wanted, "it is behind");
            Ok(())
        });
        caught_up.await?;
        cluster.serving(late).await.map(|_| is_over.set(true))
    };
    let note_peak = || cluster.memory_of(leader).map(|now| peak = peak.max(now));
    beside(note_peak, async { tokio::try_join!(write, catch_up).map(drop) }).await?;
    line("2 GB: a member catches up while writes go on", began.elapsed().as_secs_f64(), "s", None);
    line("2 GB: the longest put meanwhile", longest_put.get().as_secs_f64(), "s", None);
    line("2 GB: the leader's peak memory meanwhile, against the data", peak / DATA_MB, "x", Some(1.5));
    tokio::time::sleep(REST).await;
    let most = (0..3).map(|at| cluster.memory_of(at)).try_fold(0.0_f64, |most, one| one.map(|one| most.max(one)))?;
    line("2 GB: the largest member's memory afterwards, against the data", most / DATA_MB, "x", Some(1.5));
    Ok(())
}

/// Calls `look` at short intervals, until `work` has ended.
async fn beside(mut look: impl FnMut() -> Result<()>, work: impl Future<Output = Result<()>>) -> Result<()> {
    let mut work = std::pin::pin!(work);
    loop {
        look()?;
        if let Ok(done) = tokio::time::timeout(LOOK, &mut work).await {
            return done;
        }
    }
}

/// Notes the size of each checkpoint, by its index. An unfinished one has another ending.
fn note_sizes(folder: &Path, sizes: &mut BTreeMap<String, u64>) -> Result<()> {
    for file in folder.read_dir()?.flatten() {
        let Ok(metadata) = file.metadata() else { continue };
        let index = file.file_name().to_string_lossy().split('.').next().unwrap_or_default().to_owned();
        let size = sizes.entry(index).or_default();
        *size = metadata.len().max(*size);
    }
    Ok(())
}
