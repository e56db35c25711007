//! A15 to A18: a user of our API server, a host of our cluster, and a pod.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{AlarmAction, AlarmType, Certificate, ConnectOptions, GetOptions, Identity, TlsOptions, Txn, TxnOp};
use etcd_client::{Error, WatchOptions};
use netlink::Namespace;
use regex::escape;

use super::Place::{Client, Pod};
use super::Row;
use super::checks::{Checks, Page, Pages};
use super::remote::IPS;
use super::scene::{API_PORT, Scene};

const NODE: &str = "cilium/state/nodes/v1/east/east-1";
const USER: &str = "remote-west";

pub(super) const ROWS: [Row; 4] = [
    (
        15,
        [
            ("Put", Client, |s, _| {
                denied(s, USER, &["Put"], async |c| vec![c.put(NODE, "FORGED", None).await.map(drop)])
            }),
            ("Delete and Txn", Client, |s, _| {
                denied(s, USER, &["DeleteRange", "Txn"], async |c| {
                    let txn = Txn::new().and_then([TxnOp::put(NODE, "FORGED", None)]);
                    vec![c.delete(NODE, None).await.map(drop), c.txn(txn).await.map(drop)]
                })
            }),
            ("Alarm and Compact", Client, |s, _| {
                denied(s, USER, &["Alarm", "Compact"], async |c| {
                    vec![
                        c.alarm(AlarmAction::Activate, AlarmType::Nospace, None).await.map(drop),
                        c.compact(2, None).await.map(drop),
                    ]
                })
            }),
            ("AuthEnable, Snapshot and MemberAdd", Client, |s, _| {
                denied(s, USER, &["Auth/Enable", "Snapshot", "Members"], async |c| {
                    let enable = c.auth_enable().await.map(drop);
                    let snapshot = async { c.snapshot().await?.message().await.map(drop) }.await;
                    vec![enable, snapshot, c.member_add(["http://127.0.0.1:1"], None).await.map(drop)]
                })
            }),
            ("ending the lease of our keys, and taking one", Client, |s, _| {
                denied(s, USER, &["LeaseRevoke", "LeaseGrant"], async |c| {
                    let lease = c.get(NODE, None).await.ok().and_then(|found| Some(found.kvs().first()?.lease()));
                    vec![
                        c.lease_revoke(lease.unwrap_or_default()).await.map(drop),
                        c.lease_grant(600, None).await.map(drop),
                    ]
                })
            }),
        ],
    ),
    (
        16,
        [
            ("a list of third clusters", Client, |s, _| reads(s, "cilium/cache/", GetOptions::new().with_prefix())),
            ("the number of all keys", Client, |s, _| {
                reads(s, "", GetOptions::new().with_all_keys().with_count_only())
            }),
            ("a read in a transaction", Client, |s, _| {
                let txn = Txn::new().or_else([TxnOp::get("cilium/cache/nodes/v1/west/west-1", None)]);
                denied(s, USER, &["Txn"], async move |c| vec![c.txn(txn).await.map(drop)])
            }),
            ("a watch of third clusters", Client, |s, _| {
                watches(s, "cilium/cache/", WatchOptions::new().with_prefix())
            }),
            ("a watch from a key on", Client, |s, _| watches(s, "cilium/state/", WatchOptions::new().with_from_key())),
        ],
    ),
    (
        17,
        [
            ("another node's address", Client, |s, _| foreign(s, NODE, Some(("192.168.240.11", "192.168.240.12")))),
            ("another node deleted", Client, |s, _| foreign(s, NODE, None)),
            ("another node's pod, moved", Client, |s, _| {
                foreign(s, &pod(s)?, Some(("192.168.240.11", "192.168.240.12")))
            }),
            ("another node's pod, renamed", Client, |s, _| foreign(s, &pod(s)?, Some(("\"client\"", "\"other\"")))),
            ("another node's pod, deleted", Client, |s, _| foreign(s, &pod(s)?, None)),
        ],
    ),
    (
        18,
        [
            ("thousands of connections", Pod, |s, _| crowd(s)),
            ("no certificate", Pod, |s, _| {
                let answer = call(s, &s.mesh.pod("client")?.netns, None, async |c| c.get(NODE, None).await.map(drop))?;
                ensure!(answer.is_err(), "it gets an answer");
                Ok(handshakes("no-client-certificate", 1))
            }),
            ("no TLS", Pod, |s, _| {
                Ok(is_closed(handshakes("not-tls", 1), opens(s, b"GET /v3/kv/range HTTP/1.1\r\n\r\n")?, b""))
            }),
            ("silence", Pod, |s, _| Ok(is_closed(handshakes("slow", 2), opens(s, b"")?, b""))),
            ("a handshake byte by byte", Pod, |s, _| {
                Ok(is_closed(handshakes("slow", 2), opens(s, b"\x16\x03\x01\x10\x00")?, b"\x01"))
            }),
        ],
    ),
];

