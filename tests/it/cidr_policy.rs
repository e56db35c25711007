//! Tests policies for CIDRs with traffic to and from a host outside of the cluster. Their identity numbers must survive
//! a restart of the agent.

use std::io::Read;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use netlink::Namespace;
use serde_json::json;
use testbed::demo::{SETTLE, dump};
use testbed::server::{PORT, Server, ask};
use testbed::{Mesh, PodSpec, run, wait_until};

/// An address within the policy's CIDR, and one in an exception.
const NEAR: &str = "198.51.100.7";
const FAR: &str = "198.51.100.99";

#[test]
fn policies_by_ranges_hold_and_their_numbers_outlive_the_agent() {
    let Some(_machine) = crate::lock_machine("ranges") else { return };
    let folder = tempfile::tempdir().unwrap();
    let mesh = crate::mesh(crate::plan(folder.path(), 1));
    scenario(&mut mesh.expect("the mesh comes up")).expect("ranges are told apart");
}

fn scenario(mesh: &mut Mesh) -> Result<()> {
    let cluster = mesh.cluster("east")?.clone();
    let node = cluster.nodes[0].clone();
    let (outside, gateway) = (cluster.store_netns.clone(), cluster.store_ip.to_string());
    for address in [NEAR, FAR] {
        run(&outside, &["ip", "address", "add", &format!("{address}/32"), "dev", "lo"])?;
    }
    run(&node.netns, &["ip", "route", "add", "198.51.100.0/24", "via", &gateway])?;
    mesh.add_pod("east", 0, PodSpec::new("demo", "web", "web"))?;
    let _server = Server::start(mesh.pod("web")?)?;
    let testbed = mesh.binaries.causeway.with_file_name("testbed").display().to_string();
    let log = mesh.plan.dir.join("outside.log");
    let _outside = mesh.spawn("outside", &outside, &log, &[testbed, "serve".to_owned(), "outside".to_owned()])?;
    let fixture = Fixture { outside, node_ip: node.ipv4.to_string(), range: node.range4.to_string() };
    for address in [NEAR, FAR] {
        fixture.expect(mesh, address, true, true).context("control, without a policy")?;
    }

    let egress = json!([{"toCIDRSet": [{"cidr": "198.51.100.0/24", "except": ["198.51.100.96/27"]}]}]);
    let spec = json!({
        "endpointSelector": {"matchLabels": {"app": "web"}}, "egress": egress, "ingress": [{"fromCIDR": [FAR]}],
    });
    mesh.manifests("east")?.policy("demo", "ranges", &spec)?;
    // The first CIDR identity of a node ends with number 1, like the identity of the host, which is always allowed. The
    // two must not be confused.
    fixture.expect(mesh, NEAR, true, false)?;
    fixture.expect(mesh, FAR, false, true)?;
    let numbers = mesh.causeway(&node, &["statedb", "show", "cidr-identities"])?;
    for prefix in ["198.51.100.0/24", "198.51.100.96/27", FAR] {
        ensure!(numbers.contains(prefix), "{prefix} has no number: {numbers}");
    }
    let shown = mesh.causeway(&node, &["identity", "list"])?;
    ensure!(shown.contains("cidr:198.51.100.96/27"), "identity list: {shown}");
    let rows = dump::rows(mesh, &node, "ipcache")?;
    ensure!(rows.iter().any(|row| row.starts_with("198.51.100.96/27 1677721")), "the kernel's rows: {rows:?}");
    // The store must not contain any of it, because these identities are local.
    let (store, _) = mesh.store("east")?;
    let keys = store.etcdctl(&["get", "--prefix", "--keys-only", "cilium/"])?;
    ensure!(!keys.contains("16777") && !keys.contains("198.51"), "the store: {keys}");

    mesh.agents.get_mut(&node.name).context("the node has an agent")?.kill()?;
    mesh.restart(|parts| parts.agents.get_mut(&node.name))?;
    mesh.wait_ready(&node)?;
    let after = mesh.causeway(&node, &["statedb", "show", "cidr-identities"])?;
    ensure!(after == numbers, "before the restart\n{numbers}after it\n{after}");
    fixture.expect(mesh, NEAR, true, false)?;
    fixture.expect(mesh, FAR, false, true)?;

    mesh.manifests("east")?.remove_policy("demo", "ranges")?;
    fixture.expect(mesh, FAR, true, true)?;
    wait_until("the ranges are gone from the kernel", SETTLE, || {
        let rows = dump::rows(mesh, &node, "ipcache")?;
        ensure!(!rows.iter().any(|row| row.starts_with("198.51.100.")), "{rows:?}");
        Ok(())
    })
}

struct Fixture {
    outside: String,
    node_ip: String,
    range: String,
}

impl Fixture {
    /// Waits until the pod can (or cannot) reach the address, and the address can (or cannot) reach the pod.
    fn expect(&self, mesh: &Mesh, address: &str, reaches: bool, reached: bool) -> Result<()> {
        // The route determines the source address of traffic to pods.
        run(&self.outside, &["ip", "route", "replace", &self.range, "via", &self.node_ip, "src", address])?;
        let (pod, target) = (mesh.pod("web")?, SocketAddr::new(address.parse::<IpAddr>()?, PORT));
        let inward = SocketAddr::new(pod.ipv4.into(), PORT);
        let within = Duration::from_millis(700);
        wait_until(&format!("{address} is reached: {reaches}, reaches: {reached}"), SETTLE, || {
            let out = ask(pod, target, within).is_ok_and(|name| name == "outside");
            let outside = Namespace::open(&self.outside)?;
            let back = outside.enter(|| {
                let mut stream = TcpStream::connect_timeout(&inward, within)?;
                stream.set_read_timeout(Some(within))?;
                let mut name = String::new();
                stream.read_to_string(&mut name).map(|_| name)
            })?;
            let back = back.is_ok_and(|name| name.trim_end() == "web");
            if (out, back) != (reaches, reached) {
                bail!("it is reached: {out}, reaches: {back}");
            }
            Ok(())
        })
    }
}
