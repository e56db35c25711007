//! The address ranges of this node's pods: from options, from the operator (`--ipam=cluster-pool`, `multi-pool`), or from
//! the Node object (`--ipam=kubernetes`).
//!
//! ```text
//!   ipam ──addresses needed──> ipam/requests/<node> ──operator──> ipam/nodes/<node> ──> own_node ──> ipam
//! ```
//! The agent saves its ranges on disk, so that it can start without a store. It keeps its request in the store as long
//! as it runs: the operator takes the ranges back from a node that has no request, no node key and no addresses left. A
//! running agent gets further ranges, but never loses one.

mod demand;
mod kubernetes;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use ipam::Mode;
use kvstore::{Backend, Event, Leases, Range, follow};
use model::{ClusterName, DEFAULT_POOL, NodeName, PodRange};
use netlink::Netlink;
use parking_lot::Mutex;
use runtime::Backoff;
use statedb::Writer;
use tables::Export;
use tokio::sync::watch;
use wire::own;

use crate::{Args, range_check};

pub use demand::PreAllocation;

/// Time between two reads of the operator's first answer, and between two checks of how many addresses pods need.
const EVERY: Duration = Duration::from_secs(1);

/// Shortest and longest wait after a failed request. A store that starts with the agent is ready within seconds.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(8));

/// After this many reads without an answer, the request is written again and a warning is logged.
const READS_BEFORE_WARNING: u32 = 15;

/// Returns where the node's ranges come from. [`crate::defaults`] has set the option by now.
pub(crate) fn mode(args: &Args) -> Mode {
    args.ipam.unwrap_or(Mode::Static)
}

/// Returns whether the agent learns its ranges only when it runs: from the operator, or from Kubernetes.
pub(crate) fn are_handed_out(args: &Args) -> bool {
    mode(args) != Mode::Static
}

/// Returns whether the operator hands out the ranges.
pub(crate) fn are_of_operator(args: &Args) -> bool {
    mode(args).is_of_operator()
}

/// Returns whether pods may name pools, and the operator adds ranges when pods need them.
pub(crate) fn of_pools(args: &Args) -> bool {
    mode(args) == Mode::MultiPool
}

/// Returns the options with the node's first ranges, and all its ranges. On the first start it waits for the operator.
///
/// # Errors
///
/// When options contradict each other, the store's options are invalid, or this machine cannot use its range.
pub(crate) async fn resolve(args: &Args, netlink: &mut Netlink) -> Result<(Args, Vec<PodRange>)> {
    if !are_handed_out(args) {
        return Ok((args.clone(), Vec::new()));
    }
    if args.ipv4_range.is_some() || args.ipv6_range.is_some() {
        let who = if mode(args) == Mode::Kubernetes { "Kubernetes" } else { "the operator" };
        bail!("with --ipam={} {who} assigns the ranges: remove --ipv4-range and --ipv6-range", mode(args));
    }
    let path = path(args);
    let saved = load(&path)?;
    if mode(args) == Mode::Kubernetes {
        let ranges = kubernetes::ranges(args, saved.as_deref()).await?;
        let resolved = with_ranges(args, &ranges);
        range_check::check(&resolved, netlink)
            .context("Kubernetes gave this node a range that it cannot use: see spec.podCIDRs of its Node object")?;
        if saved.as_ref() != Some(&ranges) {
            save(&path, &ranges).with_context(|| format!("write {}", path.display()))?;
        }
        return Ok((resolved, ranges));
    }
    if let Some(ranges) = saved {
        return Ok((with_ranges(args, &ranges), ranges));
    }
    let ranges = ask(args).await?;
    let resolved = with_ranges(args, &ranges);
    let key = own::ipam_node_key(&args.own.name, &args.node()?);
    // Check before saving, so that the next start asks the operator again.
    range_check::check(&resolved, netlink).with_context(|| {
        format!(
            "the operator gave this node a range that it cannot use: give the operator another \
             --cluster-pool-ipv4-cidr, then run `causeway kvstore delete {key}` and start the agent again"
        )
    })?;
    save(&path, &ranges).with_context(|| format!("write {}", path.display()))?;
    Ok((resolved, ranges))
}

