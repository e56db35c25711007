//! The ranges from which the operator serves this cluster: those of the options, and those that it publishes.
//!
//! Encryption recognises the pods of unknown nodes by them. The published ones are saved, and stay if the store loses them.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use kvstore::{Backend, Event, Following};
use model::{AddressKind, Node, Prefix};
use runtime::Tasks;
use tokio::sync::watch;
use wire::own;

use crate::{Args, pod_ranges};

const FILE: &str = "pod-pools";
/// Each takes a row of a map.
const MAX_RANGES: usize = 256;

pub(crate) struct ClusterPools {
    given: Vec<Prefix>,
    own_ips: Vec<IpAddr>,
    /// `None` unless the node encrypts, and has its ranges from the operator.
    key: Option<String>,
    file: PathBuf,
    known: watch::Sender<Vec<Prefix>>,
}

impl ClusterPools {
    pub(crate) fn restore(args: &Args, own: &Node, encrypts: bool) -> Self {
        let pools = Self {
            given: [&args.encryption.cluster_pool_ipv4_cidr[..], &args.encryption.cluster_pool_ipv6_cidr].concat(),
            own_ips: own.ips(AddressKind::InternalIp).collect(),
            key: (encrypts && pod_ranges::are_of_operator(args)).then(|| own::pod_pools_key(&own.cluster)),
            file: args.lib_dir.join(FILE),
            known: watch::Sender::default(),
        };
        let saved = pools.key.as_ref().and_then(|_| decode(&std::fs::read(&pools.file).ok()?));
        pools.announce(&saved.unwrap_or_default());
        pools
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Vec<Prefix>> {
        self.known.subscribe()
    }

    pub(crate) fn follow(mut self, tasks: &Tasks, store: Arc<dyn Backend>) {
        let Some(key) = self.key.take() else { return };
        let mut following = Following::key(store, key);
        tasks.spawn("cluster-pools", async move {
            loop {
                for event in following.next().await {
                    if let Event::Created(kv) | Event::Modified(kv) = event
                        && let Err(error) = self.take(&kv.value)
                    {
                        tracing::warn!(error = format!("{error:#}"), "cannot keep the operator's pools");
                    }
                }
            }
        });
    }

    fn take(&self, value: &[u8]) -> Result<()> {
        let published = decode(value).with_context(|| format!("they are no list of at most {MAX_RANGES} ranges"))?;
        self.announce(&published);
        let written = atomic_file::write(&self.file, value, atomic_file::PUBLIC);
        written.with_context(|| format!("write {}", self.file.display()))
    }

    /// A range that holds the node's own address is not only for pods.
    fn announce(&self, published: &[Prefix]) {
        let further = published.iter().filter(|pool| !self.given.contains(pool));
        let mut pools: Vec<Prefix> = self.given.iter().chain(further).copied().collect();
        pools.retain(|pool| !self.own_ips.iter().any(|ip| pool.contains(*ip)));
        self.known.send_replace(pools);
    }
}

fn decode(value: &[u8]) -> Option<Vec<Prefix>> {
    let ranges = own::decode_ranges(value).filter(|ranges| ranges.len() <= MAX_RANGES)?;
    Some(ranges.into_iter().map(|range| range.cidr).collect())
}