/// Makes requests from a namespace, as a user or without a certificate.
fn call<T: Send>(
    scene: &Scene,
    netns: &str,
    user: Option<&str>,
    work: impl AsyncFnOnce(&mut etcd_client::Client) -> T + Send,
) -> Result<T> {
    let (authority, folder) = &scene.authority;
    let mut tls = TlsOptions::new().ca_certificate(Certificate::from_pem(fs::read(folder.join("ca.crt"))?));
    if let Some((cert, key)) = user.map(|user| authority.issue(user)).transpose()? {
        tls = tls.identity(Identity::from_pem(fs::read(cert)?, fs::read(key)?));
    }
    let endpoint = format!("https://{}:{API_PORT}", scene.east.store_ip);
    Namespace::open(netns)?.enter(|| {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let options = ConnectOptions::new().with_tls(tls).with_timeout(Duration::from_secs(20));
            Ok(work(&mut etcd_client::Client::connect([endpoint], Some(options)).await?).await)
        })
    })?
}

/// West's user can read our node, which is as it was.
fn is_served(scene: &Scene) -> Result<()> {
    let found = call(scene, &scene.west.store_netns, Some(USER), async |client| client.get(NODE, None).await)??;
    ensure!(
        found.kvs().first().context("the node is gone")?.value_str()?.contains("192.168.240.11"),
        "the node has changed"
    );
    Ok(())
}

/// Requests of these methods must be denied, each with a line in the audit log.
fn denied(
    scene: &Scene,
    user: &str,
    methods: &[&str],
    requests: impl AsyncFnOnce(&mut etcd_client::Client) -> Vec<Result<(), Error>> + Send,
) -> Result<Checks> {
    const COUNTER: &str = "causeway_store_refused_total";
    let before = Pages::new(scene).sum(&Page::StoreMetrics, COUNTER)?;
    let mut checks = Checks::default();
    for (method, answer) in methods.iter().zip(call(scene, &scene.west.store_netns, Some(user), requests)?) {
        let Err(error) = answer else { bail!("{method} is allowed") };
        ensure!(
            ["permission denied", "user name not found"].iter().any(|text| error.to_string().contains(text)),
            "{method}: {error}"
        );
        checks = checks.has(Page::Logs, format!("refused.* who={user} what={method} "));
    }
    Ok(checks
        .status(Page::ApiStatus, format!("denied, last {} of user \"{user}\"", methods[methods.len() - 1]))
        .metric(Page::StoreMetrics, COUNTER.to_owned(), before + methods.len() as f64)
        .holds(|pages| is_served(pages.scene)))
}

/// A certificate of the mesh's authority for a name that is no user here.
pub(super) fn stranger(scene: &Scene, user: &str) -> Result<Checks> {
    denied(scene, user, &["Range"], async |client| vec![client.get(NODE, None).await.map(drop)])
}

fn reads(scene: &Scene, key: &str, options: GetOptions) -> Result<Checks> {
    denied(scene, USER, &["Range"], async move |client| vec![client.get(key, Some(options)).await.map(drop)])
}

fn watches(scene: &Scene, key: &str, options: WatchOptions) -> Result<Checks> {
    denied(scene, USER, &["Watch"], async move |client| {
        let watch = async {
            match client.watch(key, Some(options)).await?.message().await? {
                Some(answer) if answer.canceled() => Err(Error::WatchError(answer.cancel_reason().to_owned())),
                _ => Ok(()),
            }
        };
        vec![watch.await]
    })
}

