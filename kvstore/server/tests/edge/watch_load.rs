//! Many watches, and watches that are far behind, as public reports about large clusters describe them.

use std::{collections::BTreeMap, time::Duration};

use etcd_client::{Client, GetOptions, WatchOptions, WatchResponse, WatchStream};
use tokio::time::timeout;

use crate::server::{SOON, Store};

const MESSAGES: &str = "causeway_store_watch_messages_total";
/// An event with such a value fills a message.
const LARGE: usize = 256 << 10;

async fn with_history(puts: usize) -> (Store, Client) {
    let store = Store::plain();
    let mut client = store.client().await;
    for number in 0..puts {
        client.put(format!("a/{number:03}"), vec![b'x'; LARGE], None).await.unwrap();
    }
    (store, client)
}

/// So many equal watches on one stream.
async fn watch(client: &mut Client, count: usize, from: i64) -> WatchStream {
    let options = || Some(WatchOptions::new().with_prefix().with_start_revision(from));
    let mut stream = client.watch("a/", options()).await.unwrap();
    for _ in 1..count {
        stream.watch("a/", options()).await.unwrap();
    }
    stream
}

async fn next(stream: &mut WatchStream) -> WatchResponse {
    timeout(SOON, stream.message()).await.expect("a message comes").unwrap().unwrap()
}

fn revisions(message: &WatchResponse) -> impl Iterator<Item = i64> {
    message.events().iter().map(|event| event.kv().unwrap().mod_revision())
}

/// etcd-io/etcd#16839: the memory. #18109 and #22264: the writes.
#[tokio::test(flavor = "multi_thread")]
async fn watches_that_do_not_read_hold_little_memory_and_no_write_back() {
    let (store, _) = with_history(100).await;
    let mut streams = Vec::new();
    for _ in 0..20 {
        streams.push(watch(&mut store.client().await, 1, 1).await);
        store.serves().await;
    }
    store.metric_reaches("etcd_debugging_mvcc_slow_watcher_total", 20).await;
    store.serves().await;
    // Eight of them are in the client's window.
    let made = store.metric(MESSAGES).await / 20;
    assert!(made <= 18, "{made} messages were made for each");
    let mut seen = Vec::new();
    while seen.len() < 100 {
        seen.extend(revisions(&next(&mut streams[0]).await));
    }
    assert_eq!(seen, (2..102).collect::<Vec<_>>());

    let (_calm, mut unwatched) = with_history(0).await;
    let ratio = time_of_a_write_against(&mut store.client().await, &mut unwatched).await;
    println!("beside 19 watches that are behind, a write takes {ratio:.1} times as long as without any");
    assert!(ratio < 2.0, "watches that are behind hold writes back: {ratio:.1} times as long");
}

/// The median ratio of writes to a watched key that take turns on two stores, so that a busy machine slows both alike.
async fn time_of_a_write_against(client: &mut Client, control: &mut Client) -> f64 {
    let time = async |client: &mut Client| {
        let began = std::time::Instant::now();
        // Work for watches comes after a write's answer, so only the next write waits for it.
        for _ in 0..10 {
            client.put("a/new", "x", None).await.unwrap();
        }
        began.elapsed()
    };
    let mut ratios = Vec::new();
    for _ in 0..21 {
        ratios.push(time(client).await.div_duration_f64(time(control).await));
    }
    ratios.sort_by(f64::total_cmp);
    ratios[ratios.len() / 2]
}

/// etcd-io/etcd#17529.
#[tokio::test(flavor = "multi_thread")]
async fn watches_on_one_stream_take_turns_and_each_learns_of_a_compaction() {
    let (store, mut client) = with_history(60).await;
    let mut stream = watch(&mut store.client().await, 30, 1).await;
    store.metric_reaches("etcd_debugging_mvcc_watcher_total", 30).await;
    let (mut last, mut cancelled) = (BTreeMap::new(), 0);
    for read in 0.. {
        if read == 150 {
            assert_eq!(last.len(), 30, "only these have had a turn: {last:?}");
            client.compact(61, None).await.unwrap();
        }
        let message = next(&mut stream).await;
        for revision in revisions(&message) {
            assert_eq!(last.insert(message.watch_id(), revision).unwrap_or(1) + 1, revision);
        }
        cancelled += usize::from(message.compact_revision() == 61);
        if cancelled == 30 {
            break;
        }
    }
}

/// etcd-io/etcd#15402.
#[tokio::test(flavor = "multi_thread")]
async fn large_reads_do_not_starve_a_watch_on_their_connection() {
    let (store, mut client) = with_history(12).await;
    let mut stream = watch(&mut client, 1, 14).await;
    let mut readers = tokio::task::JoinSet::new();
    for mut reader in vec![client; 8] {
        readers.spawn(async move { while reader.get("a/", Some(GetOptions::new().with_prefix())).await.is_ok() {} });
    }
    let mut writer = store.client().await;
    for _ in 0..10 {
        tokio::time::sleep(Duration::from_millis(20)).await;
        let revision = writer.put("a/new", "x", None).await.unwrap().header().unwrap().revision();
        while !revisions(&next(&mut stream).await).eq([revision]) {}
    }
    assert!(readers.try_join_next().is_none(), "a read has failed");
}

/// etcd-io/etcd#19064: the cost of a write grew with the watches.
#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_watches_get_a_burst_in_few_messages_without_a_later_write() {
    let (_store, mut client) = with_history(0).await;
    let mut stream = watch(&mut client, 1_000, 0).await;
    while next(&mut stream).await.watch_id() < 999 {}
    let began = std::time::Instant::now();
    for _ in 0..30 {
        client.put("a/1", "x", None).await.unwrap();
    }
    let pauses = began.elapsed().as_millis() / 250;
    let (mut events, mut messages) = (0, 0);
    while events < 30_000 {
        (events, messages) = (events + next(&mut stream).await.events().len(), messages + 1);
    }
    assert!(messages <= (pauses + 2) * 1_000, "{messages} messages");
}
