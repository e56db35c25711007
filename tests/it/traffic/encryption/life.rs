//! Two clusters with flows between all their nodes, from before the encryption until after it.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::flow::Flow;
use testbed::{Mesh, Plan, PodSpec, Wiretap, wait_until};

use super::super::peer::{PORT, Peer};
use super::{CONVERGE, Method, dropped, keys, restart_with, wait_for_states};
use crate::traffic::drops::Reason;

pub(super) const NODES: [&str; 3] = ["east-1", "east-2", "west-1"];

pub(super) fn run(method: &Method, folder: &Path) -> Result<()> {
    let mut plan = Plan { agent_flags: vec!["--enable-hubble".to_owned()], ..crate::plan(folder, 2) };
    plan.clusters[1].nodes.truncate(1);
    let mut mesh = crate::mesh(plan)?;
    mesh.keep_files();
    method.prepare(&mesh)?;
    let mut pod = |cluster, node, name| {
        let pod = mesh.add_pod(cluster, node, PodSpec::new("demo", name, name))?;
        Peer::start(name, &pod.netns, [pod.ip(false), pod.ip(true)])
    };
    let peers = [pod("east", 0, "a")?, pod("east", 1, "b")?, pod("west", 0, "w")?];
    connect_all(&peers)?;
    without_loss(&mut mesh, |mesh| turn_on(mesh, method)).context("turning it on")?;

    let wiretap = Wiretap::start(&mesh.plan)?;
    without_loss(&mut mesh, |mesh| keys::rotate(mesh, method)).context("rotating keys")?;
    without_loss(&mut mesh, come_and_go).context("pods and agents come and go")?;
    flows_say_so(&mesh, &peers)?;
    a_node_loses_its_record_and_its_keys(&mut mesh, method, &peers).context("a node that returns")?;
    nothing_leaks_without_routes(&mut mesh, method, &peers).context("without routes")?;
    wiretap.stop()?.check_encrypted()?;
    a_cluster_stops_encrypting(&mut mesh, &peers).context("turning it off")
}

fn connect_all(peers: &[Peer; 3]) -> Result<()> {
    for (from, to, ipv6) in [(0, 1), (1, 2), (2, 0)].into_iter().flat_map(|(a, b)| [(a, b, false), (a, b, true)]) {
        wait_until("pods reach each other", CONVERGE, || peers[from].connect(peers[to].at(ipv6, PORT))?.echo())?;
    }
    Ok(())
}

fn without_loss(mesh: &mut Mesh, work: impl FnOnce(&mut Mesh) -> Result<()>) -> Result<()> {
    // An emulated machine is ten times slower, and would do little else at the full rate.
    let rate = if std::env::var_os("CAUSEWAY_TEST_EMULATED").is_some() { 5 } else { 50 };
    let flow =
        |(from, to, ipv6)| Flow::start(&format!("{from} to {to}"), mesh.pod(from)?, mesh.pod(to)?, ipv6, 9000, rate);
    let flows =
        [("a", "b", false), ("b", "w", true), ("w", "a", false)].into_iter().map(flow).collect::<Result<_>>()?;
    println!("flows are running");
    let worked = work(mesh);
    let reports = Flow::stop_all(flows)?;
    worked?;
    reports.iter().try_for_each(|report| {
        ensure!(
            report.gaps().next().is_none(),
            "{}: {} of {} are not answered",
            report.name,
            report.gaps().count(),
            report.sent.len()
        );
        report.check_all_delivered()
    })
}

fn turn_on(mesh: &mut Mesh, method: &Method) -> Result<()> {
    let wiretap = Wiretap::start(&mesh.plan)?;
    let flags = [method.flags(), vec!["--encryption-clear-clusters=east,west".to_owned()]].concat();
    restart_with(mesh, "east-1", &flags)?;
    wait_for_states(mesh, &["east-1"], &["clear", "clear"])?;
    shows(mesh, "east-1", "node east/east-2 (it does not encrypt): packets are NOT encrypted")?;
    ensure!(wiretap.stop()?.check_encrypted().is_err(), "the capture does not notice packets in the clear");
    restart_with(mesh, "east-2", &flags)?;
    restart_with(mesh, "west-1", &flags)?;
    wait_for_states(mesh, &NODES, &["encrypted"; 2])?;
    shows(mesh, "east-1", "all nodes of east encrypt, so take it out of --encryption-clear-clusters")
}

/// Cilium's issue 31979 and pull request 44335: an agent that starts disturbs what the last one has set up.
fn come_and_go(mesh: &mut Mesh) -> Result<()> {
    mesh.agents.get_mut("east-2").context("an agent")?.kill()?;
    let pod = mesh.add_pod("west", 0, PodSpec::new("demo", "new", "new"))?;
    let new = Peer::start("new", &pod.netns, [pod.ip(false), pod.ip(true)])?;
    // The node without an agent does not know this pod.
    new.exchange((mesh.pod("b")?.ip(false), PORT).into())?;
    mesh.restart(|parts| parts.agents.get_mut("east-2"))?;
    mesh.wait_ready(&mesh.node("east-2")?.clone())?;
    mesh.remove_pod("new")
}

