//! Connects over TLS as the users of other clusters. Tests what each may do, and how
//! `users.yaml` adds and removes them.

use std::path::Path;

use clustermesh_apiserver::export::Files;
use etcd_client::{
    AlarmAction, AlarmType, Certificate, Client, Compare, CompareOp, ConnectOptions, Error, GetOptions, Identity,
    Permission, TlsOptions, Txn, TxnOp, WatchOptions,
};

use crate::bench::{APISERVER, Bench, SOON, config, dump, kvstore, store};
use crate::certificates::{Authority, Spec};

const STATE: &str = "cilium/state/";
const NODE: &str = "cilium/state/nodes/v1/east/east-node-0";

/// The answer to each kind of request from a remote cluster: it can read the permitted keys, write nothing, and see no
/// other users. Unlike in etcd it cannot create leases; it may ask about those whose keys it may read.
const REMOTE: &str = "\
range of the state: ok
range of the heartbeats: ok
range of the canaries: ok
the configuration: ok
another cluster's configuration: denied
every configuration: denied
another cluster's canaries: denied
range of the mirror: denied
range of cilium/: denied
range of everything: denied
put: denied
delete: denied
transaction that reads the state: ok
transaction that reads the mirror: denied
transaction that writes: denied
compact: denied
watch of the state: ok
watch of the mirror: denied
watch of everything: denied
lease grant: denied
lease time to live: ok
lease time to live with keys: ok
lease keep-alive: lease keep alive error: lease not found
lease revoke of our keys: denied
leases: ok
lock: denied
campaign: denied
alarm list: ok
alarm disarm: denied
status: ok
defragment: denied
hash: denied
hash kv: denied
snapshot: denied
move leader: denied
member list: ok
member add: denied
member remove: denied
member update: denied
member promote: denied
auth disable: denied
user list: denied
user get itself: ok
user get root: denied
user add: denied
user delete: denied
user grant role: denied
user revoke role: denied
user change password: denied
role list: denied
role get its own: ok
role get another: denied
role add: denied
role delete: denied
role grant: denied
role revoke: denied
";

struct Secured {
    bench: Bench,
    authority: Authority,
    folder: tempfile::TempDir,
}

fn said<T>(result: Result<T, Error>) -> String {
    match result {
        Ok(_) => "ok".to_owned(),
        Err(Error::GRpcStatus(status)) if status.message() == "etcdserver: permission denied" => "denied".to_owned(),
        Err(error) => error.to_string(),
    }
}

async fn watches(client: &Client, prefix: &str) -> String {
    let options = WatchOptions::new().with_prefix().with_start_revision(1);
    match client.watch_client().watch(prefix, Some(options)).await {
        Ok(mut stream) => match stream.message().await {
            Ok(Some(message)) if message.cancel_reason().contains("permission denied") => "denied".to_owned(),
            Ok(Some(message)) if message.canceled() => message.cancel_reason().to_owned(),
            Ok(_) => "ok".to_owned(),
            Err(error) => said::<()>(Err(error)),
        },
        Err(error) => said::<()>(Err(error)),
    }
}

