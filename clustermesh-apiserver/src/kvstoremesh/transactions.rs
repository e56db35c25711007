//! Combines the transactions of all mirrors: those that arrive while requests are in flight share the next request. So
//! a limit on requests per second does not limit the number of changes.
//!
//! Readers take several deletes at one revision for a lease that ended. Deletes of different clusters may still share a
//! revision, because each reader of deletes follows a single cluster.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::Arc;

use futures_util::stream::{FuturesUnordered, StreamExt};
use kvstore::{Backend, Error, Header, Op, Txn};
use tokio::sync::{mpsc, oneshot};

use super::core::{MAX_BYTES, MAX_OPS};

/// Requests in flight at a time. With more of them, fewer transactions would share a request, and requests
/// would wait for the rate limit.
const AT_ONCE: usize = 4;

pub(super) struct Writes(mpsc::UnboundedSender<Write>);

/// A transaction of one mirror. A mirror waits for the answer before it sends the next one, so the
/// queue has at most one per mirror.
struct Write {
    ops: Vec<Op>,
    answer: oneshot::Sender<Result<Header, Error>>,
}

// === impl Writes ===

impl Writes {
    /// The returned future sends the transactions until it is dropped.
    pub(super) fn new(store: Arc<dyn Backend>) -> (Self, impl Future<Output = ()> + Send) {
        let (sender, queue) = mpsc::unbounded_channel();
        (Self(sender), run(store, queue))
    }

    /// Applies all operations or none, possibly in one request with those of other mirrors.
    pub(super) async fn txn(&self, ops: Vec<Op>) -> Result<Header, Error> {
        let (answer, answered) = oneshot::channel();
        self.0.send(Write { ops, answer }).ok();
        match answered.await {
            Ok(answer) => answer,
            // The process is stopping.
            Err(_) => std::future::pending().await,
        }
    }
}

async fn run(store: Arc<dyn Backend>, mut queue: mpsc::UnboundedReceiver<Write>) {
    let (mut waiting, mut out) = (VecDeque::new(), FuturesUnordered::new());
    loop {
        tokio::select! {
            Some(write) = queue.recv() => waiting.push_back(write),
            Some(()) = out.next() => {}
            else => return,
        }
        waiting.extend(std::iter::from_fn(|| queue.try_recv().ok()));
        while out.len() < AT_ONCE && !waiting.is_empty() {
            out.push(send(&*store, take(&mut waiting)));
        }
    }
}

/// Takes the first transaction, and those after it that fit into the same request.
fn take(waiting: &mut VecDeque<Write>) -> Vec<Write> {
    let (mut ops, mut bytes) = (0, 0);
    let fit = waiting.iter().take_while(|write| {
        ops += write.ops.len();
        bytes += write.ops.iter().map(size).sum::<usize>();
        ops <= MAX_OPS && bytes <= MAX_BYTES
    });
    let count = fit.count().max(1);
    // Skip transactions whose mirror no longer waits for the answer.
    waiting.drain(..count).filter(|write| !write.answer.is_closed()).collect()
}

async fn send(store: &dyn Backend, writes: Vec<Write>) {
    let txn = |writes: &[Write]| store.txn(Txn::when([]).then(writes.iter().flat_map(|write| write.ops.clone())));
    if writes.is_empty() {
        return;
    }
    let answer = txn(&writes).await;
    let refused = answer.as_ref().is_err_and(|error| !error.is_retryable());
    for write in writes {
        // If the store refuses the combined request, send each transaction alone: then only the invalid one fails.
        let answer = if refused { txn(std::slice::from_ref(&write)).await } else { answer.clone() };
        write.answer.send(answer.map(|answer| answer.header)).ok();
    }
}

fn size(op: &Op) -> usize {
    match op {
        Op::Put { key, value, .. } => key.len() + value.len(),
        Op::Delete { key } | Op::DeletePrefix { prefix: key } => key.len(),
        Op::Range(_) | Op::Txn(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use futures_util::future::join_all;
    use kvstore::fake::Fake;
    use kvstore::{Cause, Client, ClientOptions, LeaseId, Range};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn changes_of_hundreds_of_clusters_share_requests_and_only_the_wrong_one_fails() {
        let fake = Fake::new();
        // The rate limit of a mirror in Cilium's chart, in requests per second.
        let client = Client::new(Arc::new(fake.clone()), ClientOptions { qps: 100, ..ClientOptions::default() });
        let (writes, driver) = Writes::new(client);
        let put = |number: u32, lease| {
            let (key, value) = (format!("k/{number:03}").into(), "v".into());
            writes.txn(vec![Op::Put { key, value, lease }])
        };
        let began: Instant = runtime::now();
        let all = async {
            for _ in 0..10 {
                assert!(join_all((0..255).map(|number| put(number, None))).await.iter().all(Result::is_ok));
            }
            let took = runtime::now() - began;
            assert!(took < Duration::from_secs(1), "{took:?} for 2,550 changes");
            let lease = |number| (number == 7).then_some(LeaseId(99));
            join_all((300..320).map(|number| put(number, lease(number - 300)))).await
        };
        let answers = tokio::select! {
            answers = all => answers,
            () = driver => panic!("nobody writes"),
        };
        let failed: Vec<usize> = (0..20).filter(|&at| answers[at].is_err()).collect();
        assert_eq!(failed, [7], "{answers:?}");
        assert_eq!(answers[7].as_ref().unwrap_err().cause, Cause::LeaseNotFound);
        assert_eq!(fake.range(Range::prefix("k/")).await.unwrap().kvs.len(), 255 + 19);
    }
}