fn with_ranges(args: &Args, ranges: &[PodRange]) -> Args {
    let default = || ranges.iter().filter(|range| *range.pool == *DEFAULT_POOL).map(|range| range.cidr);
    let family = |ipv4| default().find(|range| range.is_ipv4() == ipv4);
    Args { ipv4_range: family(true), ipv6_range: family(false), ..args.clone() }
}

/// Inputs of the task that requests ranges for a running agent.
pub(crate) struct Inputs {
    pub(crate) store: Arc<dyn Backend>,
    pub(crate) cluster: ClusterName,
    pub(crate) node: NodeName,
    pub(crate) file: PathBuf,
    pub(crate) pre_allocation: PreAllocation,
    pub(crate) ipam: Arc<Mutex<ipam::Ipam>>,
    pub(crate) exports: Writer<Export>,
    pub(crate) ranges: watch::Sender<Vec<PodRange>>,
}

/// Requests the addresses that pods need, and adds the ranges handed out. Runs until the future is dropped.
pub(crate) async fn run(inputs: Inputs) {
    let request: Arc<str> = own::ipam_request_key(&inputs.cluster, &inputs.node).into();
    let (mut follower, driver) = follow(Arc::clone(&inputs.store), own::ipam_node_key(&inputs.cluster, &inputs.node));
    let ask = async {
        let mut asked = None;
        loop {
            let demand = inputs.pre_allocation.demand(&inputs.ipam.lock());
            if asked.as_ref() != Some(&demand) {
                let value = own::encode_demand(&demand).into();
                inputs.exports.upsert(Export { key: Arc::clone(&request), value, leased: true });
                asked = Some(demand);
            }
            runtime::sleep(EVERY).await;
        }
    };
    let take = async {
        while let Some(events) = follower.next().await {
            for event in events {
                // Ignore a deleted key: pods have addresses in its ranges, and the operator writes it again.
                let (Event::Created(kv) | Event::Modified(kv)) = event else { continue };
                inputs.take(&kv.key, &kv.value);
            }
        }
    };
    tokio::select! {
        () = driver => {}
        () = ask => {}
        () = take => {}
    }
}

// === impl Inputs ===

impl Inputs {
    /// Adds ranges that are new. The node keeps its existing ranges, whatever the key says.
    fn take(&self, key: &[u8], value: &[u8]) {
        if key != own::ipam_node_key(&self.cluster, &self.node).as_bytes() {
            return;
        }
        let Some(given) = own::decode_ranges(value) else {
            tracing::error!("cannot read the pod address ranges that the operator gave this node");
            return;
        };
        let mut ranges = self.ranges.borrow().clone();
        ranges.extend(given.into_iter().filter(|range| !self.ranges.borrow().contains(range)));
        if ranges.len() == self.ranges.borrow().len() {
            return;
        }
        // Save first. Otherwise a restarted agent would not know the range, and its pods would lose their addresses.
        if let Err(error) = save(&self.file, &ranges) {
            tracing::error!(
                %error, file = %self.file.display(),
                "cannot save new pod address ranges, so they are not used"
            );
            return;
        }
        tracing::info!(ranges = %String::from_utf8_lossy(value), "got pod address ranges");
        self.ranges.send_replace(ranges);
    }
}

pub(crate) fn path(args: &Args) -> PathBuf {
    args.lib_dir.join("pod-ranges")
}

fn save(path: &Path, ranges: &[PodRange]) -> std::io::Result<()> {
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    atomic_file::write(path, own::encode_ranges(ranges), atomic_file::PUBLIC)
}

fn load(path: &PathBuf) -> Result<Option<Vec<PodRange>>> {
    match std::fs::read(path) {
        Ok(bytes) => {
            let ranges = own::decode_ranges(&bytes).filter(|ranges| !ranges.is_empty());
            let ranges =
                ranges.with_context(|| format!("{} holds no ranges: remove it to ask again", path.display()))?;
            Ok(Some(ranges))
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("read {}", Path::display(path))),
    }
}

