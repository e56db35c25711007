//! The task that asks other nodes, and writes their proofs into the kernel.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use datapath::proofs::{Pair, Proofs};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use model::{AddressKind, Node};
use statedb::Snapshot;
use tables::{Alarm, NodeRow, replace_alarms};
use tokio::sync::watch;

use crate::credentials::Credentials;
use crate::ledger::{Answer, Ledger};
use crate::wanted::Wanted;
use crate::{Config, Tables, exchange};

/// How often the files are read.
const RELOAD: Duration = Duration::from_secs(5);
const AT_ONCE: usize = 256;

/// The kernel's map, and what it holds; `None` until it has been read.
struct Kernel(Proofs, Option<BTreeMap<Pair, u64>>);

pub(crate) async fn run(config: Config, tables: Tables, credentials: watch::Sender<Option<Arc<Credentials>>>) {
    let (mut policy, mut ipcache) = (tables.policy.changes(), tables.ipcache.changes());
    let (mut wanted, mut ledger, mut asking) = (Wanted::default(), Ledger::default(), FuturesUnordered::new());
    let mut kernel = Kernel(Proofs::new(&config.bpf_root), None);
    ledger.restore(kernel.0.read().unwrap_or_default());
    let (mut raised, mut unusable, mut reload) = (BTreeSet::new(), None, runtime::now());
    loop {
        let began = runtime::now();
        if began >= reload {
            reload = began + RELOAD;
            // While the files are wrong, the last good ones stay in use.
            unusable = Credentials::read(&config, runtime::wall()).map(Arc::new).map_or_else(Some, |new| {
                if credentials.send_replace(Some(Arc::clone(&new))).is_none_or(|old| old.trust != new.trust) {
                    ledger.ask_all_again();
                }
                None
            });
        }
        let ((rows, of_policy), (addresses, of_ipcache)) =
            (policy.drain_with_snapshot(), ipcache.drain_with_snapshot());
        if wanted.update(rows, addresses) {
            ledger.want(wanted.by_node());
        }
        let (now, nodes) = (wall_clock(), tables.nodes.snapshot());
        let is_complete = of_policy.is_initialised() && of_ipcache.is_initialised() && nodes.is_initialised();
        let due = ledger.tick(now, is_complete, AT_ONCE - asking.len());
        let by_address = if due.is_empty() { HashMap::new() } else { by_address(&config, &nodes) };
        for address in due {
            let (node, credentials) = (by_address.get(&address).cloned(), credentials.borrow().clone());
            asking.push(ask(&config, address, node, credentials).map(move |answer| (address, answer)));
        }
        let unwritten = kernel.write(ledger.proofs()).err();
        let alarms = [("certificate", &unusable), ("kernel", &unwritten)].into_iter().filter_map(|(name, error)| {
            Some(Alarm::new(
                format!("authentication/{name}"),
                format!("cannot authenticate pods: {:#}", error.as_ref()?),
            ))
        });
        replace_alarms(&tables.alarms, &mut raised, alarms.chain(failing_nodes(&ledger)).collect());

        // With many nodes, changes are gathered for as long as a round takes.
        runtime::sleep(runtime::now() - began).await;
        let next = ledger.next_due().filter(|_| asking.len() < AT_ONCE);
        tokio::select! {
            Some((address, answer)) = asking.next() => ledger.answered(address, answer, wall_clock()),
            () = policy.wait() => {}
            () = ipcache.wait() => {}
            () = runtime::sleep(next.map_or(RELOAD, |due| due.saturating_sub(now).min(RELOAD))) => {}
        }
        while let Some(Some((address, answer))) = asking.next().now_or_never() {
            ledger.answered(address, answer, wall_clock());
        }
    }
}

fn wall_clock() -> Duration {
    runtime::wall().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Of two nodes that name one address, that of our own cluster has it.
fn by_address(config: &Config, nodes: &Snapshot<NodeRow>) -> HashMap<IpAddr, Arc<Node>> {
    let (own, others): (Vec<_>, Vec<_>) =
        nodes.iter().map(|row| &row.node).partition(|it| it.cluster == config.cluster);
    let mut found = HashMap::new();
    for node in others.into_iter().chain(own) {
        let addresses = node.ips(AddressKind::InternalIp).chain(node.ips(AddressKind::ExternalIp));
        found.extend(addresses.map(|address| (address, Arc::clone(node))));
    }
    found
}

async fn ask(
    config: &Config,
    address: IpAddr,
    node: Option<Arc<Node>>,
    credentials: Option<Arc<Credentials>>,
) -> Answer {
    let Some(node) = node else { return Answer::Nothing("no node has this address".to_owned()) };
    let Some(credentials) = credentials else { return Answer::Nothing("this node has no certificate".to_owned()) };
    let (port, timeout) =
        (config.options.mesh_auth_mutual_listener_port, config.options.mesh_auth_mutual_connect_timeout);
    let answer = exchange::ask(&credentials, (address, port.get()).into(), &node.cluster, (config.name_of)(&node));
    let answer = tokio::time::timeout(timeout, answer).await;
    answer.unwrap_or_else(|_| Answer::Nothing(format!("no answer on TCP port {port}; is it open between the nodes?")))
}

fn failing_nodes(ledger: &Ledger) -> Option<Alarm> {
    let ((node, why), count) = (ledger.failures().next()?, ledger.failures().count());
    let others = if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
    let text = format!(
        "pods of the node {node}{others} are not authenticated, so rules that require it drop their packets: {why}"
    );
    Some(Alarm::new("authentication/nodes", text))
}

impl Kernel {
    fn write(&mut self, proofs: BTreeMap<Pair, u64>) -> Result<()> {
        let held = match self.1.take() {
            Some(held) => held,
            None => self.0.read()?.into_iter().collect(),
        };
        let new: Vec<_> =
            proofs.iter().filter(|(pair, end)| held.get(pair) != Some(end)).map(|(a, b)| (*a, *b)).collect();
        let gone: Vec<_> = held.into_keys().filter(|pair| !proofs.contains_key(pair)).collect();
        self.0.change(&new, &gone)?;
        self.1 = Some(proofs);
        Ok(())
    }
}
