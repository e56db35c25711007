//! Keeps a registered node's request in the store, and takes what the operator hands out later.
//!
//! | the operator's key has | the agent |
//! |---|---|
//! | a further range, with pools | uses it at once |
//! | the first range of a family | saves it and starts over: routers, routes and programs depend on the families |
//! | not a range that the node uses | keeps it, unless there is a [`Conflict`] |

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kvstore::{Backend, Event, follow};
use model::{DEFAULT_POOL, Node, PodRange, Prefix};
use netlink::Netlink;
use parking_lot::Mutex;
use statedb::{Reader, Writer};
use tables::{Alarm, Endpoint, Export, NodeRow};
use tokio::sync::{Notify, watch};
use wire::own;

use super::conflict::Conflict;
use super::{EVERY, Permit, mode, of_pools, saved, with_ranges};
use crate::{Args, range_check, registration};

/// Time between two looks for a conflict, and between two attempts to take a range.
const AGAIN: Duration = Duration::from_secs(10);

const ALARM: &str = "node/pod-ranges";

pub(crate) struct Inputs {
    pub(crate) store: Arc<dyn Backend>,
    pub(crate) args: Args,
    pub(crate) own: Node,
    pub(crate) permit: Permit,
    pub(crate) ipam: Arc<Mutex<ipam::Ipam>>,
    pub(crate) nodes: Reader<NodeRow>,
    pub(crate) endpoints: Reader<Endpoint>,
    pub(crate) exports: Writer<Export>,
    pub(crate) alarms: Writer<Alarm>,
    /// The ranges in use.
    pub(crate) ranges: watch::Sender<Vec<PodRange>>,
    pub(crate) start_over: Arc<Notify>,
}

/// Runs until the future is dropped.
pub(crate) async fn run(inputs: Inputs) {
    registration::registered(inputs.permit.standing.clone()).await;
    let key = own::ipam_node_key(&inputs.own.cluster, &inputs.own.name);
    let (mut follower, driver) = follow(Arc::clone(&inputs.store), key.clone());
    let take = async {
        // The last value of the key. A delete does not count: pods have addresses, and the operator writes it again.
        let mut given = None;
        loop {
            match inputs.take(given.as_deref()).await {
                Ok(Next::GoOn) => drop(inputs.alarms.delete(&ALARM.into())),
                Ok(Next::StartOver) => break,
                Err(error) => drop(inputs.alarms.upsert(Alarm::new(ALARM, format!("{error:#}")))),
            }
            let Ok(events) = tokio::time::timeout(AGAIN, follower.next()).await else { continue };
            let Some(events) = events else { return };
            for event in events {
                let (Event::Created(kv) | Event::Modified(kv)) = event else { continue };
                if kv.key == key.as_bytes() {
                    given = own::decode_ranges(&kv.value);
                    if given.is_none() {
                        tracing::error!("cannot read the pod address ranges that the operator gave this node");
                    }
                }
            }
        }
        inputs.start_over.notify_one();
        std::future::pending().await
    };
    tokio::select! {
        () = driver => {}
        () = inputs.ask() => {}
        () = take => {}
    }
}

enum Next {
    GoOn,
    StartOver,
}

// === impl Inputs ===

impl Inputs {
    /// Keeps the request up to date. Never returns.
    async fn ask(&self) {
        let key: Arc<str> = own::ipam_request_key(&self.own.cluster, &self.own.name).into();
        let export =
            |value: &[u8]| self.exports.upsert(Export { key: Arc::clone(&key), value: value.into(), leased: true });
        if !of_pools(&self.args) {
            export(mode(&self.args).as_str().as_bytes());
            return std::future::pending().await;
        }
        let mut asked = None;
        loop {
            let demand = self.args.ipam_multi_pool_pre_allocation.demand(&self.ipam.lock());
            if asked.as_ref() != Some(&demand) {
                export(&own::encode_demand(&demand));
                asked = Some(demand);
            }
            runtime::sleep(EVERY).await;
        }
    }

    /// Saves a range before it is used. Otherwise a restarted agent would not know it, and pods would lose their addresses.
    async fn take(&self, given: Option<&[PodRange]>) -> Result<Next> {
        let held = self.ranges.borrow().clone();
        self.save(&held)?;
        self.permit.handle_saved();
        let Some(given) = given else { return Ok(Next::GoOn) };
        let pods: Vec<Prefix> = self.endpoints.snapshot().iter().flat_map(|row| row.ips()).map(Prefix::host).collect();
        let used = held.iter().map(|range| range.cidr).chain(pods).collect();
        // The store's own alarms say if it does not answer.
        let conflict =
            Conflict::find(&*self.store, &self.own, self.nodes.snapshot(), used, given).await.unwrap_or(None);
        let mut ranges = held.clone();
        ranges.retain(|range| !conflict.as_ref().is_some_and(|conflict| conflict.overlaps(range.cidr)));
        for range in given {
            let is_wanted = of_pools(&self.args) || !ranges.iter().any(|it| it.cidr.family() == range.cidr.family());
            if is_wanted && !ranges.contains(range) {
                ranges.push(range.clone());
            }
        }
        let (first, now) = (with_ranges(&self.args, &ranges), &self.args);
        let are_first_kept = (first.ipv4_range, first.ipv6_range) == (now.ipv4_range, now.ipv6_range);
        if are_first_kept && conflict.is_none() {
            if ranges != held {
                self.save(&ranges)?;
                tracing::info!(ranges = %String::from_utf8_lossy(&own::encode_ranges(&ranges)), "got pod address ranges");
                self.ranges.send_replace(ranges);
            }
            return Ok(Next::GoOn);
        }
        check_usable(&first)
            .context("the node cannot use the pod ranges that the operator gave it, and keeps its own")?;
        self.save(&ranges)?;
        if let Some(conflict) = conflict {
            tracing::error!(owner = %conflict.node, "this node used pod addresses of another one, and gives them up");
            conflict.disconnect_pods(&self.endpoints.snapshot())?;
        }
        Ok(Next::StartOver)
    }

    fn save(&self, ranges: &[PodRange]) -> Result<()> {
        saved::save(&self.args.lib_dir, &self.own.name, ranges).context("the node cannot save its pod ranges")
    }
}

/// Checks that an agent can start with these options.
fn check_usable(args: &Args) -> Result<()> {
    ensure!(args.ipv4_range.or(args.ipv6_range).is_some(), "none is of the pool {DEFAULT_POOL}");
    let is_on = |devices: &str| {
        netlink::read_sysctl(&format!("net/ipv6/conf/{devices}/disable_ipv6")).is_ok_and(|value| value == "0")
    };
    ensure!(
        args.ipv6_range.is_none() || (is_on("all") && is_on("default")),
        "IPv6 is disabled: sysctl -w net.ipv6.conf.all.disable_ipv6=0 net.ipv6.conf.default.disable_ipv6=0"
    );
    range_check::check(args, &mut Netlink::open()?)
}

#[cfg(test)]
mod tests;
