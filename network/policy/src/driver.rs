//! The task that runs [`Core`] on the tables.

mod named_ports;
mod proxy;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::{NumericIdentity, PortRule, ReservedIdentity, Rule};
use statedb::{Change, Changes, Initializer, Reader, Row, Snapshot, Writer};
use tables::{Endpoint, Identity, IpClaim, IpcacheRow, PolicyMapRow, PolicyProgress, PolicyRule};

use self::named_ports::{NamedPorts, Pod};
pub use self::proxy::Proxy;
use crate::{Core, Host, Options, RowOp, SelectorRow};

/// The tables that policy reads and writes, and a time limit.
pub struct Inputs {
    /// The rules in force.
    pub rules: Reader<PolicyRule>,
    /// Every identity with its labels.
    pub identities: Reader<Identity>,
    /// The local endpoints. Each of their identities has a set of policy rows.
    pub endpoints: Reader<Endpoint>,
    /// Used to check whether any address still has a deleted identity.
    pub ipcache: Reader<IpcacheRow>,
    /// The addresses of all pods, for their named ports.
    pub ips: Reader<IpClaim>,
    /// The resulting policy rows.
    pub map: Writer<PolicyMapRow>,
    /// The revisions of the input tables that have been processed.
    pub progress: Writer<PolicyProgress>,
    /// The selectors in use, for the CLI.
    pub selectors: Writer<SelectorRow>,
    /// How long to wait for the identities of remote clusters after a start. Until then, rows in the kernel are not
    /// pruned.
    pub mesh_sync: Duration,
    /// The node, if policies protect it too.
    pub host: Option<Host>,
    /// Whether policies protect the node's ingress address.
    pub has_ingress: bool,
    /// Envoy, if the node has one.
    pub proxy: Option<Proxy>,
}

/// Minimum interval between updates of the selectors shown to people. A selector is stored with all identities that it
/// selects, so an update for each new identity would be too expensive.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the future is dropped.
///
/// Writes nothing until all rules and endpoints are known. Otherwise, a restarted agent without its rules would allow
/// traffic that the kernel still blocks.
pub fn run(tables: Inputs, options: Options) -> impl Future<Output = ()> + Send + 'static {
    // Announce before the first await, so that nobody considers the table initialised before it is.
    let announced = tables.map.announce("policy");
    resolve(tables, options, announced)
}

