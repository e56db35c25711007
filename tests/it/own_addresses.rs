//! A node may have additional addresses, on other network cards or bridges. A pod that may connect to the world must
//! not reach the node's ports through them.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use netlink::Namespace;
use serde_json::json;
use testbed::demo::{Demo, SETTLE};
use testbed::wait_until;

/// An address that is in no store.
const ADDRESS: &str = "198.51.100.7";

#[test]
fn a_pod_that_may_reach_the_world_does_not_reach_its_node_by_another_address() {
    let Some(_machine) = crate::lock_machine("further addresses of a node") else { return };
    let folder = tempfile::tempdir().unwrap();
    let demo = crate::demo(folder.path()).expect("the mesh comes up");
    scenario(&demo).unwrap_or_else(|error| panic!("{error:#}"));
}

fn scenario(demo: &Demo) -> Result<()> {
    let node = demo.node_of("client-a")?;
    let listener = Namespace::open(&node.netns)?.enter(|| TcpListener::bind("0.0.0.0:0"))??;
    let target: SocketAddr = format!("{ADDRESS}:{}", listener.local_addr()?.port()).parse()?;
    let pod = Namespace::open(&demo.pod("client-a")?.netns)?;
    let connects = || -> Result<bool> {
        Ok(pod.enter(|| TcpStream::connect_timeout(&target, Duration::from_millis(500)))?.is_ok())
    };
    testbed::run(&node.netns, &["ip", "link", "add", "bridge7", "type", "bridge"])?;
    testbed::run(&node.netns, &["ip", "address", "add", &format!("{ADDRESS}/24"), "dev", "bridge7"])?;
    testbed::run(&node.netns, &["ip", "link", "set", "bridge7", "up"])?;
    ensure!(connects()?, "control: without a policy the pod reaches its node");
    let world = json!({"endpointSelector": {"matchLabels": {"app": "client"}}, "egress": [{"toEntities": ["world"]}]});
    demo.mesh.manifests("east")?.policy("demo", "out", &world)?;
    wait_until("the node is closed to the pod", SETTLE, || {
        ensure!(!connects()?, "the pod reaches {target}");
        Ok(())
    })?;
    let host = json!({"endpointSelector": {"matchLabels": {"app": "client"}}, "egress": [{"toEntities": ["host"]}]});
    demo.mesh.manifests("east")?.policy("demo", "out", &host)?;
    wait_until("a pod that may reach the host does", SETTLE, || {
        ensure!(connects()?, "the pod does not reach {target}");
        Ok(())
    })
    .context("the address is the host's")
}