/// The key of our pod's address.
fn pod(scene: &Scene) -> Result<String> {
    Ok(format!("{IPS}{}", scene.mesh.pod("client")?.ipv4))
}

/// Another host of east replaces a text in a key of our node, or deletes the key.
fn foreign(scene: &Scene, key: &str, replace: Option<(&str, &str)>) -> Result<Checks> {
    let (store, page) = (&scene.mesh.stores["east"], Page::Key(key.to_owned()));
    let (value, status) = (scene.read(&page)?, scene.read(&Page::AgentStatus)?);
    let count =
        status.split("keys of this node ").nth(1).and_then(|rest| rest.split(' ').next()?.parse().ok()).unwrap_or(0);
    match replace {
        Some((old, new)) => store.etcdctl(&["put", key, &value.trim().replace(old, new)])?,
        None => store.etcdctl(&["del", key])?,
    };
    Ok(Checks::default()
        .status(Page::AgentStatus, format!("keys of this node {} times, last {}", count + 1, escape(key)))
        .alarm(Page::AgentMetrics, "kvstore/foreign-writes")
        .has(page, escape(value.trim())))
}

/// Connects from our pod to the API server, and sends these bytes.
fn opens(scene: &Scene, first: &[u8]) -> Result<TcpStream> {
    let address = (scene.east.store_ip, API_PORT);
    let mut stream = scene.mesh.pod("client")?.enter(|| TcpStream::connect(address))??;
    stream.write_all(first)?;
    stream.set_nonblocking(true)?;
    Ok(stream)
}

/// So many handshakes fail for this reason, while others are served.
fn handshakes(reason: &str, count: u32) -> Checks {
    Checks::default()
        .status(Page::ApiStatus, "connections were closed: .*\\d tls".to_owned())
        .metric(Page::StoreMetrics, format!("causeway_store_tls_handshake_failures_total.*\"{reason}\""), count.into())
        .holds(|pages| is_served(pages.scene))
}

/// The server must close the connection, although it gets `more` from time to time.
fn is_closed(checks: Checks, stream: TcpStream, more: &'static [u8]) -> Checks {
    let dripping = stream.try_clone();
    std::thread::spawn(move || {
        while !more.is_empty() && dripping.as_ref().is_ok_and(|mut stream| stream.write_all(more).is_ok()) {
            std::thread::sleep(Duration::from_millis(500));
        }
    });
    checks.holds(move |_| {
        ensure!(has_ended(&stream), "the connection is open");
        Ok(())
    })
}

fn has_ended(mut stream: &TcpStream) -> bool {
    !stream.read_to_end(&mut Vec::new()).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

/// The pod opens more connections than may be in a handshake. One of west that is older than all of them must stay.
fn crowd(scene: &Scene) -> Result<Checks> {
    use nix::sys::resource::{Resource, getrlimit, setrlimit};
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    let (address, count) = ((scene.east.store_ip, API_PORT), if scene.is_long { 10_000 } else { 2500 });
    let (started, of_west) =
        (std::time::Instant::now(), Namespace::open(&scene.west.store_netns)?.enter(|| TcpStream::connect(address))??);
    of_west.set_nonblocking(true)?;
    let crowd = scene
        .mesh
        .pod("client")?
        .enter(|| (0..count).map(|_| TcpStream::connect(address)).collect::<Result<Vec<_>, _>>())??;
    is_served(scene)?;
    // After 10 s it is closed for its own silence.
    ensure!(!has_ended(&of_west) || started.elapsed().as_secs() >= 10, "a connection of west had to make room");
    drop(crowd);
    Ok(Checks::default()
        .status(Page::ApiStatus, "connections were closed: .*\\d room-for-others".to_owned())
        .metric(Page::StoreMetrics, "causeway_store_connections_closed_total.*\"room-for-others\"".to_owned(), 1.0)
        .holds(|pages| is_served(pages.scene)))
}