async fn resolve(mut tables: Inputs, options: Options, announced: Initializer<PolicyMapRow>) {
    let (mut announced, mut proxy) = (Some(announced), tables.proxy.take());
    tables.rules.wait_for(Snapshot::is_initialised).await;
    tables.endpoints.wait_for(Snapshot::is_initialised).await;
    // Without a host firewall, a table that never changes.
    let (_unused, no_nodes) = statedb::table();
    let nodes = tables.host.as_ref().map_or(&no_nodes, |host| &host.objects);
    nodes.wait_for(Snapshot::is_initialised).await;
    let (mut nodes, mut host_labels) = (nodes.watch(), None);
    let mesh_sync = runtime::now() + tables.mesh_sync;
    let mut core = Core::new(options);
    if tables.has_ingress {
        core.handle_local(NumericIdentity::INGRESS, Some(ReservedIdentity::Ingress.labels()));
    }
    let mut rules = tables.rules.changes();
    let mut identities = tables.identities.changes();
    let mut endpoints = tables.endpoints.changes();
    let mut ipcache = tables.ipcache.watch();
    let mut local = LocalIdentities::default();
    let mut named_ports = NamedPorts::default();
    // Addresses change often, so they are followed only while these rules need their ports.
    let (mut rules_with_peer_ports, mut ips) = (BTreeSet::new(), None::<Changes<IpClaim>>);
    let (mut unpublished, mut publish_at) = (false, runtime::now());
    loop {
        let mut progress = PolicyProgress::default();
        let (changed, snapshot) = rules.drain_with_snapshot();
        progress.rules = snapshot.revision();
        for change in &changed {
            let rule = matches!(change, Change::Upsert(_)).then(|| change.row().rule.clone());
            let key = change.row().key();
            match rule.as_deref().is_some_and(names_port_of_peer) {
                true => rules_with_peer_ports.insert(key.clone()),
                false => rules_with_peer_ports.remove(&key),
            };
            core.handle_rule(key, rule);
        }
        if !rules_with_peer_ports.is_empty() {
            for change in ips.get_or_insert_with(|| tables.ips.changes()).drain() {
                let entry = &change.row().entry;
                let now = matches!(change, Change::Upsert(_)).then_some((entry.identity, &*entry.named_ports));
                named_ports.handle(Pod::Published(change.row().key()), now);
            }
        } else if ips.take().is_some() {
            named_ports.forget_published();
        }
        let rules_changed = !changed.is_empty();
        let (changed, known) = identities.drain_with_snapshot();
        progress.identities = known.revision();
        for change in &changed {
            match change {
                Change::Upsert(row) => core.handle_identity(row.id, row.labels.clone()),
                Change::Delete(row) => core.handle_identity_gone(row.id),
            }
        }
        let identities_changed = !changed.is_empty();
        let (changed, snapshot) = endpoints.drain_with_snapshot();
        progress.endpoints = snapshot.revision();
        for change in &changed {
            let row = change.row();
            let now = match change {
                Change::Upsert(row) => row.identity,
                Change::Delete(_) => None,
            };
            named_ports.handle(Pod::Local(row.id), now.map(|identity| (identity, &*row.named_ports)));
            local.handle(row, now, &mut core);
        }
        named_ports.tell(&mut core);
        let labels = tables.host.as_ref().map(Host::labels);
        if labels != host_labels {
            core.handle_local(NumericIdentity::HOST, labels.clone());
            host_labels = labels;
        }
        let addresses = tables.ipcache.snapshot();
        for id in core.leaving() {
            if addresses.count("identity", id.get()) == 0 {
                core.handle_unused(id);
            }
        }
        let mut ops = core.resolve();
        let unused = match &mut proxy {
            Some(proxy) => proxy.prepare(&mut ops, &core).await,
            None => Vec::new(),
        };
        progress.policy_map = tables.map.write(|txn| {
            for op in ops {
                match op {
                    RowOp::Upsert(row) => drop(txn.upsert(row)),
                    RowOp::Delete(key) => drop(txn.delete(&key)),
                }
            }
            txn.revision()
        });
        tables.progress.upsert(progress);
        proxy.iter().for_each(|proxy| proxy.release(&unused));
        let own_known = !known.pending().any(|source| source == tables::KVSTORE);
        let waited = runtime::now() >= mesh_sync;
        if own_known
            && (known.is_initialised() || waited)
            && let Some(announced) = announced.take()
        {
            announced.done();
            proxy.iter_mut().for_each(Proxy::complete);
        }
        unpublished |= rules_changed || identities_changed || !changed.is_empty();
        if unpublished && runtime::now() >= publish_at {
            publish_selectors(&core, &tables.selectors);
            (unpublished, publish_at) = (false, runtime::now() + PUBLISH_INTERVAL);
        }
        tokio::select! {
            () = tokio::task::yield_now(), if proxy.as_ref().is_some_and(|proxy| proxy.ports.has_retries()) => {}
            () = rules.wait() => {}
            () = nodes.changed() => {}
            () = identities.wait() => {}
            () = endpoints.wait() => {}
            Some(()) = async { ips.as_mut()?.wait().await; Some(()) } => {}
            () = ipcache.changed(), if !core.leaving().is_empty() => {}
            () = runtime::sleep_until(Some(publish_at)), if unpublished => {}
            () = runtime::sleep_until(Some(mesh_sync)), if announced.is_some() && !waited => {}
        }
    }
}

/// The identities of the endpoints on this node.
#[derive(Default)]
struct LocalIdentities {
    by_endpoint: BTreeMap<<Endpoint as Row>::Key, NumericIdentity>,
    /// How many endpoints have each identity.
    endpoints: BTreeMap<NumericIdentity, usize>,
}

impl LocalIdentities {
    /// An endpoint has this identity now, or none.
    fn handle(&mut self, row: &Endpoint, now: Option<NumericIdentity>, core: &mut Core) {
        let before = match now {
            Some(identity) => self.by_endpoint.insert(row.id, identity),
            None => self.by_endpoint.remove(&row.id),
        };
        if let Some(identity) = now {
            *self.endpoints.entry(identity).or_default() += 1;
            core.handle_local(identity, Some(row.labels.clone()));
        }
        if let Some(identity) = before
            && let Some(count) = self.endpoints.get_mut(&identity)
        {
            *count -= 1;
            if *count == 0 {
                self.endpoints.remove(&identity);
                core.handle_local(identity, None);
            }
        }
    }
}

fn names_port_of_peer(rule: &Rule) -> bool {
    rule.egress.iter().flat_map(|entry| &entry.ports).any(PortRule::is_named)
}

fn publish_selectors(core: &Core, table: &Writer<SelectorRow>) {
    table.write(|txn| {
        let rows = core.selectors().selectors().map(|(key, users, identities)| SelectorRow {
            selector: key.to_string().into(),
            users,
            identities: identities
                .iter()
                .chain(key.aggregates())
                .copied()
                .collect::<BTreeSet<_>>()
                .into_iter()
                .collect(),
        });
        let rows: BTreeMap<_, _> = rows.map(|row| (row.selector.clone(), row)).collect();
        txn.retain(|row| rows.contains_key(&row.selector));
        for row in rows.into_values() {
            txn.upsert(row);
        }
    });
}
