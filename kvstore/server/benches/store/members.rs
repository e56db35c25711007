//! Three members beside three of etcd 3.7: what a put costs, and how long writes stop when a member does.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kvstore_server::pb::etcdserverpb as pb;
use nix::sys::signal::Signal;

use crate::client::{Client, put};
use crate::cluster::{Cluster, until, url};
use crate::h2load::{self, Shape};
use crate::report::{compare, line, pairs};
use crate::server::Side;

const PUT: &str = "/etcdserverpb.KV/Put";
const MANY: Shape = Shape { connections: 500, streams: 1, requests: 100_000, rate: 0 };
const ONE: Shape = Shape { connections: 1, streams: 1, requests: 3_000, rate: 0 };
const VALUE: [u8; 256] = [b'v'; 256];
const MISSED: usize = 1_000_000;
/// After so long a writer tries the next member.
const PATIENCE: Duration = Duration::from_millis(100);

/// Name, unit and aim of each figure, in the order of [`measure`].
const FIGURES: [(&str, &str, Option<f64>); 7] = [
    ("CPU of all members for a put, 500 clients", "us", Some(0.4)),
    ("puts a second, 500 clients", "/s", None),
    ("put, one client: p99", "ms", None),
    ("longest gap of writes in a rolling restart", "s", None),
    ("from killing the leader to the next write", "s", Some(1.0)),
    ("catching up with 1,000,000 puts", "s", None),
    ("anonymous memory of all members with those keys", "MB", Some(0.6)),
];

/// The place of the rolling restart among the figures.
const ROLLING: usize = 3;

pub(crate) fn run() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let take = |side| runtime.block_on(measure(side)).with_context(|| format!("{side:?}"));
    let mut taken = Vec::new();
    for round in 0..pairs().min(5) {
        let ours = if round % 2 == 1 { Some(take(Side::Ours)?) } else { None };
        taken.push((take(Side::Etcd)?, ours.map_or_else(|| take(Side::Ours), Ok)?));
    }
    let worst_gap = taken.iter().map(|(_, ours)| ours[ROLLING]).fold(0.0, f64::max);
    line("three members: longest gap of writes in all rolling restarts", worst_gap, "s", Some(0.1));
    FIGURES.iter().enumerate().try_for_each(|(at, (name, unit, aim))| {
        let values: Vec<_> = taken.iter().map(|(etcd, ours)| (etcd[at], ours[at])).collect();
        compare(&format!("three members: {name}"), unit, *aim, &values)
    })
}

async fn measure(side: Side) -> Result<[f64; 7]> {
    let mut cluster = Cluster::start(side).await?;
    let (leader, message) = (cluster.leader().await?, put(&[b'k'; 32], &VALUE, 0));
    let one = h2load::run(cluster.ports[leader], PUT, &message, ONE)?;
    let before = cluster.cpu()?;
    let many = h2load::run(cluster.ports[leader], PUT, &message, MANY)?;
    let cpu = (cluster.cpu()? - before).as_secs_f64() * 1e6 / f64::from(MANY.requests);
    // h2load also counts an answer that says no.
    let written = revision(&cluster.serving(leader).await?).await? - 1;
    ensure!(written == i64::from(ONE.requests + MANY.requests), "only {written} puts were taken");

    let rolling = longest_gap(cluster.ports, async {
        for at in 0..3 {
            cluster.stop(at, Signal::SIGTERM).await?;
            cluster.start_again(at)?;
            cluster.serving(at).await?;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    });
    let rolling = rolling.await?;
    let lost = cluster.leader().await?;
    let failover = longest_gap(cluster.ports, cluster.stop(lost, Signal::SIGKILL)).await?;

    let client = cluster.serving((lost + 1) % 3).await?;
    client.fill((0..MISSED).map(|number| format!("{number:048}").into_bytes()), &VALUE[..208]).await?;
    let (wanted, began) = (revision(&client).await?, Instant::now());
    cluster.start_again(lost)?;
    until(async || {
        let has = revision(&Client::connect(&url(cluster.ports[lost])).await?).await?;
        ensure!(has >= wanted, "it has revision {has} of {wanted}");
        Ok(())
    })
    .await?;
    Ok([cpu, many.rate, one.p99_ms, rolling, failover, began.elapsed().as_secs_f64(), cluster.memory()?])
}

/// What this member has applied.
pub(crate) async fn revision(client: &Client) -> Result<i64> {
    let read = client.range(pb::RangeRequest { key: "a".into(), serializable: true, ..Default::default() }).await?;
    Ok(read.header.context("an answer has a header")?.revision)
}

/// The longest time without an acknowledged put, in seconds, from before `disturb` until the first put that begins after it.
async fn longest_gap(ports: [u16; 3], disturb: impl Future<Output = Result<()>>) -> Result<f64> {
    let is_over = Cell::new(false);
    let write = async {
        let (mut last, mut longest) = (Instant::now(), Duration::ZERO);
        for port in ports.into_iter().cycle() {
            ensure!(last.elapsed() < Duration::from_secs(60), "writes do not return");
            let Ok(client) = Client::connect(&url(port)).await else { continue };
            loop {
                let is_last = is_over.get();
                let Ok(Ok(_)) = tokio::time::timeout(PATIENCE, client.put(b"gap", &VALUE, 0)).await else { break };
                (last, longest) = (Instant::now(), longest.max(last.elapsed()));
                if is_last {
                    return Ok(longest.as_secs_f64());
                }
            }
        }
        unreachable!("the ports never end")
    };
    let disturb = async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let done = disturb.await;
        is_over.set(true);
        done
    };
    let (gap, done) = tokio::join!(write, disturb);
    done.and(gap)
}
