//! Starts today's build with the data of a release. No data may be lost, and connections from the time of the release
//! must continue.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use netlink::Namespace;
use serde_json::Value;
use testbed::demo::SETTLE;
use testbed::flow::Flow;
use testbed::stream::Stream;
use testbed::{Binaries, Mesh, NodePlan, Pod, run, wait_until};

use super::super::maps::Maps;
use super::super::{archive, offered, programs};
use super::{QUEUED, answers, own_keys, plan, pod, show_api_server};

/// Sandboxes with their links. Removed when dropped.
struct Sandboxes(Vec<Value>);

#[test]
fn a_mesh_of_a_release_goes_on_with_todays_build() {
    let Some(_machine) = crate::lock_machine("released") else { return };
    for release in super::super::releases() {
        reopen(&release).unwrap_or_else(|error| panic!("what {} left: {error:#}", release.display()));
    }
}

fn reopen(release: &Path) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let plan = plan(folder.path())?;
    archive::unpack(&release.join("mesh.tar.gz"), &plan.dir);
    let object = fs::read(plan.dir.join("programs.o"))?;
    let sandboxes: Vec<Value> = serde_json::from_slice(&fs::read(release.join("sandboxes.json"))?)?;
    let sandboxes = Sandboxes(sandboxes);
    let ledger = folder.path().join("ledger.json");
    let mut mesh = Mesh::start(plan.clone(), Binaries::beside_us()?, &ledger, |line| {
        println!("{line}");
        // Now the nodes have their namespaces, but their agents have not looked for pods yet.
        if line.starts_with("underlay") {
            sandboxes.connect(&plan.clusters.iter().flat_map(|cluster| &cluster.nodes).collect::<Vec<_>>()).unwrap();
        }
    })?;
    for pod in sandboxes.pods()?.into_iter().filter(|pod| pod.spec.name != QUEUED) {
        mesh.pods.insert(pod.spec.name.clone(), pod);
    }
    nothing_is_lost(&mesh, release).context("after the first start")?;
    show_api_server(&mut mesh)?;
    wait_until("everything is served", SETTLE, || offered::check_served(&mesh, release))?;
    flows_go_on(&mut mesh, release, &object)?;
    nothing_is_lost(&mesh, release).context("after agents took over the release's maps")?;
    new_pods_take_what_is_free(&mut mesh, release)
}

/// Agents, kernels and stores must still have all the data that they had with the release.
fn nothing_is_lost(mesh: &Mesh, release: &Path) -> Result<()> {
    for cluster in &mesh.plan.clusters {
        for node in &cluster.nodes {
            let then = fs::read_to_string(release.join(format!("answers-{}.txt", node.name)))?;
            ensure!(then.lines().count() > 10, "{} had next to nothing", node.name);
            wait_until(&format!("{} knows what it knew", node.name), SETTLE, || {
                let now = answers(mesh, node)?;
                let lost: Vec<&str> = then.lines().filter(|line| !now.contains(*line)).collect();
                ensure!(lost.is_empty(), "lost: {lost:#?}\nof what is there: {now:#?}");
                Ok(())
            })?;
        }
        let then = fs::read_to_string(release.join(format!("keys-{}.txt", cluster.name)))?;
        wait_until(&format!("the keys of {} are kept", cluster.name), SETTLE, || {
            let now = own_keys(mesh, &cluster.name)?;
            then.lines().filter_map(|line| line.split_once(" = ")).try_for_each(|(key, value)| {
                // The key of the leader lock contains a lease ID, which changes.
                let (key, leads) = key.split_once("/leader/").map_or((key, false), |(path, _)| (path, true));
                let found =
                    now.iter().find(|(now, _)| now == key || leads && now.starts_with(&format!("{key}/leader/")));
                let (_, found) = found.with_context(|| format!("{key} is gone: {now:?}"))?;
                // A node's request depends on its pods, and one pod was deleted after the keys were saved.
                // Its view of the mesh has the time of its last connection.
                let follows = leads || key.contains("/ipam/requests/") || key.contains("/mesh-views/");
                ensure!(follows || same(key, value, found), "{key} was {value}, and is {found}");
                Ok(())
            })
        })?;
    }
    Ok(())
}

/// Whether two values are equivalent. The second word of a node's registration is the boot ID, which changes.
fn same(key: &str, then: &str, now: &str) -> bool {
    let lasting = |text: &str| -> Vec<String> {
        let words = text.split(' ').enumerate();
        words.filter(|(at, _)| *at != 1 || !key.contains("/nodes/")).map(|(_, word)| word.to_owned()).collect()
    };
    lasting(then) == lasting(now)
}