/// Sends every kind of request, and returns the answers as text.
async fn ask_everything(client: &Client, foreign_lease: i64) -> String {
    let (mut kv, mut lease, mut auth) = (client.kv_client(), client.lease_client(), client.auth_client());
    let (mut members, mut care) = (client.cluster_client(), client.maintenance_client());
    let all = || Some(GetOptions::new().with_prefix());
    let read = |key: &str| Txn::new().and_then([TxnOp::get(key, all())]);
    let mut text = String::new();
    let mut row = |what: &str, answer: String| text.push_str(&format!("{what}: {answer}\n"));
    for (what, prefix) in [("state", STATE), ("heartbeats", "cilium/.heartbeat"), ("canaries", "cilium/synced/east/")] {
        row(&format!("range of the {what}"), said(kv.get(prefix, all()).await));
    }
    row("the configuration", said(kv.get("cilium/cluster-config/east", None).await));
    row("another cluster's configuration", said(kv.get("cilium/cluster-config/west", None).await));
    row("every configuration", said(kv.get("cilium/cluster-config/", all()).await));
    row("another cluster's canaries", said(kv.get("cilium/synced/west/", all()).await));
    row("range of the mirror", said(kv.get("cilium/cache/", all()).await));
    row("range of cilium/", said(kv.get("cilium/", all()).await));
    row("range of everything", said(kv.get("", Some(GetOptions::new().with_all_keys())).await));
    row("put", said(kv.put(NODE, "x", None).await));
    row("delete", said(kv.delete(NODE, None).await));
    row("transaction that reads the state", said(kv.txn(read(STATE)).await));
    row("transaction that reads the mirror", said(kv.txn(read("cilium/cache/")).await));
    let never = Txn::new().when([Compare::version(NODE, CompareOp::Equal, 99)]).and_then([TxnOp::put(NODE, "x", None)]);
    row("transaction that writes", said(kv.txn(never).await));
    row("compact", said(kv.compact(2, None).await));
    row("watch of the state", watches(client, STATE).await);
    row("watch of the mirror", watches(client, "cilium/cache/").await);
    row("watch of everything", watches(client, "cilium/").await);
    let granted = lease.grant(100, None).await;
    let own = granted.as_ref().map_or(0, |granted| granted.id());
    row("lease grant", said(granted));
    row("lease time to live", said(lease.time_to_live(foreign_lease, None).await));
    let keys = Some(etcd_client::LeaseTimeToLiveOptions::new().with_keys());
    row("lease time to live with keys", said(lease.time_to_live(foreign_lease, keys).await));
    row("lease keep-alive", said(lease.keep_alive(own).await));
    row("lease revoke of our keys", said(lease.revoke(foreign_lease).await));
    row("leases", said(lease.leases().await));
    row("lock", said(client.lock_client().lock("cilium/.initlock/1", None).await));
    row("campaign", said(client.election_client().campaign("cilium/leader", "x", own).await));
    row("alarm list", said(care.alarm(AlarmAction::Get, AlarmType::None, None).await));
    row("alarm disarm", said(care.alarm(AlarmAction::Deactivate, AlarmType::Nospace, None).await));
    row("status", said(care.status().await));
    row("defragment", said(care.defragment().await));
    row("hash", said(care.hash().await));
    row("hash kv", said(care.hash_kv(0).await));
    let snapshot = async { care.snapshot().await?.message().await };
    row("snapshot", said(snapshot.await));
    row("move leader", said(care.move_leader(1).await));
    row("member list", said(members.member_list().await));
    row("member add", said(members.member_add(["http://127.0.0.1:1".to_owned()], None).await));
    row("member remove", said(members.member_remove(1).await));
    row("member update", said(members.member_update(1, ["http://127.0.0.1:1".to_owned()]).await));
    row("member promote", said(members.member_promote(1).await));
    row("auth disable", said(auth.auth_disable().await));
    row("user list", said(auth.user_list().await));
    row("user get itself", said(auth.user_get("remote").await));
    row("user get root", said(auth.user_get("root").await));
    row("user add", said(auth.user_add("mine", "x", None).await));
    row("user delete", said(auth.user_delete("local-east").await));
    row("user grant role", said(auth.user_grant_role("remote", "root").await));
    row("user revoke role", said(auth.user_revoke_role("local-east", "local").await));
    row("user change password", said(auth.user_change_password("root", "x").await));
    row("role list", said(auth.role_list().await));
    row("role get its own", said(auth.role_get("remote").await));
    row("role get another", said(auth.role_get("local").await));
    row("role add", said(auth.role_add("mine").await));
    row("role delete", said(auth.role_delete("local").await));
    row("role grant", said(auth.role_grant_permission("remote", Permission::read_write("a")).await));
    row("role revoke", said(auth.role_revoke_permission("remote", STATE, None).await));
    text
}

// === impl Secured ===

