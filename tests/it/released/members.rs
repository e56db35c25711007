//! Tests that today's build opens the data of a store of three members, on which 0.3.0 was killed.
//!
//! The store began as m1, m2 and m3. m4 joined from a snapshot, and m1 was removed. m2 is a log alone, m4 a checkpoint with
//! a log behind it, and m3 lacks the last three writes. `expected/` in the archive has the release's answers to `etcdctl`.

use std::path::Path;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use etcd_client::{
    AlarmAction, AlarmType, Client, ConnectOptions, GetOptions, GetResponse, KeyValue, LeaseTimeToLiveOptions,
};
use serde_json::{Value, json};

use super::archive;
use super::server::Server;

/// The members' names, with the peer ports that the data has for them.
const MEMBERS: [(&str, u16); 3] = [("m2", 28802), ("m3", 28803), ("m4", 28804)];
const ROOT: (&str, &str) = ("root", "pw");
const LEASE: i64 = 0x254d_775a_1d72_ef7b;
/// History before this revision is compacted.
const COMPACTED: i64 = 35;

#[test]
fn a_released_store_of_three_members_opens_whole() {
    let folder = tempfile::tempdir().unwrap();
    archive::unpack(&super::folder().join("1741278b/members.tar.gz"), folder.path());
    let today = testbed::Binaries::beside_us().unwrap();
    // Without `--initial-cluster`: the members must come from the data.
    let servers = MEMBERS.map(|(name, port)| {
        let flags = [
            format!("--name={name}"),
            format!("--listen-peer-urls=http://127.0.0.1:{port}"),
            format!("--initial-advertise-peer-urls=http://127.0.0.1:{port}"),
            "--auto-compaction-retention=0".to_owned(),
        ];
        Server::start(&today.causeway, &folder.path().join(name), &flags.each_ref().map(String::as_str))
    });
    crate::without_mesh(async {
        for server in &servers {
            let mut root = once_elected(server).await;
            has_keys_and_members(&mut root, &folder.path().join("expected")).await;
            has_the_lease(&mut root).await;
            has_users(server, &mut root).await;
        }
        goes_on(&servers).await;
    });
}

/// Returns a client of the user `root`, as soon as the member has caught up with a leader.
async fn once_elected(server: &Server) -> Client {
    let attempt = async || {
        let options = ConnectOptions::new().with_user(ROOT.0, ROOT.1);
        let mut client = Client::connect([server.url()], Some(options)).await?;
        client.get("first", None).await.map(|_| client)
    };
    let attempts = async {
        loop {
            match attempt().await {
                Ok(client) => return client,
                Err(error) => eprintln!("{}: {error}", server.url()),
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), attempts).await.expect("the members elect a leader")
}

async fn has_keys_and_members(root: &mut Client, expected: &Path) {
    let read = |name: &str| serde_json::from_slice::<Value>(&std::fs::read(expected.join(name)).unwrap()).unwrap();
    let all = || GetOptions::new().with_all_keys();
    same_keys(&read("keys.json"), &root.get("\0", Some(all().with_serializable())).await.unwrap());
    same_keys(&read("keys-at-35.json"), &root.get("\0", Some(all().with_revision(COMPACTED))).await.unwrap());
    let too_old = root.get("\0", Some(all().with_revision(COMPACTED - 1))).await.unwrap_err().to_string();
    assert!(too_old.contains("has been compacted"), "{too_old}");

    let then = read("members.json");
    let now = root.member_list().await.unwrap();
    let then = then["members"].as_array().unwrap().iter().map(|it| json!([it["ID"], it["name"], it["peerURLs"]]));
    let mut now = now.members().to_vec();
    now.sort_by_key(etcd_client::Member::id);
    let now = now.iter().map(|member| json!([member.id(), member.name(), member.peer_urls()]));
    assert_eq!(then.collect::<Vec<_>>(), now.collect::<Vec<_>>());
}

fn same_keys(then: &Value, now: &GetResponse) {
    let header = now.header().unwrap();
    assert_eq!(then["header"]["cluster_id"], header.cluster_id());
    assert_eq!(then["header"]["revision"], header.revision());
    assert_eq!(then["kvs"], now.kvs().iter().map(as_etcdctl_prints).collect::<Value>());
}

fn as_etcdctl_prints(kv: &KeyValue) -> Value {
    let mut shown = json!({
        "key": BASE64_STANDARD.encode(kv.key()),
        "value": BASE64_STANDARD.encode(kv.value()),
        "create_revision": kv.create_revision(),
        "mod_revision": kv.mod_revision(),
        "version": kv.version(),
        "lease": kv.lease(),
    });
    shown.as_object_mut().unwrap().retain(|_, value| *value != 0 && *value != "");
    shown
}

async fn has_the_lease(root: &mut Client) {
    let leases: Vec<i64> = root.leases().await.unwrap().leases().iter().map(|lease| lease.id()).collect();
    assert_eq!(leases, [LEASE]);
    let lease = root.lease_time_to_live(LEASE, Some(LeaseTimeToLiveOptions::new().with_keys())).await.unwrap();
    assert_eq!(lease.granted_ttl(), 100_000);
    assert!(lease.ttl() > 99_000, "{} s are left", lease.ttl());
    let mut keys = lease.keys().to_vec();
    keys.sort();
    assert_eq!(keys, [b"leased/one", b"leased/two"]);
}

async fn has_users(server: &Server, root: &mut Client) {
    assert_eq!(root.user_list().await.unwrap().users(), ["bob", "nopassword", "root"]);
    assert_eq!(root.role_list().await.unwrap().roles(), ["app"]);
    let mut bob = server.client(Some(("bob", "bobpw"))).await;
    assert_eq!(bob.get("app/k1", None).await.unwrap().kvs()[0].value(), b"late-1");
    bob.get("first", None).await.unwrap();
    for refused in [bob.get("leased/one", None).await.map(drop), bob.put("first", "v", None).await.map(drop)] {
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains("permission denied"), "{refused}");
    }
    // A changed password, and a deleted user.
    for (name, password) in [("bob", "oldpw"), ("gone", "gonepw")] {
        let options = ConnectOptions::new().with_user(name, password);
        let refused = Client::connect([server.url()], Some(options)).await.map(drop).unwrap_err().to_string();
        assert!(refused.contains("authentication failed"), "{name}: {refused}");
    }
}

async fn goes_on([first, second, _]: &[Server; 3]) {
    let mut first = first.client(Some(ROOT)).await;
    let mut second = second.client(Some(ROOT)).await;
    assert!(first.alarm(AlarmAction::Get, AlarmType::None, None).await.unwrap().alarms().is_empty());
    first.put("after", "1", None).await.unwrap();
    assert_eq!(second.get("after", None).await.unwrap().kvs()[0].value(), b"1");
    second.lease_revoke(LEASE).await.unwrap();
    assert_eq!(first.get("leased/", Some(GetOptions::new().with_prefix())).await.unwrap().count(), 0);
}
