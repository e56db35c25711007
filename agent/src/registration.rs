//! Registers the node's name and addresses in the store. Two machines with the same name or address would overwrite
//! each other's keys again and again.
//!
//! ```text
//!   our nodes were listed ──> who holds the name, who the addresses? ──nobody, or we──> claim, then publish the node
//!                                └── somebody whose lease lives ──> refused: an alarm, asked again until it ends
//! ```
//! If another machine takes over the registration of a running agent, the agent stops: somebody started that machine
//! with `--take-over`, or the lease had ended.
//!
//! A cloned disk has the ID of its original. It differs from a machine that has moved to another address in that the
//! registered agent still runs.

mod claim;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use kvstore::{Backend, Compare, Error, Event, KeyValue, Leases, Op, Range, Txn, follow};
use model::{Node, Source};
use runtime::Backoff;
use statedb::{Reader, Writer};
use tables::{Alarm, Export, NodeRow};
use tokio::sync::watch;
use wire::own::{self, Registration};

use claim::{Holder, judge};

/// Longest time between two attempts to register. After a failed request, the first wait is shorter.
const RETRY: Duration = Duration::from_secs(5);
const FIRST_RETRY: Duration = Duration::from_secs(1);

/// How long the registered agent has to answer if it has our boot ID. It is then nearly always this one, with a new address.
const SAME_BOOT_ANSWERS_WITHIN: Duration = Duration::from_secs(2);

const ALARM: &str = "node/registration";

const ID_FILE: &str = model::Defaults::REGISTRATION_FILE;

/// How far the registration is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Standing {
    /// The first attempt has not ended.
    Unknown,
    /// This machine may be a clone of the registered one.
    InDoubt,
    /// The store failed the last attempt.
    Failed,
    /// Another machine holds the name or an address; with the reason.
    Refused(Arc<str>),
    Registered,
}

pub(crate) struct Inputs {
    pub(crate) store: Arc<dyn Backend>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) nodes: Reader<NodeRow>,
    pub(crate) exports: Writer<Export>,
    pub(crate) alarms: Writer<Alarm>,
    pub(crate) own: Node,
    /// Random ID of this machine's installation.
    pub(crate) id: String,
    /// Register even if another machine holds the name or an address (`--take-over`).
    pub(crate) take_over: bool,
    pub(crate) standing: watch::Sender<Standing>,
}

/// Whether an agent of any release has run with this directory.
pub(crate) fn has_id(lib_dir: &Path) -> bool {
    lib_dir.join(ID_FILE).exists()
}

/// Returns the installation's ID. The first start creates it.
pub(crate) fn id(lib_dir: &Path) -> Result<String> {
    let path: PathBuf = lib_dir.join(ID_FILE);
    match std::fs::read_to_string(&path) {
        Ok(id) if !id.trim().is_empty() => Ok(id.trim().to_owned()),
        _ => {
            let id = format!("{:032x}", rand::random::<u128>());
            let failed = || format!("write {}", path.display());
            std::fs::create_dir_all(lib_dir).with_context(failed)?;
            std::fs::write(&path, &id).with_context(failed)?;
            Ok(id)
        }
    }
}

/// Keeps the lease of the agent's last run, if that was on this machine, with these addresses and since its last boot.
pub(crate) fn inherit_lease(leases: &Leases, node: &Node, id: &str) {
    let value = own::encode_registration(&registration(node, id));
    leases.inherit_from(own::node_key(&node.cluster, &node.name).into(), value.into());
}

fn registration(node: &Node, id: &str) -> Registration {
    Registration { id: id.to_owned(), boot_id: node.boot_id.to_string(), addresses: claim::internal(node).collect() }
}

