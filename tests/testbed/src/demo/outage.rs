//! Proof 6: the store of east is killed for twenty seconds under traffic. Nothing changes; then work goes on without it.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::json;

use super::service::{EAST, relabel, wait_for_backends};
use super::{Demo, SETTLE, dump};
use crate::flow::Flow;
use crate::server::Server;
use crate::{PodSpec, wait_until};

/// How long nothing at all may change.
const STILL: Duration = Duration::from_secs(10);
/// How long the store is gone in all.
const OUTAGE: Duration = Duration::from_secs(20);
/// Datagrams a second of each probe.
const RATE: u32 = 100;
/// What the policy forbids: port, sender, receiver, whether over IPv6.
const FORBIDDEN: [(u16, &str, &str, bool); 3] = [
    (9111, "intruder-a", "echo-b", false),
    (9112, "intruder-b", "client-a", false),
    (9113, "intruder-a", "echo-b", true),
];

/// Kills, waits, works, heals.
///
/// # Errors
///
/// When a packet takes a path that it should not, a row goes without reason, or something does not converge.
pub fn prove(demo: &mut Demo) -> Result<String> {
    let manifests = demo.mesh.manifests("east")?;
    manifests.policy(
        "demo",
        "outage",
        &json!({
            "endpointSelector": {"matchExpressions": [{"key": "app", "operator": "In", "values": ["echo", "client"]}]},
            "ingress": [{"fromEndpoints": [
                {"matchExpressions": [{"key": "app", "operator": "In", "values": ["echo", "client"]},
                                      {"key": "io.cilium.k8s.policy.cluster", "operator": "Exists"}]},
            ]}],
        }),
    )?;
    demo.expect("intruder-a", "echo-b", false, false)?;
    demo.expect("intruder-b", "client-a", false, false)?;
    let mut allowed = Vec::new();
    for (port, from, to, ipv6) in [
        (9101, "client-a", "echo-b", false),
        (9102, "echo-b", "client-a", false),
        (9103, "client-a", "echo-b", true),
        (9104, "client-a", "echo-w", false),
        (9105, "client-w", "echo-b", false),
    ] {
        demo.expect(from, to, ipv6, true)?;
        allowed.push(flow(demo, from, to, ipv6, port)?);
    }
    let mut forbidden = Vec::new();
    for (port, from, to, ipv6) in FORBIDDEN {
        forbidden.push(flow(demo, from, to, ipv6, port)?);
    }
    std::thread::sleep(Duration::from_millis(500));
    let before = dumps(demo)?;
    let endpoint: SocketAddr = format!("{}:2379", demo.mesh.cluster("east")?.store_ip).parse()?;
    demo.mesh.store("east")?.0.kill()?;
    let killed = Instant::now();
    let refused = refused(demo, endpoint)?;

    std::thread::sleep(STILL.saturating_sub(killed.elapsed()));
    let still = dumps(demo)?;
    let gone: Vec<_> = before.difference(&still).collect();
    ensure!(gone.is_empty(), "rows went within {} s of the loss: {gone:?}", STILL.as_secs());
    let worked = work_without_store(demo)?;
    let status = demo.mesh.causeway(demo.node_of("client-a")?, &["status"]);
    let status = status.err().map(|error| error.to_string()).context("a degraded agent exits with success")?;
    ensure!(status.contains("etcd") && status.contains("Failure"), "status does not name etcd: {status}");
    let cause = status.lines().find(|line| line.starts_with("KVStore")).unwrap_or_default().to_owned();
    let after = dumps(demo)?;
    explain(demo, &before, &after)?;
    std::thread::sleep(OUTAGE.saturating_sub(killed.elapsed()));

    let (store, ledger) = demo.mesh.store("east")?;
    store.restart(ledger)?;
    let healed = Instant::now();
    converge(demo)?;
    let converged = healed.elapsed();
    let mut sent = [0, 0];
    for report in Flow::stop_all(allowed)? {
        report.check_all_delivered()?;
        sent[0] += report.sent.len();
    }
    for report in Flow::stop_all(forbidden)? {
        report.check_none_delivered()?;
        sent[1] += report.sent.len();
    }
    // The control of the forbidden flows: the same sender, receiver and port deliver once the rule is gone.
    manifests.remove_policy("demo", "outage")?;
    let mut controls = Vec::new();
    for (port, from, to, ipv6) in FORBIDDEN {
        demo.expect(from, to, ipv6, true).context("control, after the policy")?;
        controls.push(flow(demo, from, to, ipv6, port)?);
    }
    std::thread::sleep(Duration::from_millis(500));
    for report in Flow::stop_all(controls)? {
        report.check_all_delivered().context("control, after the policy")?;
    }
    Ok(format!(
        "{refused}; 0 of {} allowed lost, 0 of {} forbidden delivered; {} rows unchanged for {} s; without it: {worked}; \
         {}; converged {:.1} s after it came back",
        sent[0],
        sent[1],
        before.len(),
        STILL.as_secs(),
        cause.split_whitespace().collect::<Vec<_>>().join(" "),
        converged.as_secs_f64(),
    ))
}