impl Secured {
    async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let authority = Authority::new(folder.path(), "ca");
        let (cert, key) = authority.issue("server", Spec::server());
        let mut config = config(kvstore(&store(&dump(APISERVER)).await), folder.path());
        config.store.urls = vec!["https://127.0.0.1:0".to_owned()];
        config.store.files = Files::try_new(Some(cert), Some(key), Some(authority.ca())).unwrap();
        config.users = Some(folder.path().join("users.yaml"));
        let bench = Bench::start(config).await.ready().await;
        Self { bench, authority, folder }
    }

    fn tls(&self, spec: Spec, name: &str) -> TlsOptions {
        let (cert, key) = self.authority.issue(name, spec);
        let read = |path: &Path| std::fs::read(path).unwrap();
        TlsOptions::new()
            .ca_certificate(Certificate::from_pem(read(&self.authority.ca())))
            .identity(Identity::from_pem(read(&cert), read(&key)))
    }

    async fn client(&self, name: &str) -> Client {
        let tls = self.tls(Spec::default(), name);
        let options = ConnectOptions::new().with_tls(tls).with_connect_timeout(SOON).with_timeout(SOON);
        Client::connect([self.bench.server.urls()[0].as_str()], Some(options)).await.unwrap()
    }

    async fn reads(&self, name: &str, prefix: &str) -> String {
        let options = GetOptions::new().with_prefix();
        said(self.client(name).await.get(prefix, Some(options)).await)
    }

    /// Replaces the file at once, as a kubelet does with a mounted file.
    fn users(&self, text: &str) {
        let temporary = self.folder.path().join("users.tmp");
        std::fs::write(&temporary, text).unwrap();
        std::fs::rename(temporary, self.folder.path().join("users.yaml")).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remote_cluster_reads_its_grants_and_does_nothing_else() {
    let secured = Secured::start().await;
    let held = secured.bench.root.range(kvstore::Range::key(NODE)).await.unwrap().kvs;
    let lease = held[0].lease.unwrap().0;
    let before = secured.bench.keys().await;
    let told = ask_everything(&secured.client("remote").await, lease).await;
    assert_eq!(told, REMOTE);
    assert!(secured.bench.keys().await == before);
    secured.bench.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_user_sees_what_its_role_says() {
    let secured = Secured::start().await;
    for (user, state, cache) in [
        ("remote", "ok", "denied"),
        ("local-east", "denied", "ok"),
        ("admin-east", "ok", "ok"),
        ("root", "ok", "ok"),
        ("remote-west", "denied", "denied"),
        ("admin-west", "denied", "denied"),
    ] {
        let found = (secured.reads(user, STATE).await, secured.reads(user, "cilium/cache/").await);
        assert_eq!(found, (state.to_owned(), cache.to_owned()), "{user}");
    }
    // kvstoremesh writes to the same store as this user.
    assert_eq!(said(secured.client("admin-east").await.put("cilium/cache/a", "x", None).await), "ok");
    secured.bench.stop().await;
}

/// A user can read while it is in the file. When it is removed, its open watches end, too.
#[tokio::test(flavor = "multi_thread")]
async fn users_come_and_go_with_their_file() {
    let secured = Secured::start().await;
    let bench = &secured.bench;
    bench.until("the missing file shows", async || bench.page("/status").await.contains("users.yaml: No such")).await;
    secured.users("users:\n- name: remote-west\n  role: remote\n");
    bench.until("west reads", async || secured.reads("remote-west", STATE).await == "ok").await;
    let watch = WatchOptions::new().with_prefix();
    let mut watch = secured.client("remote-west").await.watch(STATE, Some(watch)).await.unwrap();
    // An invalid file changes nothing.
    secured.users("users:\n- name: remote-north\n  role: admin\n");
    bench.until("it says why", async || bench.page("/status").await.contains("has role \"admin\"")).await;
    assert_eq!(secured.reads("remote-west", STATE).await, "ok");
    secured.users("users: []\n");
    bench.until("west is out", async || secured.reads("remote-west", STATE).await == "denied").await;
    let cancelled = async {
        loop {
            match watch.message().await {
                Ok(Some(message)) if !message.canceled() => {}
                _ => return,
            }
        }
    };
    tokio::time::timeout(SOON, cancelled).await.expect("its watch ends");
    assert_eq!(secured.reads("remote", STATE).await, "ok");
    secured.bench.stop().await;
}

/// The user `remote` always exists, so only a revocation list can stop a stolen certificate.
#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_certificate_opens_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new(folder.path(), "ca");
    let (cert, key) = authority.issue("server", Spec::server());
    let mut config = config(kvstore(&store(&dump(APISERVER)).await), folder.path());
    config.store.urls = vec!["https://127.0.0.1:0".to_owned()];
    let files = Files::try_new(Some(cert), Some(key), Some(authority.ca())).unwrap().unwrap();
    config.store.files = Some(Files { revoked: Some(authority.revoke(13, false)), ..files });
    let bench = Bench::start(config).await.ready().await;
    let secured = Secured { bench, authority, folder };
    assert_eq!(secured.reads("remote", STATE).await, "ok", "control: another certificate of the same user");
    let stolen = Spec { serial: 13, ..Spec::default() };
    let tls = secured.tls(stolen, "remote");
    let options = ConnectOptions::new().with_tls(tls).with_connect_timeout(SOON).with_timeout(SOON);
    let read = async {
        let mut client = Client::connect([secured.bench.server.urls()[0].as_str()], Some(options)).await?;
        client.get(NODE, None).await
    };
    assert_ne!(said(read.await), "ok");
    secured.bench.stop().await;
}
