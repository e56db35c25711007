//! Traffic must continue while an agent is dead and when it starts again. A queued deletion must be carried out.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::demo::{Demo, SETTLE, policy};
use testbed::flow::Flow;
use testbed::{server, wait_until};

const GLOBAL: (&str, &str) = ("service.cilium.io/global", "true");
const SERVICE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 101, 0, 77)), 80);

#[test]
fn agents_die_and_come_back_without_a_packet_lost_or_let_through() {
    let Some(_machine) = crate::lock_machine("restart") else { return };
    let folder = tempfile::tempdir().unwrap();
    let mut demo = crate::demo(folder.path()).expect("the mesh comes up");
    restarts(&mut demo).expect("traffic goes on through restarts");
    delete_without_agent(&mut demo).expect("a delete without an agent is carried out at its start");
    delete_that_was_not_answered(&mut demo).expect("a delete that was noted while the agent ran is carried out");
    start_without_store(&mut demo).expect("an agent starts without etcd");
    start_at_an_empty_store(&mut demo).expect("the first agent at an empty store keeps the other node");
    start_at_an_empty_remote_store(&mut demo).expect("an agent keeps another cluster whose store is empty");
}

fn restarts(demo: &mut Demo) -> Result<()> {
    demo.mesh.manifests("east")?.policy("demo", "echo", &policy::spec())?;
    demo.expect("intruder-a", "echo-b", false, false)?;
    let mut flows = Vec::new();
    for (port, from, ipv6) in [(9301, "client-a", false), (9302, "client-a", true)] {
        demo.expect(from, "echo-b", ipv6, true)?;
        flows.push(Flow::start(from, demo.pod(from)?, demo.pod("echo-b")?, ipv6, port, 100)?);
    }
    let forbidden = Flow::start("intruder-a", demo.pod("intruder-a")?, demo.pod("echo-b")?, false, 9303, 100)?;
    let before = demo.identity_in_etcd("echo-b", false)?;
    let published = watched_keys(demo)?;
    for name in ["east-2", "east-1", "east-2"] {
        let node = demo.mesh.node(name)?.clone();
        let cluster = demo.mesh.cluster("east")?.clone();
        demo.mesh.agents.get_mut(name).context("the node has an agent")?.kill()?;
        std::thread::sleep(Duration::from_millis(300));
        demo.mesh.start_agent(&cluster, &node)?;
        demo.mesh.wait_ready(&node)?;
        let endpoints = demo.mesh.causeway(&node, &["endpoint", "list"])?;
        ensure!(endpoints.contains("app="), "endpoints are not restored: {endpoints}");
        let mode = std::fs::metadata(&node.socket)?.permissions().mode() & 0o777;
        ensure!(mode == 0o600, "the local API's socket has mode {mode:o}");
    }
    std::thread::sleep(Duration::from_millis(300));
    for flow in flows {
        flow.stop()?.check_all_delivered()?;
    }
    forbidden.stop()?.check_none_delivered()?;
    let after = demo.identity_in_etcd("echo-b", false)?;
    ensure!(before == after, "the identity changed with a restart: {before}, then {after}");
    demo.mesh.manifests("east")?.remove_policy("demo", "echo")?;
    demo.expect("intruder-a", "echo-b", false, true).context("control, after the policy")?;
    // Every agent of the mesh would get each key that is written again (cilium/cilium#28299).
    let now = watched_keys(demo)?;
    ensure!(now == published, "restarts have changed the keys {published:?} to {now:?}");
    Ok(())
}

/// Nodes and addresses in the store, with their revisions and leases.
fn watched_keys(demo: &Demo) -> Result<Vec<Value>> {
    let mut keys = Vec::new();
    for prefix in ["cilium/state/nodes/", "cilium/state/ip/"] {
        let found: Value = serde_json::from_str(&demo.mesh.stores["east"].etcdctl(&[
            "get",
            "--prefix",
            prefix,
            "--write-out=json",
        ])?)?;
        keys.extend_from_slice(found["kvs"].as_array().context("the store has no such keys")?);
    }
    Ok(keys)
}

