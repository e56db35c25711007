//! Several members, with real sockets and disks. The simulation covers faults at odd moments; this covers the ways between.

mod cluster;
mod files;
mod recovery;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use etcd_client::{Client, ConnectOptions, GetOptions, MemberAddOptions, PutOptions, WatchOptions};
use kvstore_server::{Config, PeerTls};

use crate::certificates::{Authority, Spec};
use cluster::{Cluster, eventually};

async fn value(client: &mut Client, key: &str) -> Option<String> {
    Some(client.get(key, None).await.unwrap().kvs().first()?.value_str().unwrap().to_owned())
}

#[track_caller]
fn refused<T>(answer: Result<T, etcd_client::Error>, part: &str) {
    let error = answer.err().expect("it is refused").to_string();
    assert!(error.contains(part), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn any_member_takes_any_request_and_the_loss_of_the_leader_fails_none() {
    let mut cluster = Cluster::found(3, |_, _| {});
    let leader = cluster.leader().await;
    let (mut one, mut other) = (cluster.client((leader + 1) % 3).await, cluster.client((leader + 2) % 3).await);
    let lease = one.lease_grant(60, None).await.unwrap().id();
    one.put("k", "1", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    assert_eq!(value(&mut other, "k").await.unwrap(), "1");
    assert_eq!(other.leases().await.unwrap().leases()[0].id(), lease);
    let mut watch = other.watch("k", None).await.unwrap();
    watch.message().await.unwrap();
    let (mut keeper, mut renewals) = other.lease_keep_alive(lease).await.unwrap();

    cluster.kill(leader);
    one.put("k", "2", None).await.unwrap();
    keeper.keep_alive().await.unwrap();
    assert_eq!(renewals.message().await.unwrap().unwrap().ttl(), 60);
    assert!(other.lease_time_to_live(lease, None).await.unwrap().ttl() > 50);
    let event = watch.message().await.unwrap().unwrap().events()[0].kv().unwrap().clone();
    assert_eq!((event.value(), event.version()), (&b"2"[..], 2), "the write is applied once");

    cluster.start(leader).unwrap();
    assert_eq!(value(&mut cluster.client(leader).await, "k").await.unwrap(), "2");
    one.move_leader(cluster.id(leader).await).await.unwrap();
    assert_eq!(cluster.leader().await, leader);
}

/// etcd-io/etcd#2660: leases ended because no client could renew them while there was no quorum.
#[tokio::test(flavor = "multi_thread")]
async fn a_minority_refuses_in_time_serves_what_it_can_and_ends_no_lease() {
    let mut cluster = Cluster::found(3, |_, _| {});
    let last = cluster.leader().await;
    let mut client = cluster.client(last).await;
    let lease = client.lease_grant(5, None).await.unwrap().id();
    client.put("k", "1", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    let mut careful =
        Client::connect([cluster.url(last)], Some(ConnectOptions::new().with_require_leader(true))).await.unwrap();
    let mut watch = careful.watch("k", None).await.unwrap();
    watch.message().await.unwrap();
    [1, 2].into_iter().for_each(|step| cluster.kill((last + step) % 3));

    let (began, mut reader) = (Instant::now(), client.clone());
    let (put, get, watched) = tokio::join!(client.put("other", "1", None), reader.get("k", None), watch.message());
    assert!(began.elapsed() < Duration::from_secs(9), "{:?}", began.elapsed());
    refused(put, "etcdserver: request timed out");
    refused(get, "etcdserver: no leader");
    refused(watched, "etcdserver: no leader");
    assert_eq!(client.status().await.unwrap().errors(), ["etcdserver: no leader"]);
    assert_eq!(client.get("k", Some(GetOptions::new().with_serializable())).await.unwrap().count(), 1);
    cluster.start((last + 1) % 3).unwrap();
    assert_eq!(value(&mut client, "k").await.unwrap(), "1");
}

/// etcd-io/etcd#14096: leases ended when a member was added. k0sproject/k0s#7628: a wrong URL cost the quorum.
/// k3s-io/k3s#2732: a member that never started kept all others out.
#[tokio::test(flavor = "multi_thread")]
async fn one_member_grows_to_three_and_is_removed() {
    let mut cluster = Cluster::found(1, |_, _| {});
    let mut first = cluster.client(0).await;
    let lease = first.lease_grant(600, None).await.unwrap().id();
    first.put("leased", "1", Some(PutOptions::new().with_lease(lease))).await.unwrap();
    let learner = || Some(MemberAddOptions::new().with_is_learner());
    let wrong = first.member_add(["http://127.0.0.1:1"], learner()).await.unwrap().member().unwrap().id();
    refused(first.member_add(["http://127.0.0.1:1"], learner()).await, "Peer URLs already exists");
    refused(first.member_add(["http://127.0.0.1:2"], learner()).await, "too many learner members");
    refused(first.member_add(["127.0.0.1"], learner()).await, "given member URLs are invalid");
    refused(first.member_promote(wrong).await, "in sync with leader");
    first.member_remove(wrong).await.unwrap();

    for _ in 0..2 {
        cluster.grow().await;
    }
    let (old, mut last) = (cluster.id(0).await, cluster.client(2).await);
    assert_eq!(last.member_remove(old).await.unwrap().members().len(), 2);
    assert!(cluster.ended(0).await.contains("was removed"));
    assert_eq!(value(&mut last, "leased").await.unwrap(), "1");
    assert!(last.lease_time_to_live(lease, None).await.unwrap().ttl() > 500);
    let other = cluster.id(1).await;
    cluster.kill(1);
    eventually("the quorum is gone", async || (last.status().await.unwrap().leader() == 0).then_some(())).await;
    cluster.start(1).unwrap();
    refused(last.member_promote(other).await, "can only promote a learner");
}

/// The next leader refused it as `unhealthy cluster`, because it had not heard of the third member yet.
#[tokio::test(flavor = "multi_thread")]
async fn the_leader_is_removed_by_a_member_that_has_just_started() {
    let mut cluster = Cluster::found(3, |_, config| config.replication.election_timeout = Duration::from_secs(5));
    let leader = cluster.leader().await;
    let (next, late) = ((leader + 1) % 3, (leader + 2) % 3);
    let id = cluster.id(leader).await;
    cluster.client(late).await.put("k", "1", None).await.unwrap();
    cluster.kill(late);
    cluster.kill(next);
    cluster.start(next).unwrap();
    let mut client = cluster.client(next).await;
    client.put("k", "2", None).await.unwrap();

    let comes_late = async {
        eventually("the next one leads", async || (cluster.leader().await == next).then_some(())).await;
        tokio::time::sleep(Duration::from_millis(200)).await;
        cluster.start(late).unwrap();
    };
    let (removed, ()) = tokio::join!(client.member_remove(id), comes_late);
    assert_eq!(removed.unwrap().members().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_member_shows_no_empty_store() {
    let mut cluster = Cluster::found(1, |_, _| {});
    let (at, _) = cluster.add().await;
    // The leader does not find it there, so it gets no snapshot.
    cluster.configs[at].replication.listen_peer_urls = vec!["http://127.0.0.1:0".to_owned()];
    cluster.start(at).unwrap();
    let mut new = cluster.client(at).await;
    refused(new.get("k", Some(GetOptions::new().with_serializable())).await, "no leader");
    refused(new.status().await, "no leader");
}

/// etcd-io/etcd#2698: a follower was sent one snapshot after the other. etcd-io/etcd#13134: it refused tokens afterwards.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_away_gets_one_snapshot_with_users_and_watches_go_on() {
    let mut cluster = Cluster::found(3, |_, config| config.replication.snapshot_catchup_entries = 10);
    let leader = cluster.leader().await;
    let (away, mut client) = ((leader + 1) % 3, cluster.client(leader).await);
    cluster.kill(away);
    for number in 0..30 {
        client.put(format!("k{number:02}"), vec![1; 100_000], None).await.unwrap();
    }
    client.user_add("root", "secret", None).await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
    let login = cluster.post(leader, "auth/authenticate", "", r#"{"name":"root","password":"secret"}"#).await;
    let token = login.split(r#""token":""#).nth(1).unwrap().split('"').next().unwrap();
    // The leader keeps entries for a member until it has been silent for an election.
    tokio::time::sleep(Duration::from_millis(1_300)).await;

    cluster.start(away).unwrap();
    eventually("it takes the token", async || {
        cluster.post(away, "kv/put", token, r#"{"key":"YQ=="}"#).await.contains("revision").then_some(())
    })
    .await;
    refused(cluster.client(away).await.get("k00", None).await, "user name is empty");
    let mut root =
        Client::connect([cluster.url(away)], Some(ConnectOptions::new().with_user("root", "secret"))).await.unwrap();
    let mut watch = root.watch("k29", Some(WatchOptions::new().with_start_revision(1))).await.unwrap();
    watch.message().await.unwrap();
    assert_eq!(watch.message().await.unwrap().unwrap().events()[0].kv().unwrap().mod_revision(), 31);
    let page = || cluster.page(away, "/metrics");
    eventually("it counts the snapshot", async || {
        page().await.contains("causeway_store_snapshots_installed_total 1\n").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_certificate_of_the_members_authority_makes_a_member() {
    let folder = tempfile::tempdir().unwrap();
    let (ours, theirs) = (Authority::new(folder.path(), "members"), Authority::new(folder.path(), "hosts"));
    let cluster = Cluster::found(5, |at, config| {
        let name = format!("m{at}");
        let pair = if at == 4 { &theirs } else { &ours }.issue(&name, Spec { usage: None, ..Spec::server() });
        use_tls(config, pair, &ours, &["m0", "m1", "m2", "m4"]);
    });
    let mut client = cluster.client(0).await;
    eventually("three of five elect a leader", async || client.put("k", "1", None).await.ok()).await;
    let started = async || {
        let list = client.member_list().await.unwrap();
        let mut names: Vec<_> =
            list.members().iter().filter(|it| !it.client_urls().is_empty()).map(|it| it.name().to_owned()).collect();
        names.sort();
        (names.len() >= 3).then_some(names)
    };
    assert_eq!(eventually("members have described themselves", started).await, ["m0", "m1", "m2"]);
    let stranger = cluster.client(4).await.get("k", Some(GetOptions::new().with_serializable())).await.unwrap();
    assert_eq!(stranger.count(), 0);
    let page = cluster.page(0, "/metrics").await;
    let (_, expiry) = page.split_once("\ncauseway_store_peer_certificate_expires_timestamp_seconds ").unwrap();
    assert!(expiry.lines().next().unwrap().parse::<f64>().unwrap() > 1e9, "{expiry}");
}

/// Regression: each certificate of the members' authority could speak as any member.
#[tokio::test(flavor = "multi_thread")]
async fn a_removed_members_certificate_speaks_for_no_other() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new(folder.path(), "members of east");
    let pairs = ["m0", "m1", "m2", "m3"].map(|name| authority.issue(name, Spec { usage: None, ..Spec::server() }));
    let mut cluster = Cluster::found(4, |at, config| use_tls(config, pairs[at].clone(), &authority, &[]));
    let mut client = cluster.client(0).await;
    let removed = cluster.id(3).await;
    eventually("the fourth is removed", async || client.member_remove(removed).await.ok()).await;
    assert!(cluster.ended(3).await.contains("removed"));

    // Without the third, the second is needed for a majority.
    cluster.kill(2);
    for (holder, has_majority) in [(3, false), (1, true)] {
        cluster.kill(1);
        cluster.configs[1].replication.tls.as_mut().unwrap().client = Some(pairs[holder].clone());
        cluster.start(1).unwrap();
        if has_majority {
            eventually("its own certificate counts", async || client.put("k", "1", None).await.ok()).await;
        } else {
            let put = tokio::time::timeout(Duration::from_secs(3), client.put("k", "0", None)).await;
            assert!(!put.is_ok_and(|answer| answer.is_ok()), "the removed member's certificate has voted");
        }
    }
}

fn use_tls(config: &mut Config, (cert_file, key_file): (PathBuf, PathBuf), authority: &Authority, allowed: &[&str]) {
    config.replication.tls = Some(PeerTls {
        cert_file,
        key_file,
        client: None,
        trusted_ca_file: authority.ca(),
        crl_file: None,
        allowed_common_names: allowed.iter().map(|name| (*name).to_owned()).collect(),
        allowed_hostnames: Vec::new(),
        server_name: None,
    });
    let urls = config.replication.initial_cluster.iter_mut().map(|(_, url)| url);
    let urls = urls.chain(&mut config.initial_advertise_peer_urls).chain(&mut config.replication.listen_peer_urls);
    urls.for_each(|url| *url = url.replace("http:", "https:"));
}