/// Upgrades agents under traffic. Connections tracked by the release's programs must neither be reset nor forgotten.
fn flows_go_on(mesh: &mut Mesh, release: &Path, object: &[u8]) -> Result<()> {
    let nodes = mesh.cluster("east")?.nodes.clone();
    for node in &nodes {
        mesh.agents.get_mut(&node.name).context("the node has an agent")?.kill()?;
        let maps = Maps::parse(&fs::read_to_string(release.join(format!("maps-{}.txt", node.name)))?);
        programs::run_again(node, object, &maps)
            .with_context(|| format!("run the release's programs on {}", node.name))?;
    }
    let (client, echo) = (mesh.pod("client")?, mesh.pod("echo")?);
    let stream = |ipv6| {
        let target = SocketAddr::new(echo.ip(ipv6), 9400 + u16::from(ipv6));
        Stream::start("client to echo", client, echo, target)
    };
    let streams = [stream(false)?, stream(true)?];
    let flow = Flow::start("client to echo", client, echo, false, 9402, 100)?;
    wait_until("the release's programs carry datagrams", SETTLE, || {
        ensure!(flow.sent() > 20);
        Ok(())
    })?;
    let before = nodes.iter().map(|node| tracked(mesh, node)).collect::<Result<Vec<_>>>()?;
    ensure!(before.iter().all(|flows| flows.len() >= 3), "the release's programs track too little: {before:?}");

    for node in &nodes {
        mesh.restart(|parts| parts.agents.get_mut(&node.name))?;
        mesh.wait_ready(node)?;
    }
    for (node, before) in nodes.iter().zip(before) {
        let now = tracked(mesh, node)?;
        let lost: Vec<&String> = before.iter().filter(|flow| !now.contains(flow)).collect();
        ensure!(lost.is_empty(), "{} forgot {lost:?}", node.name);
    }
    flow.stop()?.check_all_delivered()?;
    for stream in streams {
        let report = stream.stop()?;
        ensure!(report.broken.is_none() && report.echoed > 20, "{report:?}");
    }
    Ok(())
}

/// Returns the connections between pods that a node tracks.
fn tracked(mesh: &Mesh, node: &NodePlan) -> Result<Vec<String>> {
    let rows: Value = serde_json::from_str(&mesh.causeway(node, &["bpf", "ct", "list", "global", "-o", "json"])?)?;
    let ends = |row: &Value| format!("{} {} {}", row["protocol"], row["source"], row["destination"]);
    Ok(rows.as_array().into_iter().flatten().map(ends).filter(|ends| ends.contains(":940")).collect())
}

/// New pods must not get addresses, CIDRs or identity numbers that the release had assigned.
fn new_pods_take_what_is_free(mesh: &mut Mesh, release: &Path) -> Result<()> {
    let keys = fs::read_to_string(release.join("keys-east.txt"))?;
    let freed: Vec<&str> =
        keys.lines().filter_map(|line| line.split_once("/identity/freed/")?.1.split(' ').next()).collect();
    ensure!(!freed.is_empty(), "the release freed no number");
    let before: Vec<_> = mesh.pods.values().map(|pod| (pod.ipv4, pod.ipv6)).collect();
    let client = mesh.pod("client")?.ipv4.octets();
    let new = mesh.add_pod("east", 0, pod("new", "new"))?;
    let (ipv4, ipv6) = (new.ipv4, new.ipv6);
    ensure!(before.iter().all(|(v4, v6)| *v4 != ipv4 && *v6 != ipv6), "{ipv4} or {ipv6} is another pod's");
    ensure!(ipv4.octets()[..3] == client[..3], "{ipv4} is not of the node's range");
    let node = mesh.node("east-1")?.clone();
    let told = answers(mesh, &node)?;
    let row = told.iter().find_map(|line| line.strip_prefix(&format!("ipcache {ipv4}/32 ")));
    let identity =
        row.and_then(|row| row.split(' ').next()).with_context(|| format!("{ipv4} has no identity: {told:?}"))?;
    ensure!(!freed.contains(&identity), "{identity} was freed a moment ago, and is in use again");
    Ok(())
}

// === impl Sandboxes ===

impl Sandboxes {
    fn pods(&self) -> Result<Vec<Pod>> {
        self.0.iter().map(|sandbox| Ok(serde_json::from_value(sandbox["pod"].clone())?)).collect()
    }

    /// Creates the namespace and links of each pod, like CNI did before.
    fn connect(&self, nodes: &[&NodePlan]) -> Result<()> {
        for (sandbox, pod) in self.0.iter().zip(self.pods()?) {
            let node = nodes.iter().find(|node| node.name == pod.node).context("the pod's node is there")?;
            Namespace::create(&pod.netns)?;
            let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let (host, mac, mtu) = (&sandbox["host"], text(&sandbox["mac"]), text(&sandbox["mtu"]));
            let (name, index, host_mac) = (text(&host["name"]), text(&host["index"]), text(&host["mac"]));
            let on_node = |words: &str| run(&node.netns, &words.split(' ').collect::<Vec<_>>());
            let in_pod = |words: &str| run(&pod.netns, &words.split(' ').collect::<Vec<_>>());
            let netns = format!("{}/{}", netlink::NETNS_DIR, pod.netns);
            on_node(&format!(
                "ip link add {name} index {index} address {host_mac} mtu {mtu} type veth peer name eth0 address {mac} mtu {mtu} netns {netns}"
            ))?;
            in_pod("ip link set lo up")?;
            in_pod("ip link set eth0 up")?;
            for (ip, gateway) in
                [pod.ip(false), pod.ip(true)].into_iter().zip(sandbox["gateways"].as_array().context("gateways")?)
            {
                let (bits, gateway) = (if ip.is_ipv4() { 32 } else { 128 }, text(gateway));
                let flag = if ip.is_ipv4() { "" } else { " nodad" };
                in_pod(&format!("ip address add {ip}/{bits} dev eth0{flag}"))?;
                in_pod(&format!("ip neighbour replace {gateway} lladdr {host_mac} dev eth0 nud permanent"))?;
                in_pod(&format!("ip route add {gateway}/{bits} dev eth0"))?;
                in_pod(&format!("ip route add default via {gateway} dev eth0 mtu 1450"))?;
            }
            on_node(&format!("ip link set {name} up"))?;
        }
        Ok(())
    }
}

impl Drop for Sandboxes {
    fn drop(&mut self) {
        for pod in self.pods().unwrap_or_default() {
            Namespace::delete_if_exists(&pod.netns).ok();
        }
    }
}