fn delete_without_agent(demo: &mut Demo) -> Result<()> {
    let node = demo.mesh.node("east-2")?.clone();
    let cluster = demo.mesh.cluster("east")?.clone();
    let ip = demo.pod("web-c")?.ipv4;
    demo.mesh.agents.get_mut("east-2").context("the node has an agent")?.kill()?;
    demo.mesh.remove_pod("web-c").context("DEL without an agent succeeds")?;
    demo.mesh.start_agent(&cluster, &node)?;
    demo.mesh.wait_ready(&node)?;
    let endpoints = demo.mesh.causeway(&node, &["endpoint", "list"])?;
    ensure!(!endpoints.contains(&ip.to_string()), "the deleted pod came back: {endpoints}");
    wait_until("the kernel forgets the pod", SETTLE, || {
        let rows = demo.mesh.causeway(&node, &["bpf", "endpoint", "list"])?;
        ensure!(!rows.contains(&ip.to_string()), "{rows}");
        Ok(())
    })?;
    // Otherwise, the lease of the killed agent would have kept the key for 15 minutes.
    wait_until("the store forgets the pod", SETTLE, || {
        let key = format!("cilium/state/ip/v1/default/{ip}");
        let found = demo.mesh.stores["east"].etcdctl(&["get", &key])?;
        ensure!(found.is_empty(), "{found}");
        Ok(())
    })
}

/// Tests a deletion that the plugin queued because the running agent was too slow to respond.
fn delete_that_was_not_answered(demo: &mut Demo) -> Result<()> {
    let node = demo.node_of("intruder-a")?.clone();
    let (ip, container) = (demo.pod("intruder-a")?.ipv4, demo.pod("intruder-a")?.netns.clone());
    let queue = node.socket.with_file_name("deleteQueue");
    std::fs::create_dir_all(&queue)?;
    std::fs::write(queue.join("lxc0"), format!("cni-attachment-id:{container}:eth0"))?;
    wait_until("the pod is gone", SETTLE, || {
        let endpoints = demo.mesh.causeway(&node, &["endpoint", "list"])?;
        ensure!(!endpoints.contains(&ip.to_string()), "{endpoints}");
        ensure!(std::fs::read_dir(&queue)?.next().is_none(), "the note stays");
        Ok(())
    })
}

fn start_without_store(demo: &mut Demo) -> Result<()> {
    let node = demo.mesh.node("east-1")?.clone();
    let cluster = demo.mesh.cluster("east")?.clone();
    demo.mesh.store("east")?.0.kill()?;
    demo.mesh.agents.get_mut("east-1").context("the node has an agent")?.kill()?;
    let flow = Flow::start("client-a", demo.pod("client-a")?, demo.pod("echo-b")?, false, 9304, 100)?;
    demo.mesh.start_agent(&cluster, &node)?;
    wait_until("the agent answers without etcd", SETTLE, || {
        let status = demo.mesh.causeway(&node, &["status"]).err().map(|error| error.to_string()).unwrap_or_default();
        ensure!(status.contains("KVStore:       Failure"), "{status}");
        Ok(())
    })?;
    for (to, ipv6) in [("echo-b", false), ("echo-b", true), ("echo-w", false)] {
        demo.expect("client-a", to, ipv6, true).context("forwarding from what is on disk and in the kernel")?;
    }
    std::thread::sleep(Duration::from_secs(2));
    flow.stop()?.check_all_delivered()?;
    let (store, ledger) = demo.mesh.store("east")?;
    store.restart(ledger)?;
    demo.mesh.wait_ready(&node)?;
    wait_until("the agent is well again", SETTLE, || demo.mesh.causeway(&node, &["status", "--brief"]).map(|_| ()))
}

