//! Writes changes to the source at an even rate, over all clusters, and measures when each one arrives in the copy.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures_util::stream::{FuturesUnordered, StreamExt};
use kvstore::{Backend, Client, KeyEvent, Range};

use super::content::{CLUSTERS, IPS, ip, ip_value};

/// Changes per second: as many as 255 clusters of 1,000 endpoints each may have.
const RATE: u32 = 325;
const TIME: Duration = Duration::from_secs(20);
const WITHIN: Duration = Duration::from_secs(30);
const PREFIX: &str = "cilium/cache/ip/";

/// The lags without a mirror: a loop puts each event of one store into the other. No mirror can be faster.
pub(crate) async fn lags_of_stores(source: &Client, copy: &Client) -> Result<Vec<f64>> {
    let from = source.status().await?.header.revision + 1;
    let mut watch = source.watch(Range::prefix(PREFIX), from).await?;
    let mut puts = FuturesUnordered::new();
    let mut lags = std::pin::pin!(lags(source, copy));
    loop {
        tokio::select! {
            lags = &mut lags => return lags,
            batch = watch.next() => for event in batch?.events {
                let KeyEvent::Put(kv) = event else { continue };
                puts.push(copy.put(kv.key, kv.value, None));
            },
            Some(put) = puts.next() => drop(put?),
        }
    }
}

/// The lag of each change, in milliseconds.
pub(crate) async fn lags(source: &Client, copy: &Client) -> Result<Vec<f64>> {
    let from = copy.status().await?.header.revision + 1;
    let mut watch = copy.watch(Range::prefix(PREFIX), from).await?;
    let count = RATE * TIME.as_secs() as u32;
    let (sent, mut sends) = tokio::sync::mpsc::unbounded_channel();
    // Our mirror does not copy an unchanged value, so every run must write new ones.
    let run = rand::random::<u32>();
    let put = async {
        let began = Instant::now();
        for number in 0..count {
            tokio::time::sleep_until((began + Duration::from_secs(1) * number / RATE).into()).await;
            // This step visits every cluster and address before it repeats one.
            let (key, ip) = ip(1 + number % CLUSTERS, number * 7 % IPS);
            let value = ip_value(1 + number % CLUSTERS, &ip, &format!("changed-{run}-{number}"));
            sent.send((key.clone(), Instant::now())).ok();
            source.put(key.into(), value.into(), None).await?;
        }
        // With fewer changes per second, the lags would look shorter than they are.
        ensure!(began.elapsed() < TIME * 11 / 10, "{count} changes took {:?}", began.elapsed());
        Ok(())
    };
    let read = async {
        let (mut lags, mut waiting) = (Vec::new(), HashMap::new());
        while lags.len() < count as usize {
            let batch = tokio::time::timeout(WITHIN, watch.next()).await;
            let batch = batch.with_context(|| format!("{} of {count} changes came", lags.len()))??;
            let now = Instant::now();
            while let Ok((key, at)) = sends.try_recv() {
                waiting.insert(key, at);
            }
            for event in batch.events {
                let KeyEvent::Put(kv) = event else { continue };
                let key = String::from_utf8(kv.key.to_vec())?;
                lags.extend(waiting.remove(&key).map(|at| (now - at).as_secs_f64() * 1e3));
            }
        }
        Ok::<_, anyhow::Error>(lags)
    };
    let ((), lags) = tokio::try_join!(put, read)?;
    Ok(lags)
}