/// Asks the operator for ranges until it answers.
async fn ask(args: &Args) -> Result<Vec<PodRange>> {
    let (node, ipam) = (args.node()?, mode(args));
    let store = kvstore::Options::parse(&args.kvstore_opt)?.connect().await?;
    let leases = Leases::new(Arc::clone(&store) as Arc<dyn Backend>, args.kvstore_lease_ttl);
    let request = own::ipam_request_key(&args.own.name, &node);
    let wanted = match of_pools(args) {
        true => own::encode_demand(&args.ipam_multi_pool_pre_allocation.at_first()),
        false => ipam.as_str().as_bytes().to_vec(),
    };
    let answer = Range::key(own::ipam_node_key(&args.own.name, &node));
    let mut backoff = Backoff::new(RETRY.0, RETRY.1);
    // Reads since the request was last written. It is written again at times, because the store may have lost it.
    let mut looks = 0;
    loop {
        let asked = match looks {
            0 => leases.put(request.clone().into(), wanted.clone().into()).await.map(drop),
            _ => Ok(()),
        };
        let found = match asked {
            Ok(()) => store.range(answer.clone()).await.map(|found| found.kvs.into_iter().next()),
            Err(error) => Err(error),
        };
        match found {
            Ok(Some(kv)) => {
                let ranges = own::decode_ranges(&kv.value).filter(|ranges| !ranges.is_empty());
                tracing::info!(ranges = %String::from_utf8_lossy(&kv.value), "got pod address ranges");
                return ranges.context("cannot read the pod address ranges that the operator gave this node");
            }
            Ok(None) => {
                backoff.reset();
                looks = (looks + 1) % READS_BEFORE_WARNING;
                if looks == 0 {
                    tracing::warn!(
                        "waiting for a pod address range: check that the operator runs and is not set to --ipam=static"
                    );
                }
                runtime::sleep(EVERY).await;
            }
            Err(error) => {
                looks = 0;
                let wait = backoff.next(1.0);
                tracing::warn!(error = error.full(), ?wait, "cannot ask the store for pod address ranges");
                runtime::sleep(wait).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kvstore::fake::Fake;

    use super::*;

    /// A running agent adds new ranges, saves them on disk, and keeps them when their key is deleted.
    #[tokio::test(start_paused = true)]
    async fn a_node_asks_for_what_pods_need_and_keeps_what_it_got() {
        let folder = tempfile::tempdir().unwrap();
        let fake = Fake::new();
        let first = PodRange::new("default", "10.0.0.0/29".parse().unwrap());
        let ipam = ipam::Ipam::open([first.cidr], &folder.path().join("ipam.json")).unwrap();
        let ipam = Arc::new(Mutex::new(ipam));
        let ((exports, told), (ranges, mut seen)) = (statedb::table::<Export>(), watch::channel(vec![first]));
        let file = folder.path().join("pod-ranges");
        let inputs = Inputs {
            store: Arc::new(fake.clone()),
            cluster: "east".parse().unwrap(),
            node: "a".parse().unwrap(),
            file: file.clone(),
            pre_allocation: "default=2".parse().unwrap(),
            ipam: Arc::clone(&ipam),
            exports,
            ranges,
        };
        let story = async {
            let asks =
                |text: &'static str| told.wait_for(move |rows| rows.iter().any(|row| *row.value == *text.as_bytes()));
            asks("default=2/0").await;
            ipam.lock().allocate("pod", &ipam::PoolNames::default()).unwrap();
            asks("default=3/0").await;
            let blue = ipam::PoolNames { ipv4: "blue".into(), ..ipam::PoolNames::default() };
            assert!(ipam.lock().allocate("painted", &blue).is_err());
            asks("blue=1/0,default=3/0").await;
            let key = "causeway/v1/east/ipam/nodes/a";
            fake.put(key.into(), "10.0.0.0/29,blue=10.5.0.0/28".into(), None).await.unwrap();
            seen.wait_for(|ranges| ranges.len() == 2).await.unwrap();
            fake.delete(key.into()).await.unwrap();
            fake.put(key.into(), "10.9.0.0/29".into(), None).await.unwrap();
            seen.wait_for(|ranges| ranges.len() == 3).await.unwrap();
            let saved = load(&file).unwrap().unwrap();
            assert_eq!(own::encode_ranges(&saved), b"10.0.0.0/29,blue=10.5.0.0/28,10.9.0.0/29");
        };
        tokio::select! {
            () = run(inputs) => panic!("it ended"),
            done = tokio::time::timeout(Duration::from_secs(60), story) => done.expect("it asks and takes"),
        }
    }
}