fn start_at_an_empty_store(demo: &mut Demo) -> Result<()> {
    let first = demo.mesh.node("east-2")?.clone();
    demo.mesh.manifests("east")?.policy("demo", "echo", &policy::spec())?;
    demo.expect("intruder-a", "echo-b", false, false)?;
    demo.expect("client-a", "echo-b", false, true)?;
    let allowed = Flow::start("client-a", demo.pod("client-a")?, demo.pod("echo-b")?, false, 9301, 100)?;
    let forbidden = Flow::start("intruder-a", demo.pod("intruder-a")?, demo.pod("echo-b")?, false, 9303, 100)?;
    wipe_store_without(demo, "east", &["east-1", "east-2"])?;

    demo.mesh.restart(|parts| parts.agents.get_mut("east-2"))?;
    demo.mesh.wait_ready(&first)?;
    first.wait_for_kernel("ipcache")?;
    demo.expect("client-a", "echo-b", false, true).context("the other agent is late")?;
    lacks_nodes(demo, "east-2", "east", true)?;

    demo.mesh.restart(|parts| parts.agents.get_mut("east-1"))?;
    wait_until("the node is back", SETTLE, || lacks_nodes(demo, "east-2", "east", false))?;
    allowed.stop()?.check_all_delivered()?;
    forbidden.stop()?.check_none_delivered()
}

fn start_at_an_empty_remote_store(demo: &mut Demo) -> Result<()> {
    demo.expect("client-a", "echo-w", false, true)?;
    let flow = Flow::start("client-a", demo.pod("client-a")?, demo.pod("echo-w")?, false, 9301, 100)?;
    demo.mesh.add_service("west", "echo", "echo", &["10.102.0.77".to_owned()], &[GLOBAL])?;
    demo.mesh.add_service("east", "echo", "none", &[SERVICE.ip().to_string()], &[GLOBAL])?;
    let ask_service = |demo: &Demo| server::ask(demo.pod("client-a")?, SERVICE, Duration::from_secs(2));
    wait_until("the other cluster answers for the Service", SETTLE, || ask_service(demo))?;
    // An operator that sees the wipe withholds the cluster's configuration, and then nobody reads the store.
    demo.mesh.operators.get_mut("west").context("the cluster has an operator")?.stop()?;
    wipe_store_without(demo, "west", &["east-1", "west-1", "west-2"])?;

    demo.mesh.restart(|parts| parts.operators.get_mut("west"))?;
    demo.mesh.restart(|parts| parts.agents.get_mut("east-1"))?;
    wait_until("the agent has read the empty store", SETTLE, || lacks_nodes(demo, "east-1", "west", true))?;
    demo.mesh.node("east-1")?.wait_for_kernel("ipcache")?;
    demo.expect("client-a", "echo-w", false, true).context("the other cluster's agents are late")?;
    ask_service(demo).context("the new operator exports the backends of late agents")?;

    for name in ["west-1", "west-2"] {
        demo.mesh.restart(|parts| parts.agents.get_mut(name))?;
    }
    wait_until("the nodes are back", SETTLE, || lacks_nodes(demo, "east-1", "west", false))?;
    flow.stop()?.check_all_delivered()
}

fn wipe_store_without(demo: &mut Demo, cluster: &str, agents: &[&str]) -> Result<()> {
    for name in agents {
        demo.mesh.agents.get_mut(*name).context("the node has an agent")?.stop()?;
    }
    let (store, ledger) = demo.mesh.store(cluster)?;
    store.kill()?;
    store.wipe()?;
    store.restart(ledger)
}

/// Checks whether the agent of `node` says that the store of `cluster` lacks nodes.
fn lacks_nodes(demo: &Demo, node: &str, cluster: &str, expected: bool) -> Result<()> {
    let alarms = demo.mesh.causeway(demo.mesh.node(node)?, &["statedb", "show", "alarms"])?;
    ensure!(alarms.contains(&format!("{cluster}/nodes/store-unknown")) == expected, "the alarms are {alarms}");
    Ok(())
}