fn flows_say_so(mesh: &Mesh, [a, b, _]: &[Peer; 3]) -> Result<()> {
    let connection = a.connect(b.at(false, PORT))?;
    let port = connection.stream.local_addr()?.port().to_string();
    ["east-1", "east-2"].into_iter().try_for_each(|node| {
        wait_until(&format!("the flows of {node} say that they are encrypted"), CONVERGE, || {
            let server = format!("--server=unix://{}", mesh.node(node)?.socket.with_file_name("hubble.sock").display());
            let words = ["hubble", "observe", &server, "--port", &port, "-t", "trace", "-o", "jsonpb"];
            let text = mesh.causeway(mesh.node(node)?, &words)?;
            let flows: Vec<Value> = text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
            ensure!(flows.len() > 1 && flows.iter().all(|it| it["flow"]["IP"]["encrypted"] == true), "{text}");
            Ok(())
        })
    })
}

/// Cilium's issues 25492 and 35644 (a new key after a reboot), and 39720 (states that are made anew on one side).
fn a_node_loses_its_record_and_its_keys(mesh: &mut Mesh, method: &Method, peers: &[Peer; 3]) -> Result<()> {
    mesh.agents.get_mut("east-2").context("an agent")?.stop()?;
    mesh.stores["east"].etcdctl(&["del", "cilium/state/nodes/v1/east/east-2"])?;
    wait_for_states(mesh, &["east-1"], &["encrypted"])?;
    peers[0].is_dropped(peers[1].at(false, PORT), Reason::Unencrypted)?;
    if *method == Method::Wireguard {
        std::fs::remove_file(mesh.node("east-2")?.lib_dir.join("wireguard-keys.json"))?;
        testbed::run(&mesh.node("east-2")?.netns, &["ip", "link", "del", "causeway_wg0"])?;
    }
    mesh.restart(|parts| parts.agents.get_mut("east-2"))?;
    connect_all(peers)
}

fn nothing_leaks_without_routes(mesh: &mut Mesh, method: &Method, peers: &[Peer; 3]) -> Result<()> {
    let before = dropped(mesh, "east-1")?;
    mesh.agents.get_mut("east-1").context("an agent")?.stop()?;
    let damage = if *method == Method::Wireguard { "ip rule del priority 90" } else { "ip xfrm policy flush" };
    testbed::run(&mesh.node("east-1")?.netns, &["sh", "-ec", damage])?;
    peers[0].udp(peers[1].at(false, PORT))?.send(b"secret")?;
    std::thread::sleep(Duration::from_millis(100));
    mesh.restart(|parts| parts.agents.get_mut("east-1"))?;
    mesh.wait_ready(&mesh.node("east-1")?.clone())?;
    ensure!(dropped(mesh, "east-1")? > before, "no drop is counted");
    connect_all(peers)
}

fn a_cluster_stops_encrypting(mesh: &mut Mesh, [a, b, w]: &[Peer; 3]) -> Result<()> {
    let mut without = |node: &str, parts: &[&str]| {
        let agent = mesh.agents.get_mut(node).context("an agent")?;
        let words = agent
            .command_line()
            .iter()
            .filter(|word| !parts.iter().any(|part| word.starts_with(part)))
            .cloned()
            .collect();
        agent.stop()?;
        mesh.restart_agent_as(node, words)
    };
    without("east-1", &["--encryption-clear"])?;
    without("west-1", &["--enable-wireguard", "--enable-ipsec"])?;
    wait_for_states(mesh, &["east-1"], &["encrypted", "blocked"])?;
    wait_until("the node that allows it reaches the cluster", CONVERGE, || b.connect(w.at(false, PORT)))?;
    a.is_dropped(w.at(false, PORT), Reason::Unencrypted)?;
    w.is_dropped(a.at(false, PORT), Reason::Unencrypted)?;
    shows(mesh, "east-1", "--encryption-clear-clusters")?;
    shows(mesh, "west-1", "--encryption-clear-clusters has no effect without --enable-wireguard or")?;
    let left = testbed::run(
        &mesh.node("west-1")?.netns,
        &["sh", "-c", "ip -o link; ip rule; ip xfrm state; ip xfrm policy; true"],
    )?;
    ensure!(!["causeway_wg", "2054", "proto esp"].iter().any(|part| left.contains(part)), "this is left: {left}");
    Ok(())
}

pub(super) fn shows(mesh: &Mesh, node: &str, part: &str) -> Result<()> {
    wait_until(&format!("the status of {node} says {part:?}"), CONVERGE, || {
        let text = mesh.causeway(mesh.node(node)?, &["status", "--verbose"]).unwrap_or_else(|error| error.to_string());
        ensure!(text.contains(part), "{text}");
        Ok(())
    })
}
