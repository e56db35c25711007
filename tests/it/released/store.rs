//! Tests that today's build can open data directories written by a release, without losing data.
//!
//! The files `store-*.txt` beside `store.tar.gz` contain the responses of the release itself. Today's build must give
//! the same ones.

use std::path::Path;
use std::process::Command;

use etcd_client::{
    AlarmAction, AlarmType, Client, GetOptions, LeaseGrantOptions, LeaseTimeToLiveOptions, Permission, PutOptions, Txn,
    TxnOp, UserAddOptions,
};

use super::archive;
use super::server::Server;

/// Users of the stores in the fixtures.
const ROOT: (&str, &str) = ("root", "root of a fixture");
const READER: (&str, &str) = ("reader", "reader of a fixture");

/// History before this revision is compacted.
const COMPACTED: i64 = 30;
/// TTL of the leases in the fixtures. It is longer than any test. While no store runs, it does not decrease.
const TTL_SECS: i64 = 360_000;
/// How much of the TTL may pass while a store is started and queried.
const SLACK_SECS: i64 = 60;

/// The data directories in a fixture. One contains the complete log, the other a checkpoint with a later log.
const DIRECTORIES: [&str; 2] = ["logged", "restored"];
const SNAPSHOT: &str = "snapshot";

/// Writes stores with every kind of data, and the binary's responses about them.
pub(super) async fn write(causeway: &Path, into: &Path) {
    let folder = tempfile::tempdir().unwrap();
    let [logged, restored] = DIRECTORIES.map(|name| folder.path().join(name));
    let server = Server::start(causeway, &logged, &["--initial-cluster-token=fixture"]);
    fill(&mut server.client(None).await).await;
    let file = folder.path().join(SNAPSHOT).display().to_string();
    let (address, user) =
        (format!("--kvstore-opt=etcd.address={}", server.url()), format!("--user={}:{}", ROOT.0, ROOT.1));
    run(causeway, &["kvstore", &address, &user, "snapshot", "save", &file]);
    finish(server, &into.join("store-logged.txt")).await;
    finish(restore(causeway, folder.path(), &restored), &into.join("store-restored.txt")).await;
    archive::pack(folder.path(), &[&DIRECTORIES[..], &[SNAPSHOT]].concat(), &into.join("store.tar.gz"));
}

/// Starts a store from the snapshot in a folder.
fn restore(causeway: &Path, folder: &Path, data: &Path) -> Server {
    let (file, directory) = (folder.join(SNAPSHOT).display().to_string(), format!("--data-dir={}", data.display()));
    run(causeway, &["kvstore", "snapshot", "restore", &file, &directory, "--initial-cluster-token=restored"]);
    Server::start(causeway, data, &[])
}

/// Writes the last entries, and then saves the store's responses.
async fn finish(server: Server, described: &Path) {
    let mut client = server.client(Some(ROOT)).await;
    client.put("app/last", "in the log", None).await.unwrap();
    client.alarm(AlarmAction::Activate, AlarmType::Nospace, None).await.unwrap();
    std::fs::write(described, describe(&mut client).await).unwrap();
}

fn run(causeway: &Path, words: &[&str]) {
    let output = Command::new(causeway).args(words).output().unwrap();
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
}

async fn fill(client: &mut Client) {
    for number in 0..40 {
        client.put(format!("app/{}", number % 12), format!("value {number}"), None).await.unwrap();
    }
    client.put([0, 0xff, b'\n'], [0xfe, 0, b' '], None).await.unwrap();
    client.put("long", "0123456789".repeat(1000), None).await.unwrap();
    client.delete("app/3", None).await.unwrap();
    let together = [TxnOp::put("app/4", "one", None), TxnOp::put("app/3", "born again", None)];
    client.txn(Txn::new().and_then(together)).await.unwrap();
    for id in [0x1234, 0x5678] {
        client.lease_grant(TTL_SECS, Some(LeaseGrantOptions::new().with_id(id))).await.unwrap();
    }
    for key in ["leased/1", "leased/2"] {
        client.put(key, "v", Some(PutOptions::new().with_lease(0x1234))).await.unwrap();
    }
    client.compact(COMPACTED, None).await.unwrap();

    client.role_add("reader").await.unwrap();
    client.role_grant_permission("reader", Permission::read("app/").with_prefix()).await.unwrap();
    client.role_grant_permission("reader", Permission::read_write("long")).await.unwrap();
    client.user_add(READER.0, READER.1, None).await.unwrap();
    client.user_grant_role(READER.0, "reader").await.unwrap();
    client.user_add("by-certificate", "", Some(UserAddOptions::new().with_no_pwd())).await.unwrap();
    client.role_add("root").await.unwrap();
    client.user_add(ROOT.0, ROOT.1, None).await.unwrap();
    client.user_grant_role(ROOT.0, "root").await.unwrap();
    client.auth_enable().await.unwrap();
}