/// Waits until this machine is registered as the node.
pub(crate) async fn registered(mut standing: watch::Receiver<Standing>) {
    // The sender is gone only if the process is stopping.
    if standing.wait_for(|standing| *standing == Standing::Registered).await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Registers the node, and watches the registration. Ends if another machine takes the name.
pub(crate) async fn run(inputs: Inputs) {
    let key = own::node_key(&inputs.own.cluster, &inputs.own.name);
    // Holders of our addresses are known only after the nodes have been listed.
    inputs.nodes.wait_for(|rows| !rows.pending().any(|source| source == tables::KVSTORE)).await;
    inputs.register(&key).await;
    let registration = inputs.registration();
    let value = own::encode_registration(&registration);
    // From now on the exporter keeps the key, like the agent's other keys.
    inputs.exports.upsert(Export { key: key.clone().into(), value: value.into(), leased: true });
    inputs.standing.send_replace(Standing::Registered);
    let (mut follower, driver) = follow(Arc::clone(&inputs.store), key.clone());
    let watch = async {
        while let Some(events) = follower.next().await {
            for event in events {
                let (Event::Created(kv) | Event::Modified(kv)) = event else { continue };
                let holder = own::decode_registration(&kv.value);
                let is_other = |it: &Registration| it.id != registration.id || claim::is_elsewhere(it, &registration);
                if kv.key == key.as_bytes() && holder.as_ref().is_some_and(is_other) {
                    return holder;
                }
            }
        }
        None
    };
    let holder = tokio::select! {
        () = driver => None,
        holder = watch => holder,
    };
    if let Some(holder) = holder {
        let addresses = claim::text(&holder.addresses);
        tracing::error!(
            node = %inputs.own.name, boot_id = holder.boot_id, addresses,
            "another machine has taken over the name of this node"
        );
    }
}

// === impl Inputs ===

impl Inputs {
    fn registration(&self) -> Registration {
        registration(&self.own, &self.id)
    }

    async fn register(&self, key: &str) {
        let mut said = String::new();
        let mut backoff = Backoff::new(FIRST_RETRY, RETRY);
        // Once known, it holds while the original restarts its agent.
        let mut is_clone = false;
        loop {
            let refused = match self.try_once(key, &mut is_clone).await {
                Ok(None) => break,
                Ok(Some(refused)) => refused,
                Err(error) => {
                    tracing::debug!(error = error.full(), "cannot register the node yet");
                    if said.is_empty() {
                        self.standing.send_replace(Standing::Failed);
                    }
                    runtime::sleep(backoff.next(1.0)).await;
                    continue;
                }
            };
            if said != refused {
                tracing::error!(node = %self.own.name, refused, "the node cannot register");
            }
            self.alarms.upsert(Alarm::new(ALARM, refused.as_str()));
            self.standing.send_replace(Standing::Refused(refused.as_str().into()));
            said = refused;
            runtime::sleep(RETRY).await;
        }
        self.alarms.delete(&ALARM.into());
    }

    /// Tries once to register. Returns the reason if another machine holds the name or an address.
    async fn try_once(&self, key: &str, is_clone: &mut bool) -> Result<Option<String>, Error> {
        let registered = self.store.range(Range::key(key.to_owned())).await?.kvs.pop();
        let mut holders = Vec::new();
        holders.extend(self.holder(&self.own.name, registered.as_ref()).await?);
        if let Some(holder) = holders.first().filter(|_| !self.take_over && !*is_clone) {
            *is_clone = self.is_clone_of(holder).await?;
        }
        let addresses: Vec<IpAddr> = claim::internal(&self.own).collect();
        let twins: Vec<Arc<Node>> = {
            let rows = self.nodes.snapshot();
            let twin = |row: &&statedb::RowRef<NodeRow>| {
                row.node.cluster == self.own.cluster
                    && row.node.source == Source::Kvstore
                    && row.node.name != self.own.name
                    && claim::internal(&row.node).any(|ip| addresses.contains(&ip))
            };
            rows.iter().filter(twin).map(|row| Arc::clone(&row.node)).collect()
        };
        for twin in twins {
            let twin_key = own::node_key(&twin.cluster, &twin.name);
            let registered = self.store.range(Range::key(twin_key)).await?.kvs.pop();
            holders.extend(self.holder(&twin.name, registered.as_ref()).await?);
        }
        if let Some(refused) =
            holders.first().filter(|_| *is_clone).and_then(|it| claim::refuse_clone(it, &self.registration()))
        {
            return Ok(Some(refused));
        }
        if let Some(refused) = judge(&self.own.name, &self.registration(), &holders, self.take_over) {
            return Ok(Some(refused));
        }
        let unchanged = match &registered {
            Some(kv) => Compare::ModRevision(kv.key.clone(), kv.mod_revision),
            None => Compare::Version(key.to_owned().into(), 0),
        };
        let lease = self.leases.lease_for(&key.to_owned().into()).await?;
        let put = Op::put(key.to_owned(), own::encode_registration(&self.registration()), Some(lease));
        let answer = self.store.txn(Txn::when([unchanged]).then([put])).await.inspect_err(|error| {
            if error.cause == kvstore::Cause::LeaseNotFound {
                self.leases.handle_lease_not_found(lease);
            }
        })?;
        Ok((!answer.succeeded).then(|| format!("node name {} is being claimed by another machine", self.own.name)))
    }

    /// Whether the holder of our name is this installation at another address, and its agent runs.
    async fn is_clone_of(&self, holder: &Holder) -> Result<bool, Error> {
        let own = self.registration();
        if claim::refuse_clone(holder, &own).is_none() {
            return Ok(false);
        }
        self.standing.send_replace(Standing::InDoubt);
        let within = match holder.registration.boot_id == own.boot_id {
            true => SAME_BOOT_ANSWERS_WITHIN,
            false => reflector::AGENT_ANSWERS_WITHIN,
        };
        reflector::is_agent_running(&*self.store, &self.own.cluster, &self.own.name, within).await
    }

    /// Returns the holder of a name: from its registration, or else from the node's key, because Cilium's own agents
    /// write no registration.
    async fn holder(&self, name: &model::NodeName, registered: Option<&KeyValue>) -> Result<Option<Holder>, Error> {
        let node_key = wire::node::key(&self.own.cluster, name);
        let node = self.store.range(Range::key(node_key.clone())).await?.kvs.pop();
        let node = node.filter(|kv| !wire::node::is_removed(&kv.value));
        let (registration, lease) = match (registered, &node) {
            (Some(kv), _) => (own::decode_registration(&kv.value).unwrap_or_default(), kv.lease),
            (None, Some(kv)) => {
                let node = wire::node::decode(&node_key, name.as_str(), &kv.value).ok();
                let addresses = node.iter().flat_map(claim::internal).collect();
                let boot_id = node.map(|node| node.boot_id.to_string()).unwrap_or_default();
                (Registration { id: String::new(), boot_id, addresses }, kv.lease)
            }
            (None, None) => return Ok(None),
        };
        let left = match lease {
            // A key without a lease does not prove that its writer still runs.
            None => None,
            Some(lease) => match self.store.lease_time_left(lease).await {
                Ok(left) => Some(left),
                Err(error) if error.cause == kvstore::Cause::LeaseNotFound => None,
                Err(error) => return Err(error),
            },
        };
        Ok(Some(Holder { name: name.clone(), registration, left }))
    }
}

#[cfg(test)]
mod tests {
    use kvstore::{KEY_LEASE_TTL, fake::Fake};
    use model::{AddressKind, ClusterId, NodeAddress};

    use super::*;

    const KEY: &str = "causeway/v1/east/nodes/n1";

    fn node(ip: &str) -> Node {
        let mut node = Node::new("n1".parse().unwrap(), "east".parse().unwrap(), ClusterId::try_new(1).unwrap());
        node.addresses.push(NodeAddress { kind: AddressKind::InternalIp, ip: ip.parse().unwrap() });
        node
    }

    struct Bench {
        fake: Fake,
        alarms: Reader<Alarm>,
        exports: Reader<Export>,
    }

    fn start(fake: &Fake, ip: &str, id: &str) -> (Bench, impl Future<Output = ()>, impl Future<Output = ()>) {
        let store: Arc<dyn Backend> = Arc::new(fake.clone());
        let ((_, nodes), (exports, told), (alarms, seen)) = (statedb::table(), statedb::table(), statedb::table());
        let leases = Leases::new(Arc::clone(&store), KEY_LEASE_TTL);
        let (standing, seen_standing) = watch::channel(Standing::Unknown);
        let (own, id) = (node(ip), id.to_owned());
        let inputs = Inputs { store, leases, nodes, exports, alarms, own, id, take_over: false, standing };
        (Bench { fake: fake.clone(), alarms: seen, exports: told }, run(inputs), registered(seen_standing))
    }

    /// Two machines with one name overwrote each other's node key for ever, and their pods lost their routes in turns.
    #[tokio::test(start_paused = true)]
    async fn a_name_in_use_is_refused_until_its_holders_lease_ends_and_a_node_that_lost_its_name_stops() {
        let fake = Fake::new();
        let lease = fake.lease_grant(Duration::from_secs(900)).await.unwrap().id;
        let theirs = wire::node::encode(&node("192.0.2.9"));
        fake.put("cilium/state/nodes/v1/east/n1".into(), theirs.into(), Some(lease)).await.unwrap();
        let (bench, node, registered) = start(&fake, "192.0.2.1", "us");
        let story = async {
            bench.alarms.wait_for(|alarms| alarms.text().contains("held by 192.0.2.9 (boot id unknown)")).await;
            assert!(bench.exports.snapshot().is_empty(), "nothing is published");
            bench.fake.advance(Duration::from_secs(901));
            registered.await;
            assert!(bench.alarms.snapshot().is_empty());
            let kv = bench.fake.range(Range::key(KEY)).await.unwrap().kvs.pop().unwrap();
            assert_eq!((&kv.value[..], kv.lease.is_some()), (&b"us - 192.0.2.1"[..], true));
            assert!(bench.exports.snapshot().get(&KEY.into()).is_some(), "kept from now on");
            // The agent ignores changes that it made itself: they have its own ID.
            bench.fake.put(KEY.into(), "us b1 192.0.2.1".into(), None).await.unwrap();
            tokio::time::sleep(Duration::from_secs(60)).await;
            bench.fake.put(KEY.into(), "them b1 192.0.2.9".into(), None).await.unwrap();
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = node => {}
            () = story => {}
            () = tokio::time::sleep(Duration::from_secs(3600)) => panic!("it goes on under a name that is not its own"),
        }
    }

    /// Agent and store often start at the same time. The registration then took 15 s.
    #[tokio::test(start_paused = true)]
    async fn a_store_that_comes_a_moment_later_is_asked_again_after_a_second() {
        let fake = Fake::new();
        fake.set_unavailable(true);
        let (_bench, node, registered) = start(&fake, "192.0.2.1", "us");
        let story = async {
            tokio::time::sleep(Duration::from_millis(500)).await;
            fake.set_unavailable(false);
            tokio::time::timeout(Duration::from_secs(1), registered).await.unwrap();
        };
        tokio::select! {
            () = node => panic!("it ended"),
            () = story => {}
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_machine_that_moved_keeps_its_name() {
        let fake = Fake::new();
        let lease = fake.lease_grant(Duration::from_secs(900)).await.unwrap().id;
        fake.put(KEY.into(), "us b0 192.0.2.9".into(), Some(lease)).await.unwrap();
        let (_bench, node, registered) = start(&fake, "192.0.2.1", "us");
        tokio::select! {
            () = node => panic!("it ended"),
            done = tokio::time::timeout(Duration::from_secs(4), registered) => done.unwrap(),
        }
    }

    /// A cloned disk passed for its original at a new address, and both published one name and one range.
    #[tokio::test(start_paused = true)]
    async fn a_clone_is_refused_if_its_original_runs() {
        let check = async |original_runs: bool| {
            let fake = Fake::new();
            let lease = Some(fake.lease_grant(Duration::from_secs(900)).await.unwrap().id);
            let publish = async || {
                let value = wire::node::encode(&node("192.0.2.9"));
                fake.put("cilium/state/nodes/v1/east/n1".into(), value.into(), lease).await.unwrap();
            };
            fake.put(KEY.into(), "us b0 192.0.2.9".into(), lease).await.unwrap();
            publish().await;
            let (bench, node, registered) = start(&fake, "192.0.2.1", "us");
            let original = async {
                tokio::time::sleep(Duration::from_secs(1)).await;
                if original_runs {
                    publish().await;
                }
                tokio::time::sleep(Duration::from_secs(60)).await;
            };
            tokio::select! {
                () = node => panic!("it ended"),
                () = registered => "registered".to_owned(),
                () = original => bench.alarms.snapshot().text(),
            }
        };
        assert!(check(true).await.contains("a copy of the one at 192.0.2.9"));
        assert_eq!(check(false).await, "registered");
    }

    #[test]
    fn an_installation_keeps_its_id() {
        let folder = tempfile::tempdir().unwrap();
        let first = id(folder.path()).unwrap();
        assert_eq!(first.len(), 32);
        assert_eq!(id(folder.path()).unwrap(), first);
    }
}
