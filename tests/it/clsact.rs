//! Tests agents that attach their programs as clsact filters, as on kernels without tcx, and the change between the
//! two.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testbed::demo::proofs::PROOFS;
use testbed::demo::{Demo, SETTLE};
use testbed::flow::Flow;
use testbed::{Plan, wait_until};

#[test]
fn a_mesh_on_clsact_filters_holds_its_proofs_and_changes_to_tcx_and_back_without_a_packet_lost() {
    let Some(_machine) = crate::lock_machine("attachment") else { return };
    let folder = tempfile::tempdir().unwrap();
    let plan = Plan { agent_flags: vec!["--enable-tcx=false".to_owned()], ..crate::plan(folder.path(), 2) };
    let mut demo = crate::demo_of(plan, folder.path()).expect("the mesh comes up");
    // Traffic between nodes, policy for existing connections, and a ClusterIP service.
    for proof in &PROOFS[..3] {
        match (proof.prove)(&mut demo) {
            Ok(observed) => println!("with clsact filters: {}: {observed}", proof.promise),
            Err(error) => panic!("with clsact filters: {}: {error:#}", proof.promise),
        }
    }
    changes(&mut demo).expect("traffic goes on through the changes");
}

fn changes(demo: &mut Demo) -> Result<()> {
    let (client, server) = (demo.pod("client-a")?, demo.pod("echo-b")?);
    let mut flows = Vec::new();
    for (port, ipv6) in [(9311, false), (9312, true)] {
        flows.push(Flow::start("client-a", client, server, ipv6, port, 200)?);
    }
    attached_by(demo, "east-2", "clsact filters (--enable-tcx=false)")?;
    for (flag, expected) in [("--enable-tcx", "tcx links"), ("--enable-tcx=false", "clsact filters")] {
        demo.mesh.plan.agent_flags = vec![flag.to_owned()];
        for name in ["east-1", "east-2"] {
            let (cluster, node) = (demo.mesh.cluster("east")?.clone(), demo.mesh.node(name)?.clone());
            demo.mesh.agents.get_mut(name).context("the node has an agent")?.kill()?;
            demo.mesh.start_agent(&cluster, &node)?;
            demo.mesh.wait_ready(&node)?;
            attached_by(demo, name, expected)?;
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    flows.into_iter().try_for_each(|flow| flow.stop()?.check_all_delivered())
}

/// Waits for the expected attachment. `status` fails until the agent has connected to the other cluster again.
fn attached_by(demo: &Demo, node: &str, expected: &str) -> Result<()> {
    let node = demo.mesh.node(node)?;
    wait_until("the agent is well and says how it attaches programs", SETTLE, || {
        let status = demo.mesh.causeway(node, &["status"])?;
        let line = status.lines().find(|line| line.starts_with("Attachment:")).unwrap_or_default();
        ensure!(line.contains(expected), "{}: {expected:?} is not in {line:?}", node.name);
        Ok(())
    })
}