/// Returns everything that a client can read from a store, as text. Lines with `left` contain the remaining TTL of
/// leases.
async fn describe(client: &mut Client) -> String {
    let mut lines = Vec::new();
    let status = client.status().await.unwrap();
    let header = status.header().unwrap();
    let (cluster, current) = (header.cluster_id(), header.revision());
    lines.push(format!("cluster {cluster:x}, revision {current}"));
    for member in client.member_list().await.unwrap().members() {
        lines.push(format!("member {:x} {}", member.id(), member.name()));
    }
    for alarm in client.alarm(AlarmAction::Get, AlarmType::None, None).await.unwrap().alarms() {
        lines.push(format!("alarm {:?} of {:x}", alarm.alarm(), alarm.member_id()));
    }

    let all = || GetOptions::new().with_all_keys();
    for revision in 1..=current {
        // Deleted keys change the count.
        let changed = all().with_revision(revision);
        let found = match client.get("\0", Some(changed)).await {
            Ok(found) => found,
            Err(error) => {
                lines.push(format!("revision {revision}: {error}"));
                continue;
            }
        };
        lines.push(format!("revision {revision}: {} keys", found.count()));
        let first = lines.iter().filter(|line| line.ends_with(" keys")).count() == 1;
        for kv in found.kvs().iter().filter(|kv| first || kv.mod_revision() == revision) {
            let (key, value) = (kv.key().escape_ascii(), kv.value());
            let shown = if value.len() > 100 {
                format!("{} bytes, sum {}", value.len(), value.iter().map(|byte| u64::from(*byte)).sum::<u64>())
            } else {
                format!("\"{}\"", value.escape_ascii())
            };
            let (created, changed, version) = (kv.create_revision(), kv.mod_revision(), kv.version());
            lines.push(format!("  {key} = {shown}, {created} {changed} {version}, lease {:x}", kv.lease()));
        }
    }

    for user in client.user_list().await.unwrap().users() {
        lines.push(format!("user {user}: {}", client.user_get(user.as_str()).await.unwrap().roles().join(" ")));
    }
    for role in client.role_list().await.unwrap().roles() {
        for it in client.role_get(role.as_str()).await.unwrap().permissions() {
            let (from, to) = (it.key().escape_ascii(), it.range_end().escape_ascii());
            lines.push(format!("role {role}: kind {} from \"{from}\" to \"{to}\"", it.get_type()));
        }
    }
    let mut leases: Vec<i64> = client.leases().await.unwrap().leases().iter().map(|lease| lease.id()).collect();
    leases.sort_unstable();
    for id in leases {
        let lease = client.lease_time_to_live(id, Some(LeaseTimeToLiveOptions::new().with_keys())).await.unwrap();
        let keys: Vec<String> = lease.keys().iter().map(|key| key.escape_ascii().to_string()).collect();
        lines.push(format!("lease {id:x} of {} s: {}", lease.granted_ttl(), keys.join(" ")));
        lines.push(format!("left {id:x}: {}", lease.ttl()));
    }
    lines.join("\n") + "\n"
}

/// Compares the responses of the release with today's. They must be equal, except that leases may have less time left.
fn compare(then: &str, now: &str) {
    let split = |text: &str| -> (Vec<String>, Vec<(String, i64)>) {
        let (left, rest): (Vec<&str>, Vec<&str>) = text.lines().partition(|line| line.starts_with("left "));
        let left = left.iter().map(|line| line.split_once(": ").unwrap());
        let left = left.map(|(lease, secs)| (lease.to_owned(), secs.parse().unwrap())).collect();
        (rest.into_iter().map(str::to_owned).collect(), left)
    };
    let ((then, then_left), (now, now_left)) = (split(then), split(now));
    let lost: Vec<&String> = then.iter().filter(|line| !now.contains(line)).collect();
    assert!(then.len() > 50 && lost.is_empty(), "today's store does not say {lost:#?}, but\n{}", now.join("\n"));
    assert_eq!(then.len(), now.len(), "there is more than the release wrote:\n{}", now.join("\n"));
    assert_eq!(then_left.len(), now_left.len());
    for ((lease, then), (same, now)) in then_left.iter().zip(&now_left) {
        assert_eq!(lease, same);
        assert!((then - SLACK_SECS..=TTL_SECS).contains(now), "{lease}: {then} s were left, now {now} s");
    }
}

/// Opens the stores of a release and checks all their data. Otherwise, a lost permission or a wrong lease would only be
/// noticed when it matters.
pub(super) async fn opens(causeway: &Path, release: &Path) {
    let folder = tempfile::tempdir().unwrap();
    archive::unpack(&release.join("store.tar.gz"), folder.path());
    for name in DIRECTORIES {
        let server = Server::start(causeway, &folder.path().join(name), &[]);
        let then = std::fs::read_to_string(release.join(format!("store-{name}.txt"))).unwrap();
        compare(&then, &describe(&mut server.client(Some(ROOT)).await).await);
        goes_on(&server).await;
    }
    // The fixture of 0.1.0 has no snapshot.
    if !release.ends_with("9594d19") {
        let now = folder.path().join("now.txt");
        finish(restore(causeway, folder.path(), &folder.path().join("today")), &now).await;
        let [then, now] = [release.join("store-restored.txt"), now].map(|file| std::fs::read_to_string(file).unwrap());
        compare(&then, &now);
    }
}

async fn goes_on(server: &Server) {
    let (mut root, mut reader) = (server.client(Some(ROOT)).await, server.client(Some(READER)).await);
    assert_eq!(reader.get("app/last", None).await.unwrap().kvs()[0].value(), b"in the log");
    let refused = reader.get("leased/1", None).await.unwrap_err().to_string();
    assert!(refused.contains("permission denied"), "{refused}");
    let full = root.put("new", "v", None).await.unwrap_err().to_string();
    assert!(full.contains("database space exceeded"), "{full}");

    let revision = root.status().await.unwrap().header().unwrap().revision();
    root.alarm(AlarmAction::Deactivate, AlarmType::Nospace, None).await.unwrap();
    assert_eq!(root.put("new", "v", None).await.unwrap().header().unwrap().revision(), revision + 1);
    root.lease_revoke(0x1234).await.unwrap();
    assert_eq!(root.get("leased/", Some(GetOptions::new().with_prefix())).await.unwrap().count(), 0);
}

#[test]
fn released_stores_open_whole() {
    crate::without_mesh(async {
        let today = testbed::Binaries::beside_us().unwrap();
        for release in super::releases() {
            opens(&today.causeway, &release).await;
        }
    });
}
