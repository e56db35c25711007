//! Another client of the store, on its host and with a thread of its own. It times a put and a read, again and again.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use kvstore::{Backend, Client, ClientOptions, Etcd, EtcdConfig, Range};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};

use crate::bed::Bed;
use crate::content::CLUSTER;

const KEY: &str = "bench/bystander";
const EVERY: Duration = Duration::from_millis(50);

pub(crate) struct Bystander {
    runtime: Runtime,
    client: Arc<Client>,
    times: Arc<Mutex<Vec<Duration>>>,
}

impl Bystander {
    pub(crate) fn start(bed: &Bed) -> Result<Self> {
        let netns = netlink::Namespace::open(&bed.mesh.cluster(CLUSTER)?.store_netns)?;
        let runtime = netns.enter(|| Builder::new_multi_thread().worker_threads(1).enable_all().build())??;
        let etcd = Etcd::connect(&EtcdConfig::insecure(bed.shared.endpoints[0].clone()), false)?;
        let client = Client::new(Arc::new(etcd), ClientOptions { qps: 0, ..ClientOptions::default() });
        let times = Arc::default();
        runtime.spawn(ask(Arc::clone(&client), Arc::clone(&times)));
        Ok(Self { runtime, client, times })
    }

    /// Those of the requests that were answered since the last call.
    pub(crate) fn take_times(&self) -> Vec<Duration> {
        std::mem::take(&mut self.times.lock())
    }

    /// Discards the whole history.
    pub(crate) fn compact(&self) -> Result<()> {
        let revision = self.runtime.block_on(self.client.status())?.header.revision;
        Ok(self.runtime.block_on(self.client.compact(revision))?)
    }

    pub(crate) fn count(&self, prefix: &str) -> Result<usize> {
        Ok(self.runtime.block_on(self.client.range(Range { limit: 1, ..Range::prefix(prefix.to_owned()) }))?.count)
    }
}

/// A request does not wait for the one before, or a stall would count only once. Its time includes retries.
async fn ask(client: Arc<Client>, times: Arc<Mutex<Vec<Duration>>>) {
    let (mut requests, mut ticks) = (tokio::task::JoinSet::new(), tokio::time::interval(EVERY));
    for is_put in [true, false].into_iter().cycle() {
        ticks.tick().await;
        while requests.try_join_next().is_some() {}
        let (client, times, began) = (Arc::clone(&client), Arc::clone(&times), Instant::now());
        requests.spawn(async move {
            while !match is_put {
                true => client.put(KEY.into(), "x".into(), None).await.is_ok(),
                false => client.range(Range::key(KEY)).await.is_ok(),
            } {
                tokio::time::sleep(EVERY).await;
            }
            times.lock().push(began.elapsed());
        });
    }
}
