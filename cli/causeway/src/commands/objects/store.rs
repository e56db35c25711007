//! Finds the cluster's store, and reads and writes its objects.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, ensure};
use api::paths;
use cli_support::client::Socket;
use kvstore::{Backend, Cause, Op, Txn};
use kvstore_commands::default_store;
use model::{ClusterName, NodesBehind};
use serde_json::Value;
use wire::own;

/// Limits of a transaction. etcd takes 128 operations and 1.5 MiB by default.
const MAX_OPERATIONS: usize = 100;
pub(super) const MAX_BYTES: usize = 1 << 20;
/// How long the store remembers a delete. A host that was away for longer keeps the object, with an alarm.
const REMEMBERED_SECS: u64 = 30 * 86_400;

#[derive(clap::Args)]
pub(super) struct Options {
    #[command(flatten)]
    socket: Socket,
    /// How to connect to the cluster's store, as for `causeway kvstore`
    #[arg(long, env = "CAUSEWAY_KVSTORE_OPT")]
    kvstore_opt: Option<String>,
    /// The cluster [default: that of this host]
    #[arg(long)]
    cluster_name: Option<ClusterName>,
}

pub(crate) struct Store {
    client: Arc<kvstore::Client>,
    pub(super) cluster: ClusterName,
    /// By name. A value that is not JSON is `null`.
    pub(super) objects: BTreeMap<String, Value>,
    /// The names of objects that were deleted, with the time.
    deleted: BTreeMap<String, u64>,
    /// The time up to which deletes precede each object. 0.3.0 noted none.
    deleted_before: BTreeMap<String, u64>,
}

// === impl Options ===

impl Options {
    /// Connects, and reads all objects.
    pub(super) async fn open(&self) -> Result<Store> {
        let cluster = self.cluster().await?;
        let chosen = self.kvstore_opt.clone().unwrap_or_else(default_store);
        let opened = Store::open(&chosen, cluster).await;
        opened.with_context(|| format!("read the store at {chosen} (--kvstore-opt chooses another)"))
    }

    async fn cluster(&self) -> Result<ClusterName> {
        if let Some(cluster) = &self.cluster_name {
            return Ok(cluster.clone());
        }
        let options: BTreeMap<String, String> = match self.socket.get(paths::OPTIONS).await {
            Ok(options) => options,
            Err(_) => {
                runtime::read_config_file(&bootstrap::Layout::default().cluster()).into_iter().flatten().collect()
            }
        };
        ensure!(
            options.get("enable-k8s").is_none_or(|value| value != "true"),
            "this cluster's objects come from Kubernetes: use kubectl"
        );
        let name = options.get("cluster-name").context("this host is in no cluster: --cluster-name is required")?;
        Ok(name.parse()?)
    }
}

// === impl Store ===

impl Store {
    /// `how` is a value of `--kvstore-opt`.
    pub(crate) async fn open(how: &str, cluster: ClusterName) -> Result<Self> {
        let client = kvstore::Options::parse(how)?.connect().await?;
        let prefix = own::objects_prefix(&cluster);
        let list = || kvstore::list(&*client, prefix.clone(), 0);
        let listed = match list().await {
            // The client has left that member, which may be the only one without a leader.
            Err(error) if error.cause.is_refusal_of_member() => list().await?,
            listed => listed?,
        };
        let mut store = Self {
            client,
            cluster,
            objects: BTreeMap::new(),
            deleted: BTreeMap::new(),
            deleted_before: BTreeMap::new(),
        };
        for kv in listed.kvs {
            let Some(name) = wire::key::name_after(&prefix, &kv.key).map(str::to_owned) else { continue };
            if let Some(at) = own::decode_deleted_object(&kv.value) {
                store.deleted.insert(name, at);
                continue;
            }
            let mut object = serde_json::from_slice(&kv.value).unwrap_or_default();
            if let Some(at) = k8s::take_preceding_delete(&mut object) {
                store.deleted_before.insert(name.clone(), at);
            }
            store.objects.insert(name, object);
        }
        store.note_kept_objects().await;
        Ok(store)
    }

    /// Their times may be of a clock that was ahead. A user who may not read them can still do the rest.
    async fn note_kept_objects(&mut self) {
        let Ok(reports) = kvstore::list(&*self.client, own::kept_objects_prefix(&self.cluster), 0).await else {
            return;
        };
        for kept in reports.kvs.iter().flat_map(|kv| own::decode_kept_objects(&kv.value)) {
            if let Some(at) = kept.preceding_delete {
                let known = self.deleted_before.entry(kept.name.to_string()).or_default();
                *known = at.max(*known);
            }
        }
    }