fn flow(demo: &Demo, from: &str, to: &str, ipv6: bool, port: u16) -> Result<Flow> {
    let name = format!("{from} to {to} IPv{}", if ipv6 { 6 } else { 4 });
    Flow::start(&name, demo.pod(from)?, demo.pod(to)?, ipv6, port, RATE)
}

/// Every row of both nodes of east, with the node's name in front.
fn dumps(demo: &Demo) -> Result<BTreeSet<String>> {
    let mut rows = BTreeSet::new();
    for node in &demo.mesh.cluster("east")?.nodes {
        rows.extend(dump::all(&demo.mesh, node)?.into_iter().map(|row| format!("{} {row}", node.name)));
    }
    Ok(rows)
}

/// Proves from a node of east that nobody listens at the store's address any more.
fn refused(demo: &Demo, endpoint: SocketAddr) -> Result<String> {
    let netns = netlink::Namespace::open(&demo.node_of("client-a")?.netns)?;
    let answer = netns.enter(|| TcpStream::connect_timeout(&endpoint, Duration::from_secs(1)))?;
    match answer {
        Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => Ok(format!("{endpoint} refused")),
        other => bail!("etcd is killed, and a connection to {endpoint} ends with {other:?}"),
    }
}

/// A pod joins, a policy changes, and a backend of west changes.
fn work_without_store(demo: &mut Demo) -> Result<String> {
    // Its labels are those of client-a, on the same node: the identity is held there.
    let joined = Instant::now();
    demo.mesh.add_pod("east", 0, PodSpec::new("demo", "client-late", "client"))?;
    let server = Server::start(demo.pod("client-late")?)?;
    demo.servers.insert("client-late".to_owned(), server);
    demo.expect("client-a", "client-late", false, true).context("the new pod is reached on its node")?;
    let joined = joined.elapsed();

    let manifests = demo.mesh.manifests("east")?;
    let changed = Instant::now();
    demo.expect("client-a", "web-a", false, true).context("control, before the rule")?;
    manifests.policy(
        "demo",
        "outage-web",
        &json!({
            "endpointSelector": {"matchLabels": {"app": "web"}},
            "ingress": [{"fromEndpoints": [{"matchLabels": {"app": "nobody"}}]}],
        }),
    )?;
    demo.expect("client-a", "web-a", false, false).context("a rule made without etcd is enforced")?;
    manifests.remove_policy("demo", "outage-web")?;
    demo.expect("client-a", "web-a", false, true).context("control, after the rule")?;
    let changed = changed.elapsed();

    let moved = Instant::now();
    relabel(demo, "web-x", "retired")?;
    wait_for_backends(demo, "client-a", EAST[0], &["web-a", "web-b", "web-c", "web-w"])?;
    let moved = moved.elapsed();
    let seconds = |time: Duration| format!("{:.1} s", time.as_secs_f64());
    let (joined, changed, moved) = (seconds(joined), seconds(changed), seconds(moved));
    Ok(format!("a pod joined in {joined}, a rule took effect and went in {changed}, a backend of west went in {moved}"))
}

/// Every row that went belongs to something that was changed: the service whose backend went, or the pod of west that
/// was relabelled.
fn explain(demo: &Demo, before: &BTreeSet<String>, after: &BTreeSet<String>) -> Result<()> {
    let web_x = demo.pod("web-x")?;
    let (ipv4, ipv6) = (format!(" {}/", web_x.ipv4), format!(" {}/", web_x.ipv6));
    let explained = |row: &&String| {
        let service = row.contains(" lb ") && EAST.iter().any(|ip| row.contains(ip));
        // Its identity changed: the old row of its address is another one now.
        service || row.contains(&ipv4) || row.contains(&ipv6)
    };
    let unexplained: Vec<_> = before.difference(after).filter(|row| !explained(row)).collect();
    ensure!(unexplained.is_empty(), "rows went without reason: {unexplained:?}");
    Ok(())
}

/// The pod that joined is known everywhere, west's backend is back, and every agent is well.
fn converge(demo: &mut Demo) -> Result<()> {
    relabel(demo, "web-x", "web")?;
    demo.expect("echo-b", "client-late", false, true).context("the pod that joined is reached from another node")?;
    demo.expect("echo-w", "client-late", true, true).context("and from the other cluster")?;
    wait_for_backends(demo, "client-a", EAST[0], &["web-a", "web-b", "web-c", "web-w", "web-x"])?;
    let identity = wait_until("etcd has the pod that joined", SETTLE, || demo.identity_in_etcd("client-late", false))?;
    let late = format!("{}/32 {identity} ", demo.pod("client-late")?.ipv4);
    for node in demo.mesh.plan.clusters.clone().into_iter().flat_map(|cluster| cluster.nodes) {
        wait_until(&format!("the kernel of {} knows the pod that joined", node.name), SETTLE, || {
            let rows = dump::rows(&demo.mesh, &node, "ipcache")?;
            ensure!(rows.iter().any(|row| row.starts_with(&late)), "no row starts with {late}");
            Ok(())
        })?;
    }
    for node in demo.mesh.plan.clusters.clone().into_iter().flat_map(|cluster| cluster.nodes) {
        wait_until(&format!("{} is well", node.name), SETTLE * 3, || {
            demo.mesh.causeway(&node, &["status", "--brief"])
        })?;
    }
    Ok(())
}
