//! When a node is gone, its pods must be removed from Services, and `causeway node remove` must delete its data from
//! the store. When the node returns, everything must come back.

use std::time::Duration;

use anyhow::{Result, ensure};
use testbed::{Mesh, NodePlan, PodSpec, wait_until};

const SERVICE: &str = "10.101.0.20";

/// Time limit: other nodes notice the loss within 30 s, then the operator decides, and the agents follow.
const GONE: Duration = Duration::from_secs(45);

#[test]
fn a_node_that_is_gone_leaves_nothing_behind_and_one_that_is_cut_off_drops_nobody() {
    let Some(_machine) = crate::lock_machine("gone") else { return };
    let folder = tempfile::tempdir().unwrap();
    let mut mesh = crate::mesh(crate::plan(folder.path(), 1)).expect("the mesh comes up");
    scenario(&mut mesh).expect("a node goes and comes back");
}

fn backends(mesh: &Mesh, node: &NodePlan, expected: &[&str]) -> Result<()> {
    wait_until(&format!("{} has the backends {expected:?}", node.name), GONE, || {
        let list = mesh.causeway(node, &["service", "list"])?;
        let all = ["near", "far"];
        for name in all {
            let there = list.contains(&format!("{}:8080", mesh.pod(name)?.ipv4));
            ensure!(there == expected.contains(&name), "{name}:\n{list}");
        }
        Ok(())
    })
}

fn scenario(mesh: &mut Mesh) -> Result<()> {
    for (at, name) in ["near", "far"].into_iter().enumerate() {
        mesh.add_pod("east", at, PodSpec::new("demo", name, "web"))?;
    }
    mesh.add_service("east", "web", "web", &[SERVICE.to_owned()], &[])?;
    let (here, there) = (mesh.node("east-1")?.clone(), mesh.node("east-2")?.clone());
    for node in [&here, &there] {
        backends(mesh, node, &["near", "far"])?;
    }
    let store = format!("--kvstore-opt=etcd.address={}", mesh.stores["east"].endpoint);
    let remove = ["node", "remove", "east/east-2", &store];
    wait_until("nodes have probed each other", GONE, || {
        let refused = format!("{:?}", mesh.causeway(&here, &remove));
        ensure!(refused.contains("this host can reach it") && refused.contains("--force"), "{refused}");
        Ok(())
    })?;

    mesh.network.set_port(&there.uplink, false)?;
    backends(mesh, &here, &["near"])?;
    // The disconnected node cannot reach anybody. It keeps all backends, because no store confirms that the others are
    // gone.
    backends(mesh, &there, &["near", "far"])?;

    let text = mesh.causeway(&here, &remove)?;
    ensure!(text.contains("node east/east-2 is removed") && text.contains("2 addresses of pods"), "{text}");
    let far = mesh.pod("far")?.ipv4.to_string();
    let keys = mesh.store("east")?.0.etcdctl(&["get", "--prefix", "--keys-only", "c"])?;
    let left: Vec<&str> =
        keys.lines().filter(|key| key.contains("east-2") || key.ends_with(&format!("/{far}"))).collect();
    ensure!(left.is_empty(), "the store has still {left:?}");
    let again = format!("{:?}", mesh.causeway(&here, &remove));
    ensure!(again.contains("the store has no keys of a node east/east-2"), "{again}");

    // Reconnect the node, which was still running.
    mesh.network.set_port(&there.uplink, true)?;
    for node in [&here, &there] {
        backends(mesh, node, &["near", "far"])?;
    }
    Ok(())
}