    /// The store does not give an empty map of annotations back.
    pub(super) fn has(&self, name: &str, object: &Value) -> bool {
        self.objects.get(name).is_some_and(|stored| with_time(stored, Some(0)) == with_time(object, Some(0)))
    }

    /// Makes the changes to a host's copy that its agent would make.
    pub(crate) fn renew(&self, copy: &mut BTreeMap<String, Value>) {
        copy.retain(|name, object| self.deleted.get(name).is_none_or(|at| !k8s::is_deleted_by(object, *at)));
        let valid = self.objects.iter().filter(|(name, object)| k8s::applied_name(object) == **name);
        copy.extend(
            valid.map(|(name, object)| (name.clone(), with_time(object, self.deleted_before.get(name).copied()))),
        );
    }

    /// Writes objects, and for `None` that they are deleted. `done` gets the index of each as soon as the store has it.
    pub(super) async fn write(&self, changes: &[(&str, Option<&Value>)], mut done: impl FnMut(usize)) -> Result<()> {
        let value = |name: &str, object: Option<&Value>| match object {
            // This store need not know each delete that a snapshot has.
            Some(object) => {
                with_time(object, self.last_delete(name).max(Some(now().saturating_sub(1)))).to_string().into()
            }
            None => own::encode_deleted_object(now().max(self.last_delete(name).map_or(0, |at| at.saturating_add(1)))),
        };
        let mut rest = changes.iter().map(|(name, object)| (self.key(name), value(name, *object))).peekable();
        let mut written = 0;
        while rest.peek().is_some() {
            let (mut puts, mut bytes) = (Vec::new(), 0);
            while let Some((key, value)) = rest.next_if(|(key, value)| {
                bytes += key.len() + value.len();
                puts.is_empty() || (puts.len() < MAX_OPERATIONS && bytes <= MAX_BYTES)
            }) {
                puts.push(Op::put(key, value, None));
            }
            let end = written + puts.len();
            self.client.txn(Txn::default().then(puts)).await.map_err(|error| match error.cause {
                Cause::PermissionDenied(_) => anyhow!(
                    "only administrators may change objects: run this as root on the cluster's first host, \
                     or name the store's user root with --kvstore-opt"
                ),
                _ => anyhow!(error)
                    .context(format!("{written} of {} changes are made: repeat the command", changes.len())),
            })?;
            (written..end).for_each(&mut done);
            written = end;
        }
        Ok(())
    }

    /// The nodes of the cluster that run an older release than this program.
    pub(super) async fn nodes_behind(&self) -> Result<NodesBehind> {
        let prefix = wire::node::prefix(wire::key::Source::State, &self.cluster);
        let listed = kvstore::list(&*self.client, prefix.clone(), 0).await.context("read the cluster's nodes")?;
        let mut behind = NodesBehind::default();
        for kv in listed.kvs.iter().filter(|kv| !wire::node::is_removed(&kv.value)) {
            let name = wire::key::name_after(&prefix, &kv.key).unwrap_or_default();
            // Agents report records that they cannot read.
            if let Ok(node) = wire::node::decode(&String::from_utf8_lossy(&kv.key), name, &kv.value) {
                behind.update(&node);
            }
        }
        Ok(behind)
    }

    /// What all nodes last had in common.
    pub(super) async fn cluster_options(&self) -> Result<model::ClusterOptions> {
        bootstrap::cluster_options(&*self.client, &self.cluster, &BTreeMap::new()).await
    }

    /// Removes the keys of objects that were deleted long ago, unless somebody has applied them meanwhile.
    pub(super) async fn forget_old_deletes(&self) -> Result<()> {
        let is_old = |at| now().saturating_sub(at) > REMEMBERED_SECS;
        for (name, _) in self.deleted.iter().filter(|(_, at)| is_old(**at)) {
            let key = self.key(name);
            let found = self.client.range(kvstore::Range::key(key.clone())).await?.kvs.pop();
            if let Some(kv) = found.filter(|kv| own::decode_deleted_object(&kv.value).is_some_and(is_old)) {
                let is_same = kvstore::Compare::ModRevision(kv.key, kv.mod_revision);
                self.client.txn(Txn::when([is_same]).then([Op::delete(key)])).await?;
            }
        }
        Ok(())
    }

    fn last_delete(&self, name: &str) -> Option<u64> {
        self.deleted.get(name).max(self.deleted_before.get(name)).copied()
    }

    fn key(&self, name: &str) -> String {
        own::objects_prefix(&self.cluster) + name
    }
}

fn with_time(object: &Value, preceding_delete: Option<u64>) -> Value {
    let mut object = object.clone();
    if let Some(at) = preceding_delete {
        k8s::set_preceding_delete(&mut object, at);
    }
    object
}

fn now() -> u64 {
    runtime::wall().duration_since(std::time::UNIX_EPOCH).unwrap_or_default().as_secs()
}
